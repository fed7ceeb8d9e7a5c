#!/bin/bash
# Runs in a minimal Debian system that has the packages installed: three nodes with the unit's command line and the
# packaged configuration, a killed leader, a C program, backups, and a reinstallation that keeps data and settings.
set -eu -o pipefail
patient='?timeout_ms=60000' # a busy machine can stall
url=annal://127.0.0.1:7001,127.0.0.1:7002,127.0.0.1:7003$patient
members='1=127.0.0.1:7101/127.0.0.1:7001,2=127.0.0.1:7102/127.0.0.1:7002,3=127.0.0.1:7103/127.0.0.1:7003'
unit=$(dpkg -L annal | grep '/annald.service$')
command=$(sed -n 's/^ExecStart=//p' "$unit")
declare -A process

fail() {
	echo "FAILED: $*" >&2
	tail -n 5 /tmp/node-*.log >&2
	exit 1
}

start() {
	local folder=/var/lib/annal/$1
	install -d -o annal -g annal -m 700 "$folder"
	# shellcheck disable=SC2086 # the unit's words
	setpriv --reuid annal --regid annal --clear-groups $command --node-id "$1" --data-dir "$folder" \
		--client-listen "127.0.0.1:700$1" --peer-listen "127.0.0.1:710$1" --initial-members "$members" \
		2>>"/tmp/node-$1.log" &
	process[$1]=$!
}

for node in 1 2 3; do start $node; done
for node in 1 2 3; do annal ready --write --timeout 60000 --url "annal://127.0.0.1:700$node" || fail "node $node is not ready"; done
annal append Order-9 --type OrderPlaced --data '{"total": 12}' --url "$url" >/dev/null

until leader=$(annal status --url "$url" --output json | grep -o '"leader_id": *[1-3]' | grep -o '[1-3]$'); do
	((SECONDS < 300)) || fail "the status shows no healthy cluster"
	sleep 0.2
done
kill -KILL "${process[$leader]}"
annal append Order-9 --type OrderPaid --expect 1 --url "$url" >/dev/null || fail "the append failed after the leader was killed"
[ "$(annal read Order-9 --linearizable --url "$url" --output ndjson | wc -l)" = 2 ] || fail "an event is missing"

/root/example "$url" >/dev/null || fail "the example does not work with the installed libannal"

install -d -o annal -g annal -m 700 /var/backups/annal
other=$((leader % 3 + 1))
for _ in 1 2 3; do
	annal backup --to /var/backups/annal --keep 2 --url "annal://127.0.0.1:700$other$patient" >/dev/null || fail "the backup failed"
	sleep 1
done
[ "$(find /var/backups/annal -name '*.annal' | wc -l)" = 2 ] || fail "--keep 2 did not keep two backups"

# A reinstallation takes the same steps as an upgrade. It must keep the data and the changed settings.
echo '# mine' >>/etc/annal/annald.conf
apt-get install -y -qq --reinstall --no-install-recommends /root/*.deb >/tmp/upgrade.log 2>&1 </dev/null || { tail /tmp/upgrade.log; fail "the reinstallation failed"; }
grep -q '# mine' /etc/annal/annald.conf || fail "the settings were replaced"
for node in "${!process[@]}"; do kill "${process[$node]}" 2>/dev/null || true; done
wait
for node in 1 2 3; do start $node; done
annal ready --write --timeout 60000 --url "$url" || fail "not ready after the upgrade"
[ "$(annal read Order-9 --linearizable --url "$url" --output ndjson | wc -l)" = 2 ] || fail "an event is missing after the upgrade"

zcat -f /usr/share/man/man1/annal.1* >/tmp/annal.1
grep -qx '.SH annal append' /tmp/annal.1 || fail "the manual page has no section on append"
! grep -q 'Options of all commands' <(sed -n '/^.SH annal append/,$p' /tmp/annal.1) || fail "the manual page repeats the common options"
zgrep -q '^  data-dir = ' /usr/share/man/man5/annald.conf.5* || fail "the manual page of annald.conf lacks data-dir"
# shellcheck source=/dev/null
. /usr/share/bash-completion/completions/annal
# shellcheck disable=SC2034 # the input of _annal
COMP_WORDS=(annal appe) COMP_CWORD=1
_annal
[ "${COMPREPLY[*]}" = append ] || fail "'annal appe' is completed to '${COMPREPLY[*]}'"
for node in 1 2 3; do kill "${process[$node]}"; done
wait
apt-get purge -y -qq annal >/dev/null 2>&1
[ -d /var/lib/annal/1 ] || fail "purging the package removed events"
