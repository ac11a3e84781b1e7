package apitype

import (
	"context"
	"time"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
)

// Store reads and changes the replicated state.
type Store interface {
	// Read evaluates a query from package kv, catalog or health. The documentation of each query
	// type names the type of its result. The result is shared with other callers, and must not be
	// modified.
	Read(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error)
	// Apply executes a command from package kv, catalog or health. If operations of a transaction
	// fail, Apply returns no error, and the result lists the failures.
	Apply(ctx context.Context, o mvcc.WriteOptions, cmd any) (health.Result, error)
}

// Reader is the read-only part of a [Store].
type Reader interface {
	Read(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error)
}

// Read evaluates a query, and returns its result as an R. R must be the result type that the
// query's documentation names.
func Read[R any](ctx context.Context, from Reader, o mvcc.ReadOptions, q any) (R, mvcc.Meta, error) {
	value, meta, err := from.Read(ctx, o, q)
	if err != nil {
		var none R
		return none, meta, err
	}
	return value.(R), meta, nil
}

// Status reports the Raft leader and the Raft peers of a datacenter. It identifies each server by
// the address of its server port.
type Status interface {
	Leader(ctx context.Context, dc string) (string, error)
	Peers(ctx context.Context, dc string) ([]string, error)
	// Datacenters lists the known datacenters, the agent's own first.
	Datacenters(ctx context.Context) ([]string, error)
}

// Self describes the agent.
type Self struct {
	Datacenter        string
	PrimaryDatacenter string
	NodeName          string
	NodeID            string
	Server            bool
	// Version is the Consul version that Muster reports, because clients check it for
	// compatibility. MusterVersion is Muster's own version.
	Version       string
	Revision      string
	BuildDate     string
	MusterVersion string
	// Meta is the node's metadata.
	Meta map[string]string
	// Debug is the running configuration without its secrets. The names of its keys are not stable
	// between releases.
	Debug map[string]any
	// Stats holds human-readable statistics, grouped by topic.
	Stats  map[string]map[string]string
	Member Member
	// Coordinate is the agent's network coordinate, or nil if coordinates are disabled.
	Coordinate *catalog.Coordinate
}

// Member describes a member of a gossip pool.
type Member struct {
	Name        string
	Addr        string
	Port        uint16
	Tags        map[string]string
	Status      int
	ProtocolMin uint8
	ProtocolMax uint8
	ProtocolCur uint8
	DelegateMin uint8
	DelegateMax uint8
	DelegateCur uint8
}

// DiscoveryCache describes the discovery results that an agent serves although no server confirms
// them.
type DiscoveryCache struct {
	Held []HeldInstance
	// Stale is the number of cached results that are in use but cannot be refreshed. AgeSeconds is
	// the age of the oldest such result.
	Stale, AgeSeconds int
}

// HeldInstance is an instance that an agent keeps returning in discovery results although the
// catalog lacks it, because the servers have lost data. The agent can also hold a node, in which
// case Service, ServiceID and Port are empty.
type HeldInstance struct {
	Node, Service, ServiceID, Address string
	Port                              int
	// Until is the latest time at which the agent stops returning the instance.
	Until time.Time
}

// RefusedRegistration records a request to register an instance that this agent rejected. The agent
// remembers such requests because some frameworks hide the error from their users.
type RefusedRegistration struct {
	Service, ID string
	Port        int
	Time        time.Time
	// Reason is the error message. It never identifies a token.
	Reason string
	// Denied is set if the request lacked a permission.
	Denied bool
}
