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

// scripts have each shell ask the program what may come next.
//
//go:embed completion/*.sh
var scripts embed.FS

func shells() []string { return []string{"bash", "fish", "zsh"} }

func completionCommand() *Command {
	return &Command{
		Name:      "completion",
		Summary:   "Print what has a shell complete the command line",
		Arguments: "SHELL",
		MinArgs:   1,
		MaxArgs:   1,
		Details: `SHELL is bash, fish or zsh. Commands and flags are completed, and, if the agent answers
at once, also keys and the names of services and nodes.

"muster -autocomplete-install" sets up the shells of the user who runs it, and
"muster -autocomplete-uninstall" undoes that.`,
		Examples: []Example{
			{Description: "In this shell only", Line: "source <(muster completion bash)"},
			{Description: "For all users", Line: "muster completion bash > /usr/share/bash-completion/completions/muster"},
		},
		New: func() Runner { return &completionRunner{} },
	}
}

type completionRunner struct{ program string }

func (r *completionRunner) Define(flags *flag.FlagSet) {
	flags.StringVar(&r.program, "program", "", "The `path` of the program, if shells do not find it by its name.")
}

func (r *completionRunner) Run(streams Streams, args []string) error {
	script, err := completionScript(args[0], streams.ProgramName(), r.program)
	if err != nil {
		return err
	}
	_, err = io.WriteString(streams.Out, script)
	return err
}

// completionScript is what a shell has to read to complete a program that is called by a name.
// Without a path it is looked for by that name.
func completionScript(shell, name, path string) (string, error) {
	text, err := scripts.ReadFile("completion/" + shell + ".sh")
	if err != nil {
		return "", fmt.Errorf("there is no completion for the shell %q, only for %s", shell, strings.Join(shells(), ", "))
	}
	if path == "" {
		path = name
	}
	return strings.NewReplacer("NAME", name, "PROGRAM", quoteForShell(path)).Replace(string(text)), nil
}

// quoteForShell makes a text one word for all the shells.
func quoteForShell(text string) string {
	if !strings.ContainsFunc(text, func(r rune) bool { return !isPlain(r) }) {
		return text
	}
	return "'" + strings.NewReplacer(`'`, `'\''`).Replace(text) + "'"
}

// completeArg begins the command lines by which shells ask what may come next.
const completeArg = "-complete"

// isPlain reports whether a sign stands for itself in every shell.
func isPlain(r rune) bool {
	return unicode.IsLetter(r) || unicode.IsDigit(r) || strings.ContainsRune("-_./=:,@%+", r)
}

// printCompletions tells a shell what may come next, one word a line. zsh and fish get the words that
// were typed, and are told what each means; bash gives the line, and the signs that end a word.
func (c *Command) printCompletions(out io.Writer, args []string) error {
	if len(args) < 2 {
		return fmt.Errorf("%s is for the scripts that \"muster completion\" prints", completeArg)
	}
	words := args[1:]
	if args[0] != "bash" {
		for _, found := range c.complete(words) {
			fmt.Fprintln(out, strings.TrimSuffix(found.word+"\t"+found.means, "\t"))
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

// bashBreaks are the signs that end a word for bash unless somebody changed that.
const bashBreaks = "@><=;|&(:"

// completeFromEnv answers shells that were set up by "consul -autocomplete-install" before
// Muster took that name: they give the line in the environment. It reports whether one asked.
func (c *Command) completeFromEnv(streams Streams, args []string) bool {
	line := os.Getenv("COMP_LINE")
	if line == "" || len(args) != 0 && (len(args) != 3 || args[0] != streams.ProgramName()) {
		return false
	}
	breaks := bashBreaks
	if len(args) == 0 { // that is how fish asks
		breaks = ""
	}
	return c.printCompletions(streams.Out, []string{"bash", line, breaks}) == nil
}
