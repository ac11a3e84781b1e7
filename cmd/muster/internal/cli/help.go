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

// helpArgs converts the arguments of "muster help", such as "kv get", into the command line that
// prints that help, such as "kv get -h". It drops any words after the name of a runnable command,
// because with them the command could run instead of printing its help.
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

// listCommands prints the name and summary of each subcommand. The summaries are aligned across all
// sections.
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

// printFlags prints the advice that follows parseErr: the help of the flag that the user probably
// meant, if there is one, and how to list all flags.
func (c *Command) printFlags(w io.Writer, flags *flag.FlagSet, parseErr error) {
	if meant, given := closestFlag(flags, parseErr); given {
		fmt.Fprintln(w, flagHelp(meant))
	} else if meant != nil {
		fmt.Fprintf(w, "Did you mean -%s?\n\n%s\n", meant.Name, flagHelp(meant))
	}
	fmt.Fprintf(w, "%s -h lists all flags.\n", c.Path)
}

// groupedFlag is a flag value that the help text can list by name only, without its description.
// HelpGroup returns the heading to list it under, or "" to have the flag described as usual.
type groupedFlag interface{ HelpGroup() string }

// listFlags prints the descriptions of a command's own flags. Of the connection flags and each
// [groupedFlag], it prints only the names, and refers to the manual for their descriptions.
func (c *Command) listFlags(w io.Writer, flags *flag.FlagSet) {
	own, groups := "", map[string][]string{}
	anchor := strings.ReplaceAll(c.Path, " ", "-")
	flags.VisitAll(func(f *flag.Flag) {
		heading := ""
		switch value := f.Value.(type) {
		case ignoredFlag:
			return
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
	fmt.Fprintf(w, "These are described in docs/reference/cli-reference.md#%s.\n", anchor)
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
