package catalogcmd

import (
	"context"
	"flag"
	"fmt"
	"time"

	"github.com/muster-sd/muster/api/client"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

// exitUnconfirmed is the exit status if the condition that -wait waits for was not confirmed in
// time.
const exitUnconfirmed = 2

func consumersCommand() *cli.Command {
	return &cli.Command{
		Name:      "consumers",
		Summary:   "List the clients of a service, or wait until they have its current instances",
		Arguments: "SERVICE",
		MinArgs:   1,
		MaxArgs:   1,
		Details: `Lists the DNS, HTTP and xDS clients that have looked up the service at any agent of the
datacenter. Long lists are summarized. Each client has one of these states:

  - current: the client has received the service's current list of instances.
  - behind: the client is not known to have received that list.
  - idle: the client is behind, and has sent no request for longer than -idle plus
    the DNS TTL.
  - ignores-health: the client's requests also return unavailable instances.
  - denied: the client's token is no longer valid, so the client keeps its last list.
  - disconnected: an xDS client has lost its stream, and keeps its last list.

With -wait, the command exits with 0 once no client is behind and no client's state is
unknown. It exits with 2 if that does not happen in time. Some kinds of clients, such as
those that ignore health, may keep using an unavailable instance even after a successful
wait. The command names those kinds in its result.

The token needs service:write.`,
		Examples: []cli.Example{
			{Description: "List the clients", Line: "muster consumers web"},
			{Description: "Wait until an instance can be stopped", Line: "muster consumers -wait=1m -id=web-1 web"},
		},
		New: func() cli.Runner { return &consumersRunner{} },
	}
}

// waitFlags holds the flags that control a wait until the consumers of a service (the clients that
// look it up) have its current instances.
type waitFlags struct{ wait, idle, grace time.Duration }

func (w *waitFlags) define(flags *flag.FlagSet) {
	flags.DurationVar(&w.wait, "wait", 0, "Wait up to this `duration` until every active client has the current instances.")
	flags.DurationVar(&w.idle, "idle", 35*time.Second, "The longest `duration` for which your clients use an instance list without requesting it again. The wait ignores a client that has sent no request for this long, plus the DNS TTL.")
	flags.DurationVar(&w.grace, "grace", 3*time.Second, "With -wait, the extra `duration` to wait after all clients have received the new instance list, so that they have time to apply it.")
}

// validate rejects flag values to which [client.ConsumerOptions] would give a different meaning.
// For example, an Idle of zero would select the default.
func (w *waitFlags) validate() error {
	switch {
	case w.wait < 0:
		return fmt.Errorf("-wait must not be negative, got %v", w.wait)
	case w.idle <= 0:
		return fmt.Errorf("-idle must be positive, got %v", w.idle)
	case w.grace < 0:
		return fmt.Errorf("-grace must not be negative, got %v", w.grace)
	}
	return nil
}

// options converts the flags into the options of a request. node and id select the instances that
// must be unavailable before the wait can succeed, and may be empty.
func (w *waitFlags) options(node, id string) client.ConsumerOptions {
	o := client.ConsumerOptions{Node: node, ID: id, Wait: w.wait, Idle: w.idle, Grace: w.grace}
	if w.grace == 0 {
		o.Grace = -1
	}
	return o
}

type consumersRunner struct {
	connection cli.Connection
	waitFlags
	node, id string
	all      bool
	format   cli.Format
}

func (r *consumersRunner) Define(flags *flag.FlagSet) {
	r.connection.DefineServer(flags)
	r.waitFlags.define(flags)
	flags.Func("id", "First wait until the instance with this `ID` is unavailable.", nonEmpty(&r.id))
	flags.Func("node", "First wait until the instances on this `node` are unavailable.", nonEmpty(&r.node))
	flags.BoolVar(&r.all, "all", false, "List each client and agent instead of summaries.")
	r.format.Define(flags)
}

func (r *consumersRunner) Run(streams cli.Streams, args []string) error {
	if err := r.validate(); err != nil {
		return err
	}
	agent, err := r.connection.Muster()
	if err != nil {
		return err
	}
	began := time.Now()
	end := streams.Progress(func() string {
		return fmt.Sprintf("Waiting for the clients of %s (%v)", cli.Printable(args[0]), time.Since(began).Round(time.Second))
	})
	result, err := agent.Consumers(context.Background(), args[0], r.options(r.node, r.id))
	if end(); err != nil {
		return explainFailure(fmt.Sprintf("list the consumers of %q", args[0]), err)
	}
	if r.format == cli.FormatJSON {
		err = cli.PrintJSON(streams.Out, result)
	} else {
		r.print(streams, result, time.Since(began))
	}
	if result.Redacted {
		fmt.Fprintln(streams.Err, "ACLs hide some results: the token needs service:write to list the consumers.")
	}
	warnOfPassingFalse(streams.Err, result)
	warnOfConsumers(streams.Err, result)
	if err == nil && r.wait > 0 && !result.Confirmed {
		return cli.ExitStatus(exitUnconfirmed)
	}
	return err
}

func (r *consumersRunner) print(streams cli.Streams, result *client.Consumers, took time.Duration) {
	if len(result.Consumers)+result.Omitted == 0 && !result.Redacted {
		fmt.Fprintln(streams.Out, "No consumer is recorded.")
		if !result.Confirmed && result.Selected == 0 {
			printSuggestion(streams.Err, similarService(&r.connection, result.Service))
		}
	}
	(&consumerPrinter{out: streams.Out, current: true, all: r.all}).print(result)
	if result.Selected == 0 && r.node+r.id != "" {
		fmt.Fprintln(streams.Out, "No registered instance matches -node and -id.")
	}
	if r.wait == 0 {
		fmt.Fprintf(streams.Out, "The records are complete for the last %v at each agent that responded.\n", result.Reach.Truncate(time.Second))
	} else {
		fmt.Fprintln(streams.Out, waitResult(result, "", took))
	}
}
