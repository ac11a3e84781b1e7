package cli

import (
	"flag"
	"fmt"
	"io"
	"maps"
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
	c.listFlags(w, flags)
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

// groupedFlag is a flag value that the help lists only by name, under a heading that is not empty.
type groupedFlag interface{ HelpGroup() string }

// listFlags describes a command's own flags. It names the connection flags and each [groupedFlag], and
// refers to the manual for them.
func (c *Command) listFlags(w io.Writer, flags *flag.FlagSet) {
	own, groups := "", map[string][]string{}
	anchor := strings.ReplaceAll(c.Path, " ", "-")
	flags.VisitAll(func(f *flag.Flag) {
		heading := ""
		switch value := f.Value.(type) {
		case sharedFlag:
			heading, anchor = "Connection flags", "connection-flags"
		case groupedFlag:
			heading = value.HelpGroup()
		}
		if heading == "" {
			own += flagHelp(f)
		} else {
			groups[heading] = append(groups[heading], "-"+f.Name)
		}
	})
	if own == "" && len(groups) == 0 {
		fmt.Fprintln(w, "This command has no flags.")
	}
	if own != "" {
		fmt.Fprintf(w, "Flags:\n%s", own)
	}
	if len(groups) == 0 {
		return
	}
	if own != "" {
		fmt.Fprintln(w)
	}
	for _, heading := range slices.Sorted(maps.Keys(groups)) {
		fmt.Fprintf(w, "%s:\n%s", heading, wrapHelp("   ", strings.Join(groups[heading], ", ")))
	}
	fmt.Fprintf(w, "These are described in docs/cli-reference.md#%s.\n", anchor)
}

// helpWidth is the column at which flag descriptions wrap.
const helpWidth = 88

// flagHelp returns the help text of one flag.
func flagHelp(f *flag.Flag) string {
	synopsis, usage := DescribeFlag(f)
	return "    " + synopsis + "\n" + wrapHelp("       ", usage)
}

// wrapHelp breaks words into lines that begin with indent and a space.
func wrapHelp(indent, words string) string {
	text, line := "", indent
	for word := range strings.FieldsSeq(words) {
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
