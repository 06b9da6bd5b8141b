
# Completes the names of streams where a command takes one.
_streamkeeper_streams() {
    _streamkeeper "$@"
    local word=${COMP_WORDS[COMP_CWORD]} name
    [[ $COMP_CWORD -gt 1 && $word != -* ]] || return 0
    case ${COMP_WORDS[1]} in
        append | pub | read | cat | tail | head | info | trim | erase | close | delete | rm | fork | list | ls) ;;
        *) return 0 ;;
    esac
    case ${COMP_WORDS[COMP_CWORD - 1]} in
        --out | --input | --token-file | --ca | -o | -i) return 0 ;;
    esac
    COMPREPLY=()
    while IFS= read -r name; do
        COMPREPLY+=("$(printf '%q' "$name")")
    done < <(streamkeeper list --no-auto-paginate --retry-for 0s -- "$word" 2>/dev/null)
}

complete -F _streamkeeper_streams -o bashdefault -o default streamkeeper
