package cli

import "fmt"

// syncEndpoint is the endpoint of an agent that syncs its own registrations, which needs no mention.
const syncEndpoint = "anti-entropy"

// labelsEndpoint is that of an agent that registers a container from its labels.
const labelsEndpoint = "docker_services"

// Origin identifies the client, agent and endpoint of a write.
type Origin struct {
	Node, Address, Endpoint string
	Accessor                string `json:",omitempty"`
}

// String describes the origin for display.
func (o Origin) String() string {
	text := "by agent " + o.Node
	switch {
	case o.Address != "":
		text = fmt.Sprintf("by %s via agent %s (%s)", o.Address, o.Node, o.Endpoint)
	case o.Endpoint == labelsEndpoint:
		text += ", following its container"
	case o.Endpoint != syncEndpoint:
		text += " (" + o.Endpoint + ")"
	}
	if o.Accessor != "" {
		text += " with token " + o.Accessor
	}
	return Printable(text)
}
