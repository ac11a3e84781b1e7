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
		Summary:   "Tell all agents of the datacenter an event",
		Arguments: "[PAYLOAD]",
		MaxArgs:   1,
		Details: `Agents that an event is meant for keep it for a while; muster watch -type=event and
watches in configuration files act on it. Name, payload and expressions have 512
bytes together. An agent that is away misses the event.`,
		Examples: []cli.Example{
			{Description: "To all agents", Line: "muster event -name=deploy 42"},
			{Description: "To those with an instance of a service that has a tag", Line: "muster event -name=restart -service='^web$' -tag=v1"},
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
	flags.StringVar(&r.event.Name, "name", "", "The `name` of the event. It is needed.")
	flags.StringVar(&r.event.NodeFilter, "node", "", "Only for nodes whose name matches this regular `expression`.")
	flags.StringVar(&r.event.ServiceFilter, "service", "", "Only for agents with a service whose name matches this regular `expression`.")
	flags.StringVar(&r.event.TagFilter, "tag", "", "Only for agents where a tag of such a service matches this regular `expression`.")
	r.format.Define(flags)
}

func (r *eventRunner) Run(streams cli.Streams, args []string) error {
	switch {
	case r.event.Name == "":
		return errors.New("the event has no name: add -name")
	case r.event.TagFilter != "" && r.event.ServiceFilter == "":
		return errors.New("-tag needs -service: it is about the tags of a service")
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
		return fmt.Errorf("cannot tell the agents the event %q: %w", r.event.Name, err)
	}
	if r.format == cli.FormatJSON {
		return cli.PrintJSON(streams.Out, map[string]string{"ID": id})
	}
	fmt.Fprintf(streams.Out, "Event ID: %s\n", id)
	return nil
}
