// Package xds serves the instances of services to gRPC clients and Envoy. It implements the
// aggregated discovery service (ADS) and the endpoint discovery service (EDS) of xDS v3.
//
// An assignment (ClusterLoadAssignment) is the xDS resource that lists the endpoints of one
// service. DESIGN.md describes the resources and the data flow.
package xds

import (
	"context"
	"log/slog"
	"net/netip"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/catalog/consumer"
	"github.com/muster-sd/muster/internal/audit"
	"github.com/muster-sd/muster/internal/limit/memory"
	"github.com/muster-sd/muster/internal/mvcc"
)

// Config configures a [Server].
type Config struct {
	// Budget limits the memory that large responses use. It may be nil.
	Budget *memory.Budget
	// Audit is the audit log, or nil if denials are not audited.
	Audit *audit.Log
	Store Store
	// Zone is the zone that is assumed for clients that do not send their own. It may be empty.
	Zone string
	// Host is the agent's advertised address; see [health.Caller.Host].
	Host netip.Addr
	// Settings returns the current settings.
	Settings func() Settings
	// Resolve returns the permissions of a token. It is nil if ACLs are disabled.
	Resolve func(ctx context.Context, token string) (*acl.Authorizer, error)
	// Consumers records the clients of each service. It may be nil.
	Consumers consumer.Recorder
	// Count increments a counter.
	Count  func(metric string)
	Logger *slog.Logger
}

// Settings can change while the server runs.
type Settings struct {
	// OnlyPassing omits instances whose checks are in the warning state, in addition to critical
	// ones.
	OnlyPassing bool
	// DefaultToken is the ACL token for clients that send no token.
	DefaultToken string
}

// Store evaluates a [health.ServiceQuery]. It must return an error rather than an empty result
// that may be wrong.
type Store interface {
	Read(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error)
}
