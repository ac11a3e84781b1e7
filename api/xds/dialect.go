package xds

import "net/netip"

// dialect selects the variant of an assignment that a particular kind of client needs. The
// user_agent_name in the client's first request selects the dialect.
type dialect int

const (
	plain dialect = iota
	// envoy is the dialect with only one locality per priority and zone, and no sub_zone. Envoy
	// honors the weights of endpoints, so it needs no separate localities for them. If endpoints
	// were grouped by weight, a change of weights could move an endpoint to another locality. Envoy
	// would then replace that host, reconnect to it, and treat it as not yet health-checked.
	envoy
	// java is the dialect whose assignments always have at least one endpoint. grpc-java accepts an
	// empty assignment, but then keeps calling the previous endpoints.
	java
)

// dialectOf returns the dialect for the user agent of a node.
func dialectOf(userAgent string) dialect {
	switch userAgent {
	case "envoy":
		return envoy
	case "gRPC Java":
		return java
	}
	return plain
}

// placeholderEndpoint returns a placeholder endpoint on port 0, where nothing can listen. It stands in for an
// empty list of endpoints in the java dialect.
func placeholderEndpoint() endpoint {
	return endpoint{address: netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, 1}), 0), weight: 1}
}
