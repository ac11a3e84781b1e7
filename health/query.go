package health

// ServiceQuery selects the instances of a service that have all Tags, on nodes that
// have all pairs of NodeMeta. It ignores the letter case of the name and tags. The
// result is an [][Entry], ordered by node and ID. It includes unhealthy instances.
type ServiceQuery struct {
	Service  string            `codec:"Service"`
	Tags     []string          `codec:"Tags"`
	NodeMeta map[string]string `codec:"NodeMeta"`
}

// NodeChecks selects all checks of a node and of the instances on it. The result is
// an []*[Check], ordered by ID.
type NodeChecks struct {
	Node string `codec:"Node"`
	// Drains adds the checks of [TypeDrain] to the result. Anti-entropy sync and alias checks must
	// leave it unset, because they would mistake those checks for real ones.
	Drains bool `codec:"Drains,omitempty"`
	// ServiceID, if it is set, selects only the checks of that instance and the node-level checks.
	ServiceID string `codec:"ServiceID,omitempty"`
}

// ServiceChecks selects the checks of all instances of a service, on nodes that have
// all pairs of NodeMeta. It does not include the checks of the nodes. The result is
// an []*[Check], ordered by node and ID.
type ServiceChecks struct {
	Service  string            `codec:"Service"`
	NodeMeta map[string]string `codec:"NodeMeta"`
}

// StateChecks selects all checks with a status, ignoring letter case. The state
// "any" selects all checks. The result is an []*[Check], ordered by node and ID.
type StateChecks struct {
	State    string            `codec:"State"`
	NodeMeta map[string]string `codec:"NodeMeta"`
}
