# Completion of PROGRAM for bash.
_NAME_complete() {
    local word found=()
    while IFS= read -r word; do
        found+=("$word")
    done < <(PROGRAM -complete bash "${COMP_LINE:0:COMP_POINT}" "$COMP_WORDBREAKS" 2>/dev/null)
    if [[ ${found[0]} == :files ]]; then
        found=()
        if [[ $2 != @* ]]; then
            compopt -o default 2>/dev/null
        else
            while IFS= read -r word; do
                [[ -d $word ]] && word+=/
                printf -v word '@%q' "$word"
                found+=("$word")
            done < <(compgen -f -- "${2#@}")
        fi
    fi
    COMPREPLY=("${found[@]}")
    [[ ${found[0]} != *[=/] ]] || compopt -o nospace 2>/dev/null
}
complete -F _NAME_complete NAME
