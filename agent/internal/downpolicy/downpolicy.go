// Package downpolicy interprets acl.down_policy, which applies while a client agent cannot reach a
// server, or a secondary datacenter cannot reach the primary.
package downpolicy

// Policy is the behavior while tokens cannot be resolved.
type Policy struct {
	// ExtendsCache keeps cached permissions valid beyond their TTL.
	ExtendsCache bool
	// Async uses expired cached permissions at once, without waiting for their refresh.
	Async bool
	// Allows grants everything to a token without valid cached permissions.
	Allows bool
}

// Of returns the policy for a value of acl.down_policy. Any unknown value means "extend-cache".
func Of(name string) Policy {
	switch name {
	case "allow":
		return Policy{Allows: true}
	case "deny":
		return Policy{}
	case "async-cache":
		return Policy{ExtendsCache: true, Async: true}
	}
	return Policy{ExtendsCache: true}
}
