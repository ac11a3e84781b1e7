package dnsserver

import "strings"

// Domain returns the primary domain that the server answers for, without a final dot.
func (s *Server) Domain() string { return strings.TrimSuffix(s.config.Domain, ".") }
