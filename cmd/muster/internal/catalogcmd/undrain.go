package catalogcmd

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"strings"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/api/client"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/health"
)

// readinessInterval bounds each blocking query of a wait, because a node without checks wakes none when it registers.
const readinessInterval = time.Second

func undrainCommand() *cli.Command {
	return &cli.Command{
		Name:      "undrain",
		Summary:   "End the drain of a host or an instance",
		Arguments: "[SERVICE]",
		MaxArgs:   1,
		Details: `Takes the selectors of "muster drain". The node or instance need not be registered. Ending
the drain of a node does not end those of single instances on it.

With -wait, first waits until the node or instance is registered and has no critical check.
If that does not happen in time, the drain stays and the exit status is 2. The wait also
requires node:read and service:read.`,
		Examples: []cli.Example{
			{Description: "Return a host to service", Line: "muster undrain -node=app-1"},
			{Description: "Return one instance once it is healthy", Line: "muster undrain -wait=1m -id=web-1 web"},
		},
		New: func() cli.Runner { return &undrainRunner{} },
	}
}

type undrainRunner struct {
	drainSelector
	wait time.Duration
}

func (r *undrainRunner) Define(flags *flag.FlagSet) {
	r.drainSelector.Define(flags)
	flags.DurationVar(&r.wait, "wait", 0, "First wait up to this `duration` until the node or instance is healthy.")
}

func (r *undrainRunner) Run(streams cli.Streams, args []string) error {
	if r.wait < 0 {
		return fmt.Errorf("-wait must not be negative, got %v", r.wait)
	}
	if err := r.selectTarget(args); err != nil {
		return err
	}
	if r.wait > 0 {
		if err := r.awaitHealth(streams); err != nil {
			return err
		}
	}
	effect, err := r.agent.Undrain(context.Background(), r.target)
	switch {
	case err != nil:
		return explainFailure("end the drain of "+targetText(r.target), err)
	case r.format == cli.FormatJSON:
		err = cli.PrintJSON(streams.Out, effect)
	case effect.Changed:
		printDrainEffect(streams.Out, "Ended the drain of", effect)
	default:
		fmt.Fprintf(streams.Out, "There is no drain of %s.\n", targetText(effect.DrainTarget))
	}
	for _, s := range effect.Services {
		if s.Drained > 0 {
			fmt.Fprintf(streams.Err, "Warning: another drain or the traffic policy still excludes %d of the instances of %s; \"muster why\" shows the cause.\n",
				s.Drained, cli.Printable(s.Name))
		}
	}
	return err
}

func (r *undrainRunner) awaitHealth(streams cli.Streams) error {
	began := time.Now()
	end := streams.Progress(func() string {
		return fmt.Sprintf("Waiting for health checks (%v)", time.Since(began).Round(time.Second))
	})
	defer end()
	for o := r.connection.QueryOptions(); ; {
		checks, registered, meta, err := r.readHealth(o)
		if err != nil {
			return fmt.Errorf("cannot read the health of %s: %w", targetText(r.target), err)
		}
		obstacle := obstacleOf(checks, registered)
		if obstacle == "" {
			return nil
		}
		left := r.wait - time.Since(began)
		if left <= 0 {
			end()
			fmt.Fprintf(streams.Err, "Nothing was changed for %s, because %s.\n", targetText(r.target), obstacle)
			r.connection.HintFiltered(streams.Err, len(checks), "node:read and service:read")
			return cli.ExitStatus(exitUnconfirmed)
		}
		o.WaitIndex, o.WaitTime = meta.LastIndex, min(left, readinessInterval)
	}
}

// readHealth returns the checks that count for the target.
func (r *undrainRunner) readHealth(o *api.QueryOptions) (checks api.HealthChecks, registered bool, meta *api.QueryMeta, err error) {
	consul, t := r.agent.Consul(), r.target
	if t.ServiceID != "" {
		entries, meta, err := consul.Health().Service(t.Service, "", false, o)
		for _, e := range entries {
			if e.Service.ID == t.ServiceID && (t.Node == "" || catalog.SameName(t.Node, e.Node.Node)) {
				checks, registered = append(checks, e.Checks...), true
			}
		}
		return checks, registered, meta, err
	}
	checks, meta, err = consul.Health().Node(t.Node, o)
	switch {
	case err == nil && meta.ResultsFilteredByACLs:
		return nil, false, nil, errors.New("ACLs hide some checks; the token needs node:read, and service:read for each service of the node")
	case err != nil || len(checks) > 0:
		return checks, true, meta, err
	}
	// Read the node last: its checks also disappear when it leaves.
	node, _, err := consul.Catalog().NodeServiceList(t.Node, r.connection.QueryOptions())
	return nil, node != nil && node.Node != nil, meta, err
}

// obstacleOf says why a target is not ready for traffic, or returns "".
func obstacleOf(checks api.HealthChecks, registered bool) string {
	if !registered {
		return "it is not in the catalog, or the token may not read it"
	}
	for _, c := range checks {
		if c.Status == api.HealthCritical && c.Type != health.TypeDrain {
			return fmt.Sprintf("check %q is critical", c.CheckID)
		}
	}
	return ""
}

// undrainLine returns the shell command that ends a drain.
func undrainLine(t client.DrainTarget) string {
	line := "muster undrain -node=" + cli.QuoteForShell(t.Node)
	if t.ServiceID == "" {
		return line
	}
	line += " -id=" + cli.QuoteForShell(t.ServiceID)
	if strings.HasPrefix(t.Service, "-") {
		line += " --"
	}
	return line + " " + cli.QuoteForShell(t.Service)
}
