package dnsserver

import "strings"

// portSuffix is the last of the two labels that select a named port, as in web.service.grpc.port.
const portSuffix = ".port"

// canExist reports whether n, which was parsed as an ordinary name without a named port, has a form
// that can have records. If so, that reading takes precedence, and the name selects no port. For
// example, web.service.node.port is a node in the datacenter "port". To select a port named "node",
// a client must add the datacenter to the name.
func (n name) canExist() bool {
	if n.kind == addressName {
		return parseAddressLabel(n.labels).IsValid()
	}
	_, valid := n.datacenter()
	return valid && n.kind != unknownName
}

// parsePortName is like [parseName], but for a name that selects a named port of a service or
// prepared query, such as web.service.grpc.port. A datacenter may follow the label "port". It
// returns false for any other name.
func parsePortName(local string, services bool) (name, bool) {
	for end := len(local); end > 0; end = lastLabel(local[:end]) - 1 {
		before, found := strings.CutSuffix(local[:end], portSuffix)
		if !found || escaped(local, len(before)) {
			continue
		}
		port := lastLabel(before)
		if port < 2 || port == len(before) {
			continue
		}
		n := parseName(before[:port-1], services)
		if n.locality == "" && (n.kind == serviceName || n.kind == weightedName || n.kind == queryName) {
			n.port, n.locality = unescape(before[port:]), strings.TrimPrefix(local[end:], ".")
			return n, true
		}
	}
	return name{}, false
}
