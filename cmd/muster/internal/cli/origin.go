package cli

import "fmt"

// syncEndpoint is the endpoint of an agent that syncs its own registrations, which needs no mention.
const syncEndpoint = "anti-entropy"

// Origin identifies the client, agent and endpoint of a write.
type Origin struct {
	Node, Address, Endpoint string
	Accessor                string `json:",omitempty"`
}

// String describes the origin for display.
func (o Origin) String() string {
	text := fmt.Sprintf("by %s via agent %s (%s)", o.Address, o.Node, o.Endpoint)
	if o.Address == "" && o.Endpoint == syncEndpoint {
		text = "by agent " + o.Node
	} else if o.Address == "" {
		text = fmt.Sprintf("by agent %s (%s)", o.Node, o.Endpoint)
	}
	if o.Accessor != "" {
		text += " with token " + o.Accessor
	}
	return Printable(text)
}
