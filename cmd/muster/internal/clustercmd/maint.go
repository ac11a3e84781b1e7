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
		Summary: "Take the agent's node or one of its services out of service, or list what is",
		Details: `What is in maintenance counts as critical: it is no longer found by DNS, nor by
queries for what is healthy, until maintenance is disabled.`,
		Examples: []cli.Example{
			{Description: "What is out of service", Line: "muster maint"},
			{Description: "The node, with a reason", Line: "muster maint -enable -reason='new disk'"},
			{Description: "One service", Line: "muster maint -enable -service=web-1"},
			{Description: "Back to service", Line: "muster maint -disable -service=web-1"},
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
	flags.BoolVar(&r.enable, "enable", false, "Take out of service.")
	flags.BoolVar(&r.disable, "disable", false, "Take back to service.")
	flags.StringVar(&r.reason, "reason", "", "A `text` that tells others why, for -enable.")
	flags.StringVar(&r.service, "service", "", "An `instance` of this agent, by its ID, instead of the node.")
	r.format.Define(flags)
}

func (r *maintRunner) Run(streams cli.Streams, _ []string) error {
	switch {
	case r.enable && r.disable:
		return fmt.Errorf("only one of -enable and -disable can be given")
	case r.reason != "" && !r.enable:
		return fmt.Errorf("-reason needs -enable")
	case r.service != "" && !r.enable && !r.disable:
		return fmt.Errorf("-service needs -enable or -disable")
	}
	client, err := r.connection.Client()
	if err != nil {
		return err
	}
	if !r.enable && !r.disable {
		return r.list(streams.Out, client.Agent())
	}
	err = r.change(streams.Out, client.Agent())
	if err != nil && strings.Contains(err.Error(), "Unknown service ID \"") {
		if place := whereInstance(client, r.service); place != "" {
			return fmt.Errorf("%w\n%s", err, place)
		}
	}
	return err
}

// whereInstance says on which other node an instance is registered, or which instances a
// service has whose name was given for an ID. It is empty if the catalog tells neither.
func whereInstance(client *api.Client, id string) string {
	names, _, err := client.Catalog().Services(nil)
	if err != nil {
		return ""
	}
	text := ""
	for _, name := range slices.Sorted(maps.Keys(names)) {
		if !strings.Contains(id, name) {
			continue // most IDs have the name of their service in them; to look through all could be long
		}
		instances, _, err := client.Catalog().Service(name, "", nil)
		if err != nil {
			continue
		}
		for _, i := range instances {
			if i.ServiceID == id {
				return fmt.Sprintf("%q is registered on the node %q: run this command there", id, i.Node)
			}
		}
		if name == id && len(instances) > 0 {
			first := instances[0]
			text = fmt.Sprintf("%q is the name of a service. One of its instances is %q, on the node %q", id, first.ServiceID, first.Node)
		}
	}
	return text
}

func (r *maintRunner) change(w io.Writer, agent *api.Agent) error {
	state := "disabled"
	if r.enable {
		state = "enabled"
	}
	if r.service == "" {
		change := agent.DisableNodeMaintenance
		if r.enable {
			change = func() error { return agent.EnableNodeMaintenance(r.reason) }
		}
		if err := change(); err != nil {
			return fmt.Errorf("cannot change the maintenance of the node: %w", err)
		}
		fmt.Fprintf(w, "Node maintenance is now %s\n", state)
		return nil
	}
	change := agent.DisableServiceMaintenance
	if r.enable {
		change = func(id string) error { return agent.EnableServiceMaintenance(id, r.reason) }
	}
	if err := change(r.service); err != nil {
		return fmt.Errorf("cannot change the maintenance of the service %q: %w", r.service, err)
	}
	fmt.Fprintf(w, "Service maintenance is now %s for %q\n", state, r.service)
	return nil
}

// list prints what is in maintenance on the agent, the node first.
func (r *maintRunner) list(w io.Writer, agent *api.Agent) error {
	checks, err := agent.Checks()
	if err != nil {
		return fmt.Errorf("cannot list what is in maintenance: %w", err)
	}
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
