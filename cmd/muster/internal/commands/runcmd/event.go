package runcmd

import (
	"errors"
	"flag"
	"fmt"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

func eventCommand() *cli.Command {
	return &cli.Command{
		Name:      "event",
		Summary:   "Send a user event to the agents in the datacenter",
		Arguments: "[PAYLOAD]",
		MaxArgs:   1,
		Details: `Matching agents keep recent events and pass them to watches of type event. The name,
payload and filters are limited to 512 bytes in total. Agents that are offline miss the
event.`,
		Examples: []cli.Example{
			{Description: "Send an event to all agents", Line: "muster event -name=deploy 42"},
			{Description: "Target agents that run a service with a tag", Line: "muster event -name=restart -service='^web$' -tag=v1"},
		},
		New: func() cli.Runner { return &eventRunner{} },
	}
}

type eventRunner struct {
	connection cli.Connection
	event      api.UserEvent
	format     cli.Format
}

func (r *eventRunner) Define(flags *flag.FlagSet) {
	r.connection.Define(flags)
	flags.StringVar(&r.event.Name, "name", "", "The `name` of the event. Required.")
	defineFilters(flags, &r.event)
	r.format.Define(flags)
}

// defineFilters declares the flags that select the nodes that an event targets.
func defineFilters(flags *flag.FlagSet, event *api.UserEvent) {
	flags.StringVar(&event.NodeFilter, "node", "", "Target only nodes whose name matches this `regexp`.")
	flags.StringVar(&event.ServiceFilter, "service", "", "Target only nodes with a service whose name matches this `regexp`.")
	flags.StringVar(&event.TagFilter, "tag", "", "Target only nodes where the service selected by -service has a tag matching this `regexp`. Requires -service.")
}

func (r *eventRunner) Run(streams cli.Streams, args []string) error {
	switch {
	case r.event.Name == "":
		return errors.New("-name is required")
	case r.event.TagFilter != "" && r.event.ServiceFilter == "":
		return errors.New("-tag requires -service")
	}
	if len(args) > 0 {
		r.event.Payload = []byte(args[0])
	}
	client, err := r.connection.Client()
	if err != nil {
		return err
	}
	id, _, err := client.Event().Fire(&r.event, nil)
	if err != nil {
		return fmt.Errorf("cannot send the event %q: %w", r.event.Name, err)
	}
	if r.format == cli.FormatJSON {
		return cli.PrintJSON(streams.Out, map[string]string{"ID": id})
	}
	fmt.Fprintf(streams.Out, "Event ID: %s\n", id)
	return nil
}
