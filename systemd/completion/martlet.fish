# Completion of martlet and its verbs for fish. What there is, `martlet complete` says.

function __martlet_complete
    set -l words (commandline -opc)
    set -l current (commandline -ct)
    set -l found (martlet complete $words[2..-1] "$current" 2>/dev/null)
    if set -q found[1]
        # Fish does not escape a tilde at the start: "~root" would become a folder's name.
        string match --invert -- '~*' $found
    else
        # Where martlet knows nothing, files are a fair guess.
        __fish_complete_path "$current"
    end
end

complete -c martlet -f -a '(__martlet_complete)'
