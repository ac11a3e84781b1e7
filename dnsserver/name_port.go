package dnsserver

import "strings"

// portSuffix ends the two labels that select a named port, as in web.service.grpc.port.
const portSuffix = ".port"

// canExist reports whether a name that was parsed without regard to ports has a form that can have
// records. Such a name never selects a port. For example, web.service.node.port is a node in the
// datacenter "port", so selecting a port named "node" needs the datacenter in the name.
func (n name) canExist() bool {
	if n.kind == addressName {
		return parseAddressLabel(n.labels).IsValid()
	}
	_, valid := n.datacenter()
	return valid && n.kind != unknownName
}

// parsePortName is like [parseName] for the name of a service or a prepared query that has the
// labels PORT.port before its locality. It returns false for any other name.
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
