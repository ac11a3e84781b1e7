package clustercmd

import (
	"flag"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

func maintCommand() *cli.Command {
	return &cli.Command{
		Name:    "maint",
		Summary: "Manage maintenance mode for the node or a service",
		Details: `A node or service in maintenance mode is critical, so DNS and queries for healthy
instances exclude it. Without flags, shows the current maintenance status.`,
		Examples: []cli.Example{
			{Description: "Show the maintenance status", Line: "muster maint"},
			{Description: "Enable maintenance for the node, with a reason", Line: "muster maint -enable -reason='new disk'"},
			{Description: "Enable maintenance for one service", Line: "muster maint -enable -service=web-1"},
			{Description: "Disable it again", Line: "muster maint -disable -service=web-1"},
		},
		New: func() cli.Runner { return &maintRunner{} },
	}
}

type maintRunner struct {
	connection cli.Connection
	enable     bool
	disable    bool
	reason     string
	service    string
	format     cli.Format
}

func (r *maintRunner) Define(flags *flag.FlagSet) {
	r.connection.Define(flags)
	flags.BoolVar(&r.enable, "enable", false, "Enable maintenance mode.")
	flags.BoolVar(&r.disable, "disable", false, "Disable maintenance mode.")
	flags.StringVar(&r.reason, "reason", "", "The reason for the maintenance. Requires -enable.")
	flags.StringVar(&r.service, "service", "", "The ID of a local service `instance`. Default: the whole node.")
	r.format.Define(flags)
}

func (r *maintRunner) Run(streams cli.Streams, _ []string) error {
	switch {
	case r.enable && r.disable:
		return fmt.Errorf("only one of -enable and -disable can be given")
	case r.reason != "" && !r.enable:
		return fmt.Errorf("-reason requires -enable")
	case r.service != "" && !r.enable && !r.disable:
		return fmt.Errorf("-service requires -enable or -disable")
	}
	client, err := r.connection.Client()
	if err != nil {
		return err
	}
	if !r.enable && !r.disable {
		return r.list(streams, client.Agent())
	}
	return r.change(streams.Out, client)
}

func (r *maintRunner) change(w io.Writer, client *api.Client) error {
	agent, state := client.Agent(), "disabled"
	changeNode, changeService := agent.DisableNodeMaintenance, agent.DisableServiceMaintenance
	if r.enable {
		state = "enabled"
		changeNode = func() error { return agent.EnableNodeMaintenance(r.reason) }
		changeService = func(id string) error { return agent.EnableServiceMaintenance(id, r.reason) }
	}
	if r.service == "" {
		if err := changeNode(); err != nil {
			return fmt.Errorf("cannot change maintenance mode for the node: %w", err)
		}
		fmt.Fprintf(w, "Node maintenance is now %s\n", state)
		return nil
	}
	if err := changeService(r.service); err != nil {
		return fmt.Errorf("cannot change maintenance mode for the service %q: %w", r.service, cli.WithInstanceAdvice(err, client, r.service))
	}
	fmt.Fprintf(w, "Service maintenance is now %s for %q\n", state, r.service)
	return nil
}

// list prints the maintenance status of the node, then of its services.
func (r *maintRunner) list(streams cli.Streams, agent *api.Agent) error {
	w := streams.Out
	checks, err := agent.Checks()
	if err != nil {
		return fmt.Errorf("cannot read the maintenance status: %w", err)
	}
	r.connection.HintFiltered(streams.Err, len(checks), "service:read or node:read")
	if r.format == cli.FormatJSON {
		maps.DeleteFunc(checks, func(id string, _ *api.AgentCheck) bool {
			return id != api.NodeMaint && !strings.HasPrefix(id, api.ServiceMaintPrefix)
		})
		return cli.PrintJSON(w, checks)
	}
	if check := checks[api.NodeMaint]; check != nil {
		fmt.Fprintf(w, "Node:\n  Name:   %s\n  Reason: %s\n\n", check.Node, check.Notes)
	}
	for _, id := range slices.Sorted(maps.Keys(checks)) {
		service, ok := strings.CutPrefix(id, api.ServiceMaintPrefix)
		if !ok {
			continue
		}
		fmt.Fprintf(w, "Service:\n  ID:     %s\n  Reason: %s\n\n", service, checks[id].Notes)
	}
	return nil
}
