package config

import (
	"net/netip"
	"sync/atomic"
)

// Running holds the configuration that an agent has applied last. A reload replaces it, so a
// component that follows reloads must load it again for each use.
type Running struct{ atomic.Pointer[Config] }

// OnlyPassing returns the current value of dns_config.only_passing.
func (r *Running) OnlyPassing() bool { return r.Load().DNS.OnlyPassing }

// SASLPassword returns the current password of a ZooKeeper SASL user, or "".
func (r *Running) SASLPassword(user string) string { return r.Load().ZooKeeper.SASLUsers[user] }

// SharedNode returns the current value of shared_node.
func (r *Running) SharedNode() string { return r.Load().SharedNode }

// SharedCheckNetworks returns the current value of shared_node_check_cidrs.
func (r *Running) SharedCheckNetworks() []netip.Prefix { return r.Load().SharedCheckNetworks }

// DiscardCheckOutput returns the current value of discard_check_output.
func (r *Running) DiscardCheckOutput() bool { return r.Load().DiscardCheckOutput }
