package cli

import (
	"cmp"
	"embed"
	"flag"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/muster-sd/muster/internal/text/shell"
)

// scripts holds the completion script of each shell. The scripts call this binary to get the
// candidates.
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

// completionScript returns the script that makes a shell complete the command called name. The script
// gets its candidates from the binary at path, or from the binary in PATH if path is empty.
func completionScript(shellName, name, path string) (string, error) {
	text, err := scripts.ReadFile("completion/" + shellName + ".sh")
	if err != nil {
		return "", fmt.Errorf("unsupported shell %q; supported shells: %s", shellName, strings.Join(shells(), ", "))
	}
	return strings.NewReplacer("NAME", name, "PROGRAM", shell.Quote(cmp.Or(path, name))).Replace(string(text)), nil
}

// completeArg is the first argument with which the completion scripts call the binary.
const completeArg = "-complete"

// printCompletions prints one completion candidate per line. args[0] is the name of the shell. For
// zsh and fish, the other arguments are the typed words, and the output includes descriptions. For
// bash, they are the whole command line and bash's word break characters.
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

// completeFromEnv reports whether the binary was called to complete the command line in COMP_LINE,
// and if so prints the candidates. Shells that were configured by Consul's -autocomplete-install
// request completions that way.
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
