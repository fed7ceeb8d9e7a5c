# shellcheck shell=bash disable=SC2034
# The stores that fetch.sh builds, in the versions that are measured. PostgreSQL and Redis are Debian's: packages.sh.
readonly nats=v2.15.3
readonly nats_client=v1.56.0
readonly etcd=v3.7.4
readonly kafka=4.4.0
readonly umadb=0.7.8
# Builds the first two where Debian's Go cannot fetch the one that they want.
readonly go=1.27.5
