# Completion for bash: what there is, `annal help` knows.
_annal() {
	local word=${COMP_WORDS[COMP_CWORD]} command='' at
	for ((at = 1; at < COMP_CWORD; at++)); do
		[[ ${COMP_WORDS[at]} == -* ]] || { command=${COMP_WORDS[at]}; break; }
	done
	if [[ -z $command ]]; then
		mapfile -t COMPREPLY < <(compgen -W "$(annal help | sed -n 's/^  \([a-z]*\)  *[A-Z].*/\1/p') help" -- "$word")
	elif [[ $word == -* ]]; then
		mapfile -t COMPREPLY < <(compgen -W "$(annal help "$command" | grep -o -- '--[a-z][a-z-]*' | sort -u)" -- "$word")
	elif [[ $command == help ]]; then
		mapfile -t COMPREPLY < <(compgen -W "$(annal help | sed -n 's/^  \([a-z]*\)  *[A-Z].*/\1/p')" -- "$word")
	elif ((COMP_CWORD == at + 1)); then
		# The subcommands are the lowercase words after [OPTION...] in the usage lines.
		mapfile -t COMPREPLY < <(compgen -W "$(annal help "$command" 2>/dev/null |
			sed -n 's/.*annal [a-z]* \[OPTION\.\.\.\] \[\?\([a-z][a-z-]*\).*/\1/p')" -- "$word")
	fi
}
complete -o default -F _annal annal
