// Package migratecmd implements "muster migrate", which moves a running Consul datacenter to Muster.
package migratecmd

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"strings"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/health/migration"
)

// exitDifferent is the exit code of -verify and -finish if the data in Consul and Muster differs.
const exitDifferent cli.ExitStatus = 2

// Commands returns the commands of this package.
func Commands() []*cli.Command {
	return []*cli.Command{{
		Name: "migrate", Summary: "Move a running Consul installation to Muster",
		Examples: []cli.Example{{Description: "Show what would be copied from Consul", Line: "muster migrate consul -from=10.0.0.1:8500 -dry-run"}},
		Children: []*cli.Command{{
			Name: "consul", Summary: "Copy keys, ACLs, prepared queries and the catalog from Consul",
			Details: `Compares the data in Consul and in Muster, and copies the differences to Muster, keeping
IDs and token secrets. One round of comparing and copying is called a pass. The command
keeps no local state, so it can be stopped and run again at any time.

From the first pass until -finish, Consul remains the owner of all keys, and of the ACL
objects and prepared queries that were copied from it. Muster rejects writes to that data.
To make Muster the owner of the keys with one prefix earlier, use -handover.

The -from flags apply to Consul. The other connection flags and the environment apply to
Muster. Both tokens must be management tokens.

The exit code is 0 on success, 1 after an error or refusal, and 2 if -verify finds differences
or a DNS token that cannot read any service. It is also 2 if -finish has ended the migration,
but conflicts remain.`,
			Examples: []cli.Example{
				{Description: "Show what would be copied", Line: "muster migrate consul -from=10.0.0.1:8500 -from-token-file=consul.token -dry-run"},
				{Description: "Keep both catalogs complete while hosts move", Line: "muster migrate consul -from=10.0.0.1:8500 -follow -write-back"},
				{Description: "Move the keys of a stopped application", Line: "muster migrate consul -from=10.0.0.1:8500 -handover=app/"},
			},
			New: func() cli.Runner { return new(command) },
		}},
	}}
}

type command struct {
	from, to cli.Connection
	options
}

// options are the flags that select the mode.
type options struct {
	dryRun, verify, follow, writeBack, undo, finish, force bool
	handover                                               string
}

func (c *command) Define(flags *flag.FlagSet) {
	c.from.DefineSource(flags)
	c.to.Define(flags)
	flags.BoolVar(&c.dryRun, "dry-run", false, "Print the differences and write nothing.")
	flags.BoolVar(&c.verify, "verify", false, "Like -dry-run, but exit with 2 if differences persist for 5 seconds, or if the agent's DNS token cannot read any service.")
	flags.BoolVar(&c.follow, "follow", false, "Keep copying changes until the migration is finished.")
	flags.BoolVar(&c.writeBack, "write-back", false, "Also copy Muster's nodes to Consul. Without this flag, Consul is only read.")
	flags.Func("handover", "Copy the keys with this `prefix` one last time, and then let Muster accept writes to them while the rest of the migration continues.", func(prefix string) error {
		if c.handover != "" {
			return errors.New("hand over one prefix at a time")
		}
		c.handover = prefix
		return (&migration.Step{Action: migration.Handover, Prefix: prefix}).Validate()
	})
	flags.BoolVar(&c.undo, "undo", false, "With -handover, reverse an earlier handover, so that Consul is again the source of the keys with that prefix. The keys must have the same values in Consul and in Muster.")
	flags.BoolVar(&c.finish, "finish", false, "Copy the remaining differences and end the migration, so that Muster accepts writes to all data. This cannot be undone.")
	flags.BoolVar(&c.force, "force", false, "With -finish, end the migration without contacting Consul, and without deleting anything that was copied to Muster.")
}

func (c *command) checkFlags() error {
	var modes []string
	for _, m := range []struct {
		flag string
		set  bool
	}{{"-dry-run", c.dryRun}, {"-verify", c.verify}, {"-follow", c.follow}, {"-handover", c.handover != ""}, {"-finish", c.finish}} {
		if m.set {
			modes = append(modes, m.flag)
		}
	}
	switch {
	case len(modes) > 1:
		return fmt.Errorf("%s cannot be combined", strings.Join(modes, " and "))
	case c.undo && c.handover == "":
		return errors.New("-undo requires -handover=PREFIX")
	case c.force && !c.finish:
		return errors.New("-force requires -finish")
	case c.from.Address == "" && !c.force:
		return errors.New("-from is required: specify the address of Consul's HTTP API")
	}
	return nil
}

func (c *command) Run(streams cli.Streams, _ []string) (err error) {
	if err := c.checkFlags(); err != nil {
		return err
	}
	ctx := context.Background()
	m := &migrator{options: c.options, streams: streams}
	m.muster, err = connect(&c.to, false)
	if err != nil {
		return err
	}
	defer m.muster.pool.Close()
	if c.force {
		return m.forceFinish(ctx)
	}
	m.consul, err = connect(&c.from, true)
	if err != nil {
		return fmt.Errorf("cannot use the -from flags: %v", err)
	}
	defer m.consul.pool.Close()
	switch {
	case c.follow:
		ctx, stop := streams.UntilInterrupted()
		defer stop()
		m.streams = streams.ForLog()
		return m.runFollow(ctx, passInterval)
	case c.verify:
		return m.runVerify(ctx)
	case c.undo:
		return m.runUndo(ctx)
	}
	return m.runOnce(ctx)
}
