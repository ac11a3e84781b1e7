package cli

import "fmt"

// syncEndpoint is the value of [Origin.Endpoint] for writes by an agent's anti-entropy sync. That
// is the usual way in which an agent writes, so [Origin.String] does not mention it.
const syncEndpoint = "anti-entropy"

// labelsEndpoint is the value of [Origin.Endpoint] for writes by an agent that registers Docker
// containers according to their labels.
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
