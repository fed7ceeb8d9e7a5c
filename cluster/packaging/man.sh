#!/bin/sh
# Generates the manual pages from the programs' help text.
# usage: cluster/packaging/man.sh PROGRAM_DIRECTORY OUTPUT_DIRECTORY
set -eu
programs=$1 into=$2
mkdir -p "$into"

# Text as it stands, indented by the page alone.
verbatim() {
	printf '.nf\n'
	sed -e 's/\\/\\e/g' -e "s/^[.']/\\\\\&&/"
	printf '.fi\n'
}

head_of() { # NAME SECTION SUMMARY
	printf '.TH %s %s "" "annal"\n.SH NAME\n%s \\- %s\n' "$1" "$2" "$1" "$3"
}

{
	head_of annal 1 'command-line client for the annal event store'
	printf '.SH DESCRIPTION\n'
	"$programs/annal" help | verbatim
	"$programs/annal" help | sed -n 's/^  \([a-z]*\)  *[A-Z].*/\1/p' | while read -r command; do
		printf '.SH annal %s\n' "$command"
		"$programs/annal" help "$command" | sed '/^ Options of all commands:/,$d' | verbatim
	done
	printf '.SH SEE ALSO\n.BR annald (8)\n'
} >"$into/annal.1"
{
	head_of annald 8 'server of the annal event store'
	printf '.SH DESCRIPTION\n'
	"$programs/annald" --help | sed '/^Settings:/,/^Exit codes:/{/^Exit codes:/!d}' | verbatim
	printf '.SH SEE ALSO\n.BR annald.conf (5),\n.BR annal (1)\n'
} >"$into/annald.8"
{
	head_of annald.conf 5 'configuration file of annald'
	printf '.SH DESCRIPTION\n/etc/annal/annald.conf consists of sections with lines of the form name = value.\n.SH SETTINGS\n'
	"$programs/annald" --help | sed -n '/^\[/,/^Exit codes:/{/^Exit codes:/!p}' |
		sed 's/^  --\([a-z-]*\) \(.*\)/  \1 = \2/' | verbatim
	printf '.SH SEE ALSO\n.BR annald (8)\n'
} >"$into/annald.conf.5"
