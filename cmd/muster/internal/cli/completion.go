package cli

import (
	"embed"
	"flag"
	"fmt"
	"io"
	"os"
	"strings"
	"unicode"
)

// scripts make each shell call the binary for completions.
//
//go:embed completion/*.sh
var scripts embed.FS

func shells() []string { return []string{"bash", "fish", "zsh"} }

func completionCommand() *Command {
	return &Command{
		Name:      "completion",
		Summary:   "Print a shell completion script",
		Arguments: "SHELL",
		MinArgs:   1,
		MaxArgs:   1,
		Details: `SHELL is bash, fish or zsh. The script completes commands and flags. If the agent
responds quickly, it also completes keys, services and nodes.

"muster -autocomplete-install" enables completion for the current user, and "muster
-autocomplete-uninstall" disables it.`,
		Examples: []Example{
			{Description: "Enable completion in the current shell", Line: "source <(muster completion bash)"},
			{Description: "Install completion for all users", Line: "muster completion bash > /usr/share/bash-completion/completions/muster"},
		},
		New: func() Runner { return &completionRunner{} },
	}
}

type completionRunner struct{ program string }

func (r *completionRunner) Define(flags *flag.FlagSet) {
	flags.StringVar(&r.program, "program", "", "The `path` of the binary, if it is not in PATH.")
}

func (r *completionRunner) Run(streams Streams, args []string) error {
	script, err := completionScript(args[0], streams.ProgramName(), r.program)
	if err != nil {
		return err
	}
	_, err = io.WriteString(streams.Out, script)
	return err
}

// completionScript returns the script that completes the command name. If path is empty, the
// script finds the binary in PATH.
func completionScript(shell, name, path string) (string, error) {
	text, err := scripts.ReadFile("completion/" + shell + ".sh")
	if err != nil {
		return "", fmt.Errorf("unsupported shell %q; supported shells: %s", shell, strings.Join(shells(), ", "))
	}
	if path == "" {
		path = name
	}
	return strings.NewReplacer("NAME", name, "PROGRAM", QuoteForShell(path)).Replace(string(text)), nil
}

// QuoteForShell quotes text as one word for all supported shells.
func QuoteForShell(text string) string {
	if !strings.ContainsFunc(text, func(r rune) bool { return !isPlain(r) }) {
		return text
	}
	return "'" + strings.NewReplacer(`'`, `'\''`).Replace(text) + "'"
}

// completeArg is the first argument of a completion request.
const completeArg = "-complete"

// isPlain reports whether a character needs no quoting in any shell.
func isPlain(r rune) bool {
	return unicode.IsLetter(r) || unicode.IsDigit(r) || strings.ContainsRune("-_./=:,@%+", r)
}

// printCompletions prints one candidate per line. zsh and fish pass the typed words and also
// receive descriptions. bash passes the line and its word break characters.
func (c *Command) printCompletions(out io.Writer, args []string) error {
	if len(args) < 2 {
		return fmt.Errorf("%s is reserved for the scripts of \"muster completion\"", completeArg)
	}
	words := args[1:]
	if args[0] != "bash" {
		for _, found := range c.complete(words) {
			fmt.Fprintln(out, strings.TrimSuffix(found.word+"\t"+found.description, "\t"))
		}
		return nil
	}
	line := readBashLine(words[0], strings.Join(words[1:], ""))
	if len(line.words) < 2 {
		return nil
	}
	for _, found := range c.complete(line.words[1:]) {
		if found.word == anyFile {
			fmt.Fprintln(out, anyFile)
		} else if word, ok := line.insert(found.word); ok {
			fmt.Fprintln(out, word)
		}
	}
	return nil
}

// bashBreaks are the default word break characters of bash.
const bashBreaks = "@><=;|&(:"

// completeFromEnv serves shells configured by Consul's -autocomplete-install, which pass the line
// in COMP_LINE. It reports whether this was a completion request.
func (c *Command) completeFromEnv(streams Streams, args []string) bool {
	line := os.Getenv("COMP_LINE")
	if line == "" || (len(args) != 0 && (len(args) != 3 || args[0] != streams.ProgramName())) {
		return false
	}
	breaks := bashBreaks
	if len(args) == 0 { // fish passes no arguments
		breaks = ""
	}
	return c.printCompletions(streams.Out, []string{"bash", line, breaks}) == nil
}
