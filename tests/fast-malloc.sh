#!/bin/sh
# Runs a command with huge pages and larger malloc caches. Compilers, linters and simulators spend up to a fifth of
# their time in malloc and page faults. Real nodes must keep the defaults, because tests measure their memory.
export GLIBC_TUNABLES=glibc.malloc.hugetlb=1:glibc.malloc.tcache_count=1000:glibc.malloc.top_pad=16777216
exec "$@"
