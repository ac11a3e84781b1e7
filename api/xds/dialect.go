package xds

import "net/netip"

// dialect is the form of assignment that a kind of client needs.
type dialect int

const (
	plain dialect = iota
	// envoy has one locality per priority and zone. Envoy follows the weights of endpoints, and replaces a host whose
	// locality changes.
	envoy
	// java always has an endpoint. grpc-java accepts an assignment without any, but keeps calling the previous ones.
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

// nowhere is an endpoint on which nothing can listen.
func nowhere() endpoint {
	return endpoint{address: netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, 1}), 0), weight: 1}
}
