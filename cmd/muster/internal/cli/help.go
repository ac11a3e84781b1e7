package cli

import (
	"flag"
	"fmt"
	"io"
	"slices"
	"strings"
)

func (c *Command) usage() string {
	return strings.TrimSpace(c.Path + " [flags] " + c.Arguments)
}

// helpArgs returns the command line that prints the help for words. It drops the words after the
// name of a runnable command, which would otherwise run.
func (c *Command) helpArgs(words []string) []string {
	n := 0
	for at := c; at != nil && at.New == nil && n < len(words); n++ {
		at = at.child(words[n])
	}
	return append(slices.Clone(words[:n]), "-h")
}

// printGroup lists the commands of a group.
func (c *Command) printGroup(w io.Writer) {
	fmt.Fprintf(w, "Usage: %s <command> [flags] [arguments]\n\n", c.Path)
	if c.Summary != "" {
		fmt.Fprintf(w, "%s.\n\n", c.Summary)
	}
	c.listCommands(w)
	if c.isRoot() {
		fmt.Fprintf(w, "\nRun \"%s <command> -h\" for help with a command.\n", c.Path)
		return
	}
	c.printExamples(w)
}

// listCommands prints the summary of each child, in one column across all sections.
func (c *Command) listCommands(w io.Writer) {
	all, width := Section{Title: "Commands"}, 0
	for _, child := range c.Children {
		all.Names = append(all.Names, child.Name)
		width = max(width, len(child.Name))
	}
	sections := c.Sections
	if len(sections) == 0 {
		sections = []Section{all}
	}
	for i, section := range sections {
		if i > 0 {
			fmt.Fprintln(w)
		}
		fmt.Fprintf(w, "%s:\n", section.Title)
		for _, name := range section.Names {
			fmt.Fprintf(w, "    %-*s%s\n", width+HelpGap, name, c.child(name).Summary)
		}
	}
}

// printHelp prints the help text of a runnable command.
func (c *Command) printHelp(w io.Writer, flags *flag.FlagSet) {
	fmt.Fprintf(w, "Usage: %s\n\n%s.\n", c.usage(), c.Summary)
	if c.Details != "" {
		fmt.Fprintf(w, "\n%s\n", c.Details)
	}
	c.printExamples(w)
	fmt.Fprintln(w)
	listFlags(w, flags)
}

func (c *Command) printExamples(w io.Writer) {
	if len(c.Examples) == 0 {
		return
	}
	fmt.Fprintln(w, "\nExamples:")
	for i, example := range c.Examples {
		if i > 0 {
			fmt.Fprintln(w)
		}
		fmt.Fprintf(w, "    # %s\n    %s\n", example.Description, example.Line)
	}
}

// printFlags follows a parse error with the help of the closest flag, if any.
func (c *Command) printFlags(w io.Writer, flags *flag.FlagSet, failed error) {
	if meant, given := closestFlag(flags, failed); given {
		fmt.Fprintln(w, flagHelp(meant))
	} else if meant != nil {
		fmt.Fprintf(w, "Did you mean -%s?\n\n%s\n", meant.Name, flagHelp(meant))
	}
	fmt.Fprintf(w, "%s -h lists all flags.\n", c.Path)
}

// listFlags lists a command's own flags, then the connection flags.
func listFlags(w io.Writer, flags *flag.FlagSet) {
	own, shared := "", ""
	flags.VisitAll(func(f *flag.Flag) {
		if _, ok := f.Value.(sharedFlag); ok {
			shared += flagHelp(f)
			return
		}
		own += flagHelp(f)
	})
	if own == "" && shared == "" {
		fmt.Fprintln(w, "This command has no flags.")
		return
	}
	if own != "" {
		fmt.Fprintf(w, "Flags:\n%s", own)
	}
	if own != "" && shared != "" {
		fmt.Fprintln(w)
	}
	if shared != "" {
		fmt.Fprintf(w, "Connection flags:\n%s", shared)
	}
}

// helpWidth is the column at which flag descriptions wrap.
const helpWidth = 88

// flagHelp returns the help text of one flag.
func flagHelp(f *flag.Flag) string {
	const indent = "       "
	synopsis, usage := DescribeFlag(f)
	text, line := "    "+synopsis+"\n", indent
	for word := range strings.FieldsSeq(usage) {
		if len(line)+1+len(word) > helpWidth {
			text, line = text+line+"\n", indent
		}
		line += " " + word
	}
	return text + line + "\n"
}

// DescribeFlag returns the synopsis of a flag and its description, including any default.
func DescribeFlag(f *flag.Flag) (synopsis, usage string) {
	value, usage := flag.UnquoteUsage(f)
	if value != "" {
		value = "=<" + value + ">"
	}
	if !slices.Contains([]string{"", "false", "0", "0s"}, f.DefValue) {
		usage = fmt.Sprintf("%s. Default: %s.", strings.TrimSuffix(usage, "."), f.DefValue)
	}
	return "-" + f.Name + value, strings.Join(strings.Fields(usage), " ")
}
