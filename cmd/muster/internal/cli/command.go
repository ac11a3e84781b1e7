package cli

import (
	"flag"
	"fmt"
	"slices"
	"strings"
)

// Command is a node of the tree of commands: a group of further ones, or a leaf
// that can be run.
type Command struct {
	Name    string
	Summary string // one line, without a full stop
	// Arguments says in words what follows the flags; fewest and most count it.
	// A negative most is no bound.
	Arguments        string
	MinArgs, MaxArgs int
	// Details are paragraphs that --help adds to the summary.
	Details  string
	Examples []Example
	// FailureCode is the exit code of a failure, if the usual one says something else.
	FailureCode int
	// UnsupportedFlags says why flags that scripts for Consul may give are not there, by how they begin.
	UnsupportedFlags map[string]string
	New              func() Runner
	Children         []*Command

	Path string // the whole command line up to here, filled in by link
}

// Runner is a command at work: it declares its flags, and after they were
// parsed it runs with what followed them.
type Runner interface {
	Define(flags *flag.FlagSet)
	Run(streams Streams, args []string) error
}

// Example is one line of a command's help.
type Example struct{ Description, Line string }

// Root returns the root of a command tree that contains the given groups and "completion".
func Root(groups ...[]*Command) *Command {
	root := &Command{Name: "muster", Children: append(slices.Concat(groups...), completionCommand())}
	slices.SortFunc(root.Children, func(a, b *Command) int { return strings.Compare(a.Name, b.Name) })
	root.link("")
	return root
}

// link tells each command its place in the tree.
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

// checkArguments counts what follows the flags. Flags are not looked for after
// the first argument, so one that stands there is counted, and named.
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
	hint := ""
	for _, arg := range args[1:] {
		if len(arg) > 1 && strings.HasPrefix(arg, "-") {
			hint = fmt.Sprintf("; %q must stand before the first argument to count as a flag", arg)
			break
		}
	}
	return fmt.Errorf("too many arguments (expected %s, got %d)%s", expected, len(args), hint)
}
