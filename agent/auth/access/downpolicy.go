package access

// This file interprets acl.down_policy, which applies while a client agent cannot reach a
// server, or a secondary datacenter cannot reach the primary.

// DownPolicy is the behavior while tokens cannot be resolved.
type DownPolicy struct {
	// ExtendsCache keeps cached permissions valid beyond their TTL.
	ExtendsCache bool
	// Async uses expired cached permissions at once, without waiting for their refresh.
	Async bool
	// Allows grants everything to a token without valid cached permissions.
	Allows bool
}

// DownPolicyOf returns the policy for a value of acl.down_policy. Any unknown value means "extend-cache".
func DownPolicyOf(name string) DownPolicy {
	switch name {
	case "allow":
		return DownPolicy{Allows: true}
	case "deny":
		return DownPolicy{}
	case "async-cache":
		return DownPolicy{ExtendsCache: true, Async: true}
	}
	return DownPolicy{ExtendsCache: true}
}
