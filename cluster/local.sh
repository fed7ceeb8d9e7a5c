#!/usr/bin/env bash
# A cluster on this machine, for trying things out and for tests. `local.sh --help` says how.
#
# Below the cluster's folder: `cluster` (how it was made), `cluster.key` with --secure, and for each node `node-N/` with data/,
# annald.conf, annald.log and annald.pid. A process is touched only when the pid file names it and
# /proc says that it runs annald with that node's configuration.
#
# Functions use builtins and set their caller's variables where they can: subshells and other processes would take more CPU
# time than the nodes do.
set -u -o pipefail

readonly START_SECONDS=90 # on an idle machine it takes three
readonly STOP_SECONDS=20
readonly PROBE_STREAM=annal-local-probe

usage() {
	cat <<'END'
Usage: cluster/local.sh COMMAND [OPTION]...

Commands:
  start            start all nodes and wait until each accepts writes; if the cluster exists,
                   start its stopped nodes with their data
  stop [N]...      stop all nodes, or the given ones (SIGTERM, then SIGKILL after 20 seconds)
  status           show the processes and the cluster status; if the cluster has an
                   administrator, set ANNAL_URL to a URL with credentials
  url              print the cluster's URL, for `annal --url` or ANNAL_URL
  kill N...        kill nodes (SIGKILL)
  pause N...       freeze nodes (SIGSTOP)
  resume N...      resume frozen nodes (SIGCONT)
  restart N...     stop nodes if they are running, and start them; unlike start, it does not
                   wait until they have caught up and accept writes
  add N...         start new, empty nodes; make them members with `annal cluster add`
  wipe N...        delete the data of stopped nodes

Options:
  --nodes N        number of nodes in a new cluster: 1 to 9 (default 3)
  --dir DIR        cluster directory (default ${TMPDIR:-/tmp}/annal-local-UID)
  --base-port P    node N serves clients on port P+N and peers on port P+100+N (default 7000)
  --hosts A.B.C    node N listens on the address A.B.C.N (default: all on 127.0.0.1)
  --listen HOST    accept clients on this address, such as 0.0.0.0 in a container; the nodes
                   still advertise their own addresses. Requires --secure or --set allow-plain=yes
  --secure         create the cluster with a cluster key, which enables TLS and authentication
  --set NAME=VALUE an annald setting for all nodes, kept for later starts; can be repeated
  -h, --help       show this help

Environment:
  ANNAL_BIN_DIR    directory of annald and annal (default: build/release, then PATH)

Exit codes: 0 success; 1 failure; 2 invalid usage; 3 no such cluster or node.
END
}

say() {
	printf 'local.sh: %s\n' "$*" >&2
}

die() {
	local code=$1
	shift
	say "$@"
	exit "$code"
}

# ---- programs ----

# Sets the caller's `annald` or `annal` to the path of that program, unless it is already set.
find_program() {
	local name=$1 here path
	[[ -z ${!name} ]] || return 0
	if [[ -n ${ANNAL_BIN_DIR:-} ]]; then
		[[ -x $ANNAL_BIN_DIR/$name ]] || die 1 "$name was not found in ANNAL_BIN_DIR=$ANNAL_BIN_DIR"
		path=$ANNAL_BIN_DIR/$name
	else
		here=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
		path=$here/build/release/$name
		[[ -x $path ]] || path=$(command -v "$name") ||
			die 1 "$name was not found in $here/build/release or in PATH: run make"
	fi
	printf -v "$name" %s "$path"
}

# ---- the folder ----

# Sets the caller's `known` to the numbers of all nodes.
list_nodes() {
	local folder
	known=()
	for folder in "$dir"/node-[1-9] "$dir"/node-[1-9][0-9]; do
		[[ ! -f $folder/annald.conf ]] || known+=("${folder##*/node-}")
	done
}

require_cluster() {
	[[ -f $dir/cluster ]] || die 3 "there is no cluster in $dir: start one with \`local.sh start\`"
}

