package cli

import (
	"cmp"
	"flag"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Command is a node of the command tree: a group with Children, or a runnable command with New.
type Command struct {
	Name    string
	Summary string // one line, without a final period
	// Arguments is the synopsis of the positional arguments. MinArgs and MaxArgs limit their
	// number; a negative MaxArgs means no limit.
	Arguments        string
	MinArgs, MaxArgs int
	// FreeText is the position, counted from 1, of an argument that may look like a flag, such as
	// the value of "muster kv put". A word there is not parsed as a flag, unless the command would
	// then have too many arguments. Zero means that there is none. It has no effect for the first
	// argument.
	FreeText int
	// Details is the description that follows the summary in the help text.
	Details  string
	Examples []Example
	// FailureCode is the exit code after an error, for commands that give the usual code
	// [ExitFailed] another meaning. Zero means ExitFailed.
	FailureCode int
	// UnsupportedFlags explains the flags of Consul's command that Muster does not support. It maps
	// the beginning of a flag name to the reason, which is printed if the user passes such a flag.
	UnsupportedFlags map[string]string
	New              func() Runner
	Children         []*Command
	// Sections arranges Children in the help text. If it is set, it must name each child once.
	Sections []Section

	Path string // the full command name, set by Root
}

// Runner is one invocation of a command. Define declares its flags, and Run receives the
// positional arguments after the flags are parsed.
type Runner interface {
	Define(flags *flag.FlagSet)
	Run(streams Streams, args []string) error
}

// Section is a heading in the help text of a group, with the names of the commands below it.
type Section struct {
	Title string
	Names []string
}

// Example is a sample command line for the help text.
type Example struct{ Description, Line string }

// Root returns the root of a command tree that contains the given groups and "completion".
func Root(groups ...[]*Command) *Command {
	root := &Command{Name: "muster", Children: append(slices.Concat(groups...), completionCommand())}
	slices.SortFunc(root.Children, func(a, b *Command) int { return strings.Compare(a.Name, b.Name) })
	root.link("")
	return root
}

// link sets Path for a command and its descendants.
func (c *Command) link(parent string) {
	c.Path = strings.TrimSpace(parent + " " + c.Name)
	for _, child := range c.Children {
		child.link(c.Path)
	}
}

func (c *Command) isRoot() bool { return c.Path == c.Name }

func (c *Command) child(name string) *Command {
	for _, child := range c.Children {
		if child.Name == name {
			return child
		}
	}
	return nil
}

// checkArguments checks the number of positional arguments.
func (c *Command) checkArguments(args []string) error {
	expected := "none"
	switch {
	case c.MaxArgs < 0:
		expected = fmt.Sprintf("at least %d", c.MinArgs)
	case c.MinArgs != c.MaxArgs:
		expected = fmt.Sprintf("%d to %d", c.MinArgs, c.MaxArgs)
	case c.MaxArgs > 0:
		expected = fmt.Sprint(c.MaxArgs)
	}
	if len(args) < c.MinArgs {
		return fmt.Errorf("too few arguments (expected %s, got %d): usage: %s", expected, len(args), c.usage())
	}
	if c.MaxArgs < 0 || len(args) <= c.MaxArgs {
		return nil
	}
	advice := cmp.Or(argumentHint(c.Path, args), "usage: "+c.usage())
	return fmt.Errorf("too many arguments (expected %s, got %d): %s; %s", expected, len(args), quoteArguments(args), advice)
}

// maxQuotedArguments is the number of arguments that an error message quotes at most. A shell
// pattern can expand to thousands of arguments.
const maxQuotedArguments = 8

// quoteArguments quotes args for an error message, to show how the shell has split them. If an
// argument begins with a typographic dash, it is probably a flag that was pasted from formatted
// text. The result then points that out, and omits the flag's value and all later arguments,
// because they may contain a token.
func quoteArguments(args []string) string {
	var words []string
	hint := ""
	for _, arg := range args[:min(len(args), maxQuotedArguments)] {
		first, _ := utf8.DecodeRuneInString(arg)
		if first != '-' && (unicode.Is(unicode.Pd, first) || first == '\u2212') {
			name, _, _ := strings.Cut(arg, "=")
			words = append(words, fmt.Sprintf("%.64q", name))
			hint = fmt.Sprintf(`; %.64q begins with a typographic dash (%U), but a flag needs "-"`, name, first)
			break
		}
		words = append(words, fmt.Sprintf("%.64q", arg))
	}
	if len(words) < len(args) {
		words = append(words, "...")
	}
	return strings.Join(words, " ") + hint
}
