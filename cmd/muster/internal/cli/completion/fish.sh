# Completion of PROGRAM for fish.
function __NAME_complete
    set -l before (commandline -opc)
    set -l word (commandline -ct)
    set -l found (PROGRAM -complete fish $before[2..-1] "$word" 2>/dev/null)
    if test "$found[1]" != :files
        printf '%s\n' $found
        return
    end
    set -l kept (string match -r -- '^(?:-[^=]*=|@)' "$word")
    for file in (__fish_complete_path (string sub -s (math 1 + (string length -- "$kept")) -- "$word"))
        echo "$kept$file"
    end
end
complete -c NAME -f -a '(__NAME_complete)'
