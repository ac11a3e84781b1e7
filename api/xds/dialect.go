package xds

import "net/netip"

// dialect selects the variant of an assignment that a particular kind of client needs.
type dialect int

const (
	plain dialect = iota
	// envoy is the dialect with only one locality per priority and zone. Envoy honors the weights
	// of endpoints, so it needs no separate localities for them, and it replaces a host whose
	// locality changes.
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
