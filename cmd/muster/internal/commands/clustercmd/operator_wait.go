package clustercmd

import (
	"flag"
	"fmt"
	"time"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/cmd/muster/internal/quorum"
)

func waitCommand() *cli.Command {
	return &cli.Command{
		Name:      "wait",
		Summary:   "Wait until it is safe to stop a server",
		Arguments: "[NODE]",
		MaxArgs:   1,
		Details: `Exits with 0 once all servers other than NODE have been healthy voters for four seconds,
and can form a quorum without NODE. If you omit NODE, the command waits until it is safe
to stop any one of the servers. The command prints what it is waiting for, and retries
while the agent restarts.

The token needs operator:read. It also needs node:read for the command to notice servers
that cannot reach each other.`,
		Examples: []cli.Example{{Description: "Restart a server safely", Line: "muster operator autopilot wait server-2 && ssh -t server-2 sudo systemctl restart muster"}},
		New:      func() cli.Runner { return &waitRunner{} },
	}
}

type waitRunner struct {
	connection cli.Connection
	timeout    time.Duration
}

func (r *waitRunner) Define(flags *flag.FlagSet) {
	r.connection.DefineServer(flags)
	flags.DurationVar(&r.timeout, "timeout", quorum.DefaultTimeout, "How long to wait. With 0, fail immediately if it is not safe to stop the server.")
}

func (r *waitRunner) Run(streams cli.Streams, args []string) error {
	if r.timeout < 0 {
		return fmt.Errorf("-timeout must not be negative, got %s", r.timeout)
	}
	client, err := r.connection.Client()
	if err != nil {
		return err
	}
	name, shown := "", "one server"
	if len(args) > 0 && args[0] != "" {
		name, shown = args[0], args[0]
	}
	if err := quorum.AwaitStop(streams.Err, client, name, r.timeout); err != nil {
		return fmt.Errorf("it is not safe to stop %s: %w", shown, err)
	}
	fmt.Fprintf(streams.Out, "It is safe to stop %s.\n", shown)
	return nil
}
