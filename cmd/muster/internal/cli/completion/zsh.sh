#compdef NAME
# Completion of PROGRAM for zsh.
_NAME_complete() {
    local word means tab=$'\t'
    local -a whole wholeShown open openShown
    while IFS= read -r word; do
        means=
        [[ $word == *$tab* ]] && means=${word#*$tab} word=${word%%$tab*}
        case $word in
            :files) compset -P '-*=' || compset -P '@'; _files; return ;;
            *[=/]) open+=("$word"); openShown+=("$word${means:+  -- $means}") ;;
            *) whole+=("$word"); wholeShown+=("$word${means:+  -- $means}") ;;
        esac
    done < <(PROGRAM -complete zsh "${(@Q)words[2,CURRENT-1]}" "${(Q)PREFIX}" 2>/dev/null)
    compadd -l -d wholeShown -a -- whole
    compadd -l -S '' -d openShown -a -- open
}
if [[ ${funcstack[1]} == _NAME ]]; then
    _NAME_complete "$@"
else
    compdef _NAME_complete NAME
fi
