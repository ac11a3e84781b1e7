package cli

import "fmt"

// Origin identifies the client, agent and endpoint of a write.
type Origin struct{ Node, Address, Endpoint string }

// String describes the origin for display.
func (o Origin) String() string {
	if o.Address == "" {
		return Printable(fmt.Sprintf("by agent %s (%s)", o.Node, o.Endpoint))
	}
	return Printable(fmt.Sprintf("by %s via agent %s (%s)", o.Address, o.Node, o.Endpoint))
}
