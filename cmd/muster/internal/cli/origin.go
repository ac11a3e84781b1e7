package cli

import "fmt"

type Origin struct{ Node, Address, Endpoint string }

// origin names who asked for a change.
func (o Origin) String() string {
	if o.Address == "" {
		return Printable(fmt.Sprintf("by the agent of %s (%s)", o.Node, o.Endpoint))
	}
	return Printable(fmt.Sprintf("by %s through the agent of %s (%s)", o.Address, o.Node, o.Endpoint))
}