require_node() {
	local known
	list_nodes
	[[ -f $dir/node-$1/annald.conf ]] || die 3 "there is no node $1 in $dir; its nodes are ${known[*]}"
}

# One `name=value` a line; settings have the name `set`.
read_cluster() {
	local name value
	while IFS='=' read -r name value; do
		case $name in
		nodes) made_nodes=$value ;;
		base-port) made_port=$value ;;
		hosts) made_hosts=$value ;;
		listen) made_listen=$value ;;
		set) made_settings+=("$value") ;;
		esac
	done <"$dir/cluster"
}

write_cluster() {
	local setting
	{
		printf 'nodes=%s\nbase-port=%s\nhosts=%s\n' "$made_nodes" "$made_port" "$made_hosts"
		[[ -z $made_listen ]] || printf 'listen=%s\n' "$made_listen"
		for setting in "${made_settings[@]}"; do
			printf 'set=%s\n' "$setting"
		done
	} >"$dir/cluster"
}

# Sets the caller's `host`, `client_port` and `peer_port` to those of a node.
locate() {
	host=${made_hosts:+$made_hosts.$1}
	host=${host:-127.0.0.1} client_port=$((made_port + $1)) peer_port=$((made_port + 100 + $1))
}

client_address() {
	local host client_port peer_port
	locate "$1"
	printf '%s\n' "$host:$client_port"
}

# Sets the caller's `members` to the value of initial-members.
list_members() {
	local node host client_port peer_port
	members=
	for ((node = 1; node <= made_nodes; node++)); do
		locate "$node"
		members+="${members:+,}$node=$host:$peer_port/$host:$client_port"
	done
}

cluster_url() {
	local node host client_port peer_port url known addresses=
	list_nodes
	for node in "${known[@]}"; do
		locate "$node"
		addresses+="${addresses:+,}$host:$client_port"
	done
	set_url "$addresses"
	printf '%s\n' "$url"
}

