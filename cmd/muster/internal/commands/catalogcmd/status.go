package catalogcmd

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/api/client"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/health/verdict"
)

// exitFailing is the exit code of "status" if something has failed.
const exitFailing = 2

func statusCommand() *cli.Command {
	return &cli.Command{
		Name:    "status",
		Summary: "Show the datacenter's current problems, their causes and the latest changes",
		Details: `Shows the number of agents, and the reasons why instances are unavailable, worst first.
The output also lists the errors and warnings that "muster doctor" finds, the services
that have lost their last instance, and the latest changes.

"Nothing needs attention" means that all of the following are true:

  - The servers have a leader, and no voter is missing.
  - Every agent is alive and has passed the tests that it runs for "muster doctor".
  - Every registered instance passes its health checks.

Muster does not know which services should be registered, so a service or tag without
instances normally causes at most a warning. It is an error only if the service's last
instance was removed after a failure and clients still look the service up. If a service
or tag is meant to have no instances, give it weight 0 with "muster traffic set". That
stops both the warning and the error.

To save work, the command reuses a server's recent results of the "muster doctor" tests,
and prints the age of those results. Getting them requires operator:read, and takes at
most three seconds. The command works without a leader, and shows only the nodes and
services that the token may read.

Exits with 2 in any of these cases:

  - There is no leader, or the leader cannot commit writes.
  - An agent or an instance has failed.
  - A registered service has no available instance.
  - The servers have lost data.
  - The "muster doctor" tests find another error.

Exits with 1 if the request fails, or if the token may not read any service. Otherwise
the exit code is 0, even if there are warnings, drains, instances in maintenance mode,
instances that await their first check result, or tests that could not be run.`,
		Examples: []cli.Example{
			{Description: "Show what needs attention", Line: "muster status"},
			{Description: "List all services too", Line: "muster status -all"},
			{Description: "Print another datacenter's status as JSON", Line: "muster status -datacenter=dc2 -format=json"},
		},
		New: func() cli.Runner { return &statusRunner{now: time.Now} },
	}
}

type statusRunner struct {
	connection cli.Connection
	all        bool
	format     cli.Format
	now        func() time.Time
}

func (r *statusRunner) Define(flags *flag.FlagSet) {
	r.connection.UseNodeToken()
	r.connection.DefineServer(flags)
	flags.BoolVar(&r.all, "all", false, "List healthy services too, and more causes and changes.")
	r.format.Define(flags)
}

func (r *statusRunner) Run(streams cli.Streams, _ []string) error {
	agent, err := r.connection.Muster()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	examined := examine(ctx, agent)
	o, err := agent.Overview(ctx, r.all)
	var status api.StatusError
	switch {
	case errors.As(err, &status) && status.Code == http.StatusNotFound:
		return errors.New(`"muster status" requires an agent that runs Muster`)
	case status.Code >= http.StatusInternalServerError && examined().connectionFault() != nil:
		// An agent that reaches no server reports that there is no leader, even if the cluster is
		// healthy. The usual advice for that error would suggest a recovery.
		fault := examined().connectionFault()
		return cli.WithAdvice(fmt.Errorf("cannot read the status: %s", fault.Summary), fault.Fix+"\nRun \"muster doctor\" for the cause.\n")
	case err != nil:
		return fmt.Errorf("cannot read the status: %w; run \"muster doctor\" for the cause", err)
	}
	if allServicesHidden(o) {
		r.connection.HintTokenless(streams.Err, instancePermissions)
	} else if o.Restricted {
		cli.HintHidden(streams.Err, instancePermissions)
	}
	report := statusReport{Overview: o, out: streams.Out, all: r.all, now: r.now()}
	if r.format != cli.FormatJSON {
		report.printCatalog() // print this part now, because the examination may be slow
	}
	v, err := examined().judge(o)
	switch {
	case err != nil:
		return err
	case r.format == cli.FormatJSON:
		judged, _ := json.Marshal(v) // strings and numbers always encode
		err = cli.PrintJSON(streams.Out, json.RawMessage(fmt.Appendf(nil, `%s,"Verdict":%s}`, bytes.TrimSuffix(examined().addTo(o.Raw), []byte("}")), judged)))
	case !allServicesHidden(o):
		report.printVerdict(v, examined())
		report.services()
		report.changes()
	}
	switch {
	case err != nil:
		return err
	case allServicesHidden(o) && r.connection.Tokenless():
		return errors.New("ACLs hide all services, so their status is unknown")
	case allServicesHidden(o):
		return errors.New("ACLs hide all services, so their status is unknown. Pass a token that has " + instancePermissions +
			" with -token-file or MUSTER_HTTP_TOKEN_FILE")
	case v.Level == verdict.Error:
		return cli.ExitStatus(exitFailing)
	}
	return nil
}

func allServicesHidden(o *client.Overview) bool { return o.Restricted && o.Totals.Services == 0 }

func failedAgents(o *client.Overview) int {
	return o.Servers.Total - o.Servers.Alive + o.Clients.Total - o.Clients.Alive
}
