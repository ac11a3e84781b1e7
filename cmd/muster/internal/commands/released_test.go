package commands

import (
	"flag"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest/fieldtest"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

// eachCommand calls visit for every command and group below parent. name is the command without
// "muster". flags is empty for a group.
func eachCommand(parent *cli.Command, visit func(name string, c *cli.Command, flags *flag.FlagSet)) {
	for _, c := range parent.Children {
		flags := flag.NewFlagSet(c.Path, flag.ContinueOnError)
		if c.New != nil {
			c.New().Define(flags)
		}
		visit(strings.TrimPrefix(c.Path, "muster "), c, flags)
		eachCommand(c, visit)
	}
}

func TestReleasedCommandsAndFlags(t *testing.T) {
	var commandNames, flagNames []string
	eachCommand(Root(), func(name string, _ *cli.Command, flags *flag.FlagSet) {
		commandNames = append(commandNames, name)
		flags.VisitAll(func(f *flag.Flag) { flagNames = append(flagNames, name+" -"+f.Name) })
	})
	fieldtest.Released(t, sourceTop, "command", commandNames)
	fieldtest.Released(t, sourceTop, "flag", flagNames)
}
