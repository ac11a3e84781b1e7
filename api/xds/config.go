// Package xds serves the instances of services to gRPC clients and Envoy, over the aggregated
// and the endpoint discovery service of xDS v3. DESIGN.md describes the resources and the data flow.
package xds

import (
	"context"
	"log/slog"

	"github.com/muster-sd/muster/agent/audit"
	"github.com/muster-sd/muster/agent/memory"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/catalog/consumer"
	"github.com/muster-sd/muster/kv/mvcc"
)

// Config configures a [Server].
type Config struct {
	// Budget bounds large responses. It may be nil.
	Budget *memory.Budget
	// Audit may be nil.
	Audit *audit.Log
	Store Store
	// Zone is the zone of clients that name none. It may be empty.
	Zone string
	// Settings returns the current settings.
	Settings func() Settings
	// Resolve returns the permissions of a token. It is nil if ACLs are disabled.
	Resolve func(ctx context.Context, token string) (*acl.Asker, error)
	// Consumers records the clients of each service. It may be nil.
	Consumers consumer.Recorder
	// Count increments a counter.
	Count  func(metric string)
	Logger *slog.Logger
}

// Settings can change while the server runs.
type Settings struct {
	// OnlyPassing also omits instances with checks in warning state.
	OnlyPassing bool
	// DefaultToken applies to clients that send none.
	DefaultToken string
}

// Store evaluates a [health.ServiceQuery]. It must return an error rather than an empty result
// that may be wrong.
type Store interface {
	Read(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error)
}
