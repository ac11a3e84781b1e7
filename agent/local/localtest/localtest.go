// Package localtest provides the surroundings of a local registry for tests.
package localtest

import (
	"context"
	"net/netip"
	"time"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/internal/limit/memory"
)

// Agent implements the interfaces Pool, Cluster, Memory and Metrics of package local, and those
// that report changes of ports. It is never isolated, does not know its cluster's ID, has no memory
// limit, records nothing, and sees no port change. A test embeds it to replace some of its methods.
type Agent struct {
	// Members is the size of the gossip pool.
	Members int
}

func (a Agent) Size() int                                     { return a.Members }
func (Agent) Isolated(context.Context) bool                   { return false }
func (Agent) Text() string                                    { return "" }
func (Agent) AnnounceSync()                                   {}
func (Agent) AnnounceUnsynced()                               {}
func (Agent) Limit() memory.Limit                             { return memory.None }
func (Agent) CheckRan(string, health.Status, time.Duration)   {}
func (Agent) CheckStatusChanged(*health.Check, health.Status) {}
func (Agent) Blocked(string, string)                          {}

func (Agent) Watch([]netip.AddrPort, bool, func(check.PortChange)) func() { return func() {} }
func (Agent) Probe(check.PortProbe) func()                                { return func() {} }