# With an administrator the first token has ended: ANNAL_URL has a login, if it is of this cluster.
own_url() {
	if [[ -f $dir/cluster.key && ${ANNAL_URL:-} == annals://*@*"$(client_address 1)"* ]]; then
		printf '%s\n' "$ANNAL_URL"
	else
		cluster_url
	fi
}

# Sets the caller's `url` for these addresses, with the token and the fingerprint if the cluster has a key.
set_url() {
	url=annal://$1
	[[ -f $dir/cluster.key ]] || return 0
	find_program annald
	[[ -n $connection ]] ||
		connection=$(exec "$annald" --print-connection --config "$dir/node-1/annald.conf") || exit 1
	url="${connection%%@*}@$1?${connection#*\?}"
}

write_node() {
	local node=$1 folder=$dir/node-$1 host client_port peer_port members text
	locate "$node"
	list_members
	IFS= read -r -d '' text <<END
[node]
node-id = $node
cluster-name = local
data-dir = $folder/data

[client]
client-listen = ${made_listen:-$host}:$client_port
client-advertise = $host:$client_port

[peer]
peer-listen = $host:$peer_port
peer-advertise = $host:$peer_port
initial-members = $members
END
	printf %s "$text" >"$folder/annald.conf" || die 1 "cannot write $folder/annald.conf"
	[[ -f $dir/cluster.key ]] || return 0
	printf '\n[security]\ncluster-key-file = %s\n' "$dir/cluster.key" >>"$folder/annald.conf"
}

# ---- processes ----

# Sleeps for that many seconds, by reading from a pipe that stays empty.
nap() {
	[[ -n $empty_pipe ]] || exec {empty_pipe}<> <(:)
	read -r -t "$1" -u "$empty_pipe" _ || true
}

# Succeeds if the node is running, and sets the caller's `pid`.
find_pid() {
	local folder=$dir/node-$1
	[[ -r $folder/annald.pid ]] && read -r pid <"$folder/annald.pid" || return 1
	[[ $pid =~ ^[0-9]+$ ]] && is_our_process "$pid" "$folder/annald.conf"
}

is_running() {
	local pid
	find_pid "$1"
}

is_our_process() {
	local pid=$1 conf=$2 argument program=no config=no
	while IFS= read -r -d '' argument; do
		[[ ${argument##*/} == annald ]] && program=yes
		[[ $argument == "$conf" ]] && config=yes
	done 2>/dev/null <"/proc/$pid/cmdline"
	[[ $program == yes && $config == yes ]] && ! has_state "$pid" Z
}

# has_state PID LETTERS: succeeds if the process exists, and /proc shows one of these states.
has_state() {
	local stat
	read -r stat 2>/dev/null <"/proc/$1/stat" || return 1
	stat=${stat##*) } # the name in brackets may hold anything
	[[ $2 == *"${stat%% *}"* ]]
}

# Prints the listening sockets in these /proc/net/tcp files as A.B.C.D:PORT, each between spaces. Every IPv6 socket counts
# as 0.0.0.0. The kernel lists them first, and takes long to list the connections.
listening_ports() {
	local host port
	while IFS=: read -r host port; do
		((${#host} == 8)) || host=00000000
		printf ' %d.%d.%d.%d:%d ' "0x${host:6:2}" "0x${host:4:2}" "0x${host:2:2}" "0x${host:0:2}" "0x$port"
	done < <(exec awk 'FNR > 1 { if ($4 != "0A") nextfile; print $2 }' "$@" 2>/dev/null)
}

require_free_ports() {
	local node=$1 port host client_port peer_port
	taken_ports=${taken_ports:-$(listening_ports /proc/net/tcp{,6}) } # once for each command
	locate "$node"
	for port in "$client_port" "$peer_port"; do
		[[ $taken_ports == *" $host:$port "* || $taken_ports == *" 0.0.0.0:$port "* ]] &&
			die 1 "port $port is in use, but node $node needs it:" \
				"stop the process that listens on it, or choose another --base-port"
	done
	return 0
}

launch() {
	local node=$1 folder=$dir/node-$1 setting flags=()
	find_program annald
	wait_for_exit "$node"
	require_free_ports "$node"
	for setting in "${made_settings[@]}"; do
		flags+=("--${setting%%=*}" "${setting#*=}")
	done
	[[ -z $empty_pipe ]] || exec {empty_pipe}<&- # the node must not inherit it
	empty_pipe=
	setsid "$annald" --config "$folder/annald.conf" "${flags[@]}" \
		>>"$folder/annald.log" 2>&1 </dev/null &
	printf '%s\n' $! >"$folder/annald.pid"
	disown
}

explain_death() {
	local log
	log=$dir/node-$1/annald.log
	say "node $1 exited; the last lines of $log:"
	tail -n 5 "$log" | sed 's/^/  /' >&2
	exit 1
}

# Between fork and exec a process does not look like ours yet, on a busy machine for long. (Z: it has ended.)
is_forked() {
	local pid
	read -r pid <"$dir/node-$1/annald.pid" && [[ -d /proc/$pid ]] && ! has_state "$pid" Z
}

# Until the condition holds for the node: 0. Its process ended: exit 1. Too long: 1.
wait_for_node() {
	local condition=$1 node=$2 deadline=$((SECONDS + START_SECONDS))
	until "$condition" "$node"; do
		is_running "$node" || is_forked "$node" || explain_death "$node"
		((SECONDS < deadline)) || return 1
		nap 0.05
	done
}

# A node opens its ports before its data, which it may still reject. Its last step is to catch SIGTERM (signal 15).
has_started() {
	local pid name mask
	find_pid "$1" || return 1
	# The node may be in its own network namespace.
	[[ $(listening_ports "/proc/$pid/net/tcp") == *":$((made_port + $1)) "* ]] || return 1
	while read -r name mask; do
		[[ $name == SigCgt: ]] && ((16#${mask: -4} & 1 << 14)) && return 0
	done 2>/dev/null <"/proc/$pid/status"
	return 1
}

# An append that must be refused by its expectation: decided by the whole cluster, writes nothing.
takes_writes() {
	local answer host client_port peer_port url
	locate "$1"
	set_url "$host:$client_port"
	answer=$(exec "$annal" append "$PROBE_STREAM" --type probe --data '{}' --expect stream_exists \
		--url "$url" 2>&1) && return 0
	if [[ $answer == *"was removed from the cluster"* ]]; then
		printf 'local.sh: node %s was removed from the cluster: it is running but rejects requests\n' "$1" >&2
		return 0
	fi
	if [[ $answer == *"there is an administrator"* ]]; then
		has_administrator=yes
		is_ready "$1"
		return
	fi
	[[ $answer == *WRONG_EXPECTED_VERSION* ]]
}

# The same for who has no login: health is told to everybody, and without encryption.
is_ready() {
	local answer host client_port peer_port status=
	locate "$1"
	exec {answer}<>"/dev/tcp/$host/$client_port" || return 1
	printf 'GET /readyz?write HTTP/1.0\r\nHost: localhost\r\n\r\n' >&"$answer"
	read -r _ status _ <&"$answer"
	exec {answer}>&-
	[[ $status == 200 ]]
}

# Its memory goes first, its files and ports later, with its last thread.
is_gone() {
	local threads
	[[ -d /proc/$1 ]] || return 0
	has_state "$1" Z || return 1
	threads=(/proc/"$1"/task/*)
	((${#threads[@]} <= 1))
}

# Waits for a node that was killed from outside this script. An exiting process loses its command line at once, but keeps
# its ports until its last thread has finished its disk I/O.
wait_for_exit() {
	local pid name deadline=$((SECONDS + STOP_SECONDS))
	read -r pid 2>/dev/null <"$dir/node-$1/annald.pid" || return 0
	while read -r name 2>/dev/null <"/proc/$pid/comm" && [[ $name == annald ]] && ((SECONDS < deadline)); do
		read -r -d '' _ 2>/dev/null <"/proc/$pid/cmdline" && return 0 # another annald has reused the pid
		is_gone "$pid" && return 0
		nap 0.01
	done
}

stop_nodes() {
	local node pid deadline=$((SECONDS + STOP_SECONDS)) pids=() pid_files=()
	for node in "$@"; do
		find_pid "$node" || continue
		kill -TERM "$pid" && kill -CONT "$pid" 2>/dev/null
		pids[node]=$pid
	done
	for node in "${!pids[@]}"; do
		pid=${pids[node]}
		until is_gone "$pid"; do
			if ((SECONDS >= deadline)) && is_running "$node"; then
				say "node $node did not stop within $STOP_SECONDS seconds; sending SIGKILL"
				kill -KILL "$pid"
				deadline=$((SECONDS + STOP_SECONDS))
			fi
			nap 0.02
		done
		pid_files+=("$dir/node-$node/annald.pid")
	done
	((${#pid_files[@]} == 0)) || rm -f -- "${pid_files[@]}"
}

kill_node() {
	local node=$1 pid
	find_pid "$node" || die 3 "node $node is not running"
	kill -KILL "$pid"
	until is_gone "$pid"; do
		nap 0.01
	done
	rm -f "$dir/node-$node/annald.pid"
}

signal_node() {
	local signal=$1 node=$2 pid
	find_pid "$node" || die 3 "node $node is not running"
	kill "-$signal" "$pid" || die 1 "cannot signal node $node (pid $pid)"
	# A signal is on its way for a moment.
	while [[ $signal == STOP ]] && ! has_state "$pid" TZ; do
		nap 0.01
	done
}

# ---- commands ----

make_cluster() {
	local node folders=()
	for node in "$dir"/*; do
		[[ -e $node ]] && die 1 "$dir is not empty and contains no cluster: choose another --dir"
	done
	made_nodes=${nodes:-3}
	made_port=${base_port:-7000}
	made_hosts=$hosts
	made_listen=$listen
	made_settings=("${settings[@]}")
	for ((node = 1; node <= made_nodes; node++)); do
		require_free_ports "$node"
		folders+=("$dir/node-$node")
	done
	find_program annald
	mkdir -p "${folders[@]}" || die 1 "cannot create $dir"
	if [[ -n $secure ]] && ! "$annald" --make-cluster-key "$dir/cluster.key" >/dev/null; then
		rmdir "${folders[@]}" # the next attempt requires an empty directory
		exit 1
	fi
	for ((node = 1; node <= made_nodes; node++)); do
		write_node "$node"
	done
	write_cluster
}

check_existing_cluster() {
	read_cluster
	[[ -z $base_port || $base_port == "$made_port" ]] ||
		die 2 "the cluster in $dir uses base port $made_port, which cannot be changed: omit --base-port or choose another --dir"
	[[ -z $hosts || $hosts == "$made_hosts" ]] ||
		die 2 "the nodes in $dir use the addresses ${made_hosts:-127.0.0.1}, which cannot be changed: omit --hosts or choose another --dir"
	[[ -z $listen || $listen == "$made_listen" ]] ||
		die 2 "--listen applies only to a new cluster: omit it or choose another --dir"
	[[ -z $secure || -f $dir/cluster.key ]] ||
		die 2 "the cluster in $dir has no key, and --secure applies only to a new cluster: choose another --dir"
	[[ -z $nodes || $nodes -le $made_nodes ]] ||
		die 2 "the cluster in $dir was created with $made_nodes nodes: add more with \`local.sh add\`"
	if ((${#settings[@]})); then
		made_settings=("${settings[@]}")
		write_cluster
	fi
}

command_start() {
	local node known launched=()
	find_program annal
	if [[ -f $dir/cluster ]]; then check_existing_cluster; else make_cluster; fi
	list_nodes
	for node in "${known[@]}"; do
		((node > made_nodes || node <= ${nodes:-$made_nodes})) || continue
		is_running "$node" && continue
		launch "$node"
		launched+=("$node")
	done
	for node in "${launched[@]}"; do
		if ((node > made_nodes)); then # perhaps no member
			wait_for_node has_started "$node"
		else
			wait_for_node takes_writes "$node"
		fi || die 1 "node $node is not ready after $START_SECONDS seconds:" \
			"see $dir/node-$node/annald.log"
	done
	if [[ -n $has_administrator ]]; then
		say "the bootstrap token is disabled because there is an administrator: connect with" \
			"annals://USER:PASSWORD@…, or annals://TOKEN@…"
		cluster_url | sed 's|//.*@|//|'
	else
		cluster_url
	fi
}

command_stop() {
	local known
	if (($#)); then
		stop_nodes "$@"
	else
		list_nodes
		stop_nodes "${known[@]}"
	fi
}

command_status() {
	local node pid state known all_run=0
	require_cluster
	read_cluster
	printf '%-6s %-8s %-9s %-18s %s\n' NODE PID STATE CLIENTS DIRECTORY
	list_nodes
	for node in "${known[@]}"; do
		state=running
		if find_pid "$node"; then
			has_state "$pid" T && state=paused
		else
			pid=- state=stopped
		fi
		[[ $state == running ]] || all_run=1
		printf '%-6s %-8s %-9s %-18s %s\n' "$node" "$pid" "$state" \
			"$(client_address "$node")" "$dir/node-$node"
	done
	printf '\n'
	find_program annal
	"$annal" status --url "$(own_url)" || all_run=1
	return "$all_run"
}

command_restart() {
	local node
	stop_nodes "$@"
	for node in "$@"; do
		launch "$node"
	done
	for node in "$@"; do
		wait_for_node has_started "$node" || die 1 "node $node has not started after" \
			"$START_SECONDS seconds: see $dir/node-$node/annald.log"
	done
}

command_add() {
	local node
	for node in "$@"; do
		[[ -e $dir/node-$node ]] && die 1 "node $node already exists: choose an unused number"
		require_free_ports "$node"
	done
	for node in "$@"; do
		mkdir -p "$dir/node-$node" || die 1 "cannot create $dir/node-$node"
		write_node "$node"
	done
	command_restart "$@"
}

command_wipe() {
	local node
	for node in "$@"; do
		is_running "$node" && die 1 "node $node is running: stop it before you delete its data"
		rm -rf -- "$dir/node-$node/data"
	done
}

on_each_node() {
	local node
	require_cluster
	read_cluster
	((${#operands[@]})) || [[ $command == stop ]] || die 2 "$command requires a node number: \`local.sh $command N\`"
	for node in "${operands[@]}"; do
		[[ $node =~ ^[1-9][0-9]?$ ]] || die 2 "'$node' is not a node number (1 to 99)"
		[[ $command == add ]] || require_node "$node"
	done
	case $command in
	kill) for node in "${operands[@]}"; do kill_node "$node"; done ;;
	pause) for node in "${operands[@]}"; do signal_node STOP "$node"; done ;;
	resume) for node in "${operands[@]}"; do signal_node CONT "$node"; done ;;
	*) "command_$command" "${operands[@]}" ;;
	esac
}

# ---- the command line ----

number_option() {
	local name=$1 value=$2 least=$3 most=$4
	if ! [[ $value =~ ^[1-9][0-9]{0,4}$ ]] || ((value < least || value > most)); then
		die 2 "$name takes a number from $least to $most, not '$value'"
	fi
}

parse() {
	while (($#)); do
		case $1 in
		-h | --help)
			usage
			exit 0
			;;
		--secure) secure=yes ;;
		--nodes | --dir | --base-port | --hosts | --listen | --set)
			(($# > 1)) || die 2 "$1 requires a value"
			parse_option "$1" "$2"
			shift
			;;
		--*=*) parse_option "${1%%=*}" "${1#*=}" ;;
		-*) die 2 "unknown option $1: see local.sh --help" ;;
		*) if [[ -z $command ]]; then command=$1; else operands+=("$1"); fi ;;
		esac
		shift
	done
}

parse_option() {
	case $1 in
	--nodes) number_option --nodes "$2" 1 9 && nodes=$2 ;;
	--base-port) number_option --base-port "$2" 1024 65236 && base_port=$2 ;;
	--dir) dir=$2 ;;
	--hosts)
		[[ $2 =~ ^([0-9]{1,3}\.){2}[0-9]{1,3}$ ]] || die 2 "--hosts takes A.B.C, not '$2'"
		hosts=$2
		;;
	--listen)
		[[ $2 =~ ^([0-9]{1,3}\.){3}[0-9]{1,3}$ ]] || die 2 "--listen takes an IPv4 address, not '$2'"
		listen=$2
		;;
	--set)
		[[ $2 == ?*=* ]] || die 2 "--set takes NAME=VALUE, not '$2'"
		settings+=("$2")
		;;
	*) die 2 "unknown option $1: see local.sh --help" ;;
	esac
}

main() {
	local command='' nodes='' base_port='' hosts='' secure='' has_administrator='' dir=${TMPDIR:-/tmp}/annal-local-$UID
	local operands=() settings=() made_nodes=3 made_port=7000 made_hosts='' made_settings=() taken_ports='' empty_pipe=''
	local annald='' annal='' connection='' listen='' made_listen=''
	parse "$@"
	dir=$(realpath -m -- "$dir") # the configuration's path tells our processes from others
	case $command in
	start | status | url)
		((${#operands[@]} == 0)) || die 2 "unexpected argument '${operands[0]}' for $command"
		;;
	esac
	case $command in
	start | status) "command_$command" ;;
	url) require_cluster && read_cluster && cluster_url ;;
	stop | kill | pause | resume | restart | add | wipe) on_each_node ;;
	'') usage >&2 && exit 2 ;;
	*) die 2 "unknown command $command: see local.sh --help" ;;
	esac
}

main "$@"
