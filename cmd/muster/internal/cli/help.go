package cli

import (
	"flag"
	"fmt"
	"io"
	"strings"
)

func (c *Command) usage() string {
	return strings.TrimSpace(c.Path + " [flags] " + c.Arguments)
}

// printGroup lists the commands of a group.
func (c *Command) printGroup(w io.Writer) {
	fmt.Fprintf(w, "Usage: %s <command> [flags] [arguments]\n\n", c.Path)
	if c.Summary != "" {
		fmt.Fprintf(w, "%s.\n\n", c.Summary)
	}
	rows := make([][]string, 0, len(c.Children))
	for _, child := range c.Children {
		rows = append(rows, []string{"    " + child.Name, child.Summary})
	}
	fmt.Fprintln(w, "Commands:")
	PrintTable(w, rows, HelpGap)
	if c.isRoot() {
		fmt.Fprintf(w, "\n%s <command> -h explains a command.\n", c.Path)
		return
	}
	c.printExamples(w)
}

// printHelp explains a command that can be run.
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

// printFlags follows the error of a command line that could not be read: it shows the flag that was
// meant, if one is like it, and says where all of them are.
func (c *Command) printFlags(w io.Writer, flags *flag.FlagSet, failed error) {
	if meant, given := closestFlag(flags, failed); given {
		fmt.Fprintln(w, flagHelp(meant))
	} else if meant != nil {
		fmt.Fprintf(w, "Did you mean -%s?\n\n%s\n", meant.Name, flagHelp(meant))
	}
	fmt.Fprintf(w, "%s -h lists all flags.\n", c.Path)
}

// listFlags lists a command's own flags, then those that many commands share.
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

// flagHelp is the paragraph of one flag.
func flagHelp(f *flag.Flag) string {
	value, usage := flag.UnquoteUsage(f)
	if value != "" {
		value = "=<" + value + ">"
	}
	if f.DefValue != "" && f.DefValue != "false" && f.DefValue != "0" && f.DefValue != "0s" {
		usage += fmt.Sprintf(" Default: %s.", f.DefValue)
	}
	return fmt.Sprintf("    -%s%s\n        %s\n", f.Name, value, strings.ReplaceAll(usage, "\n", "\n        "))
}
