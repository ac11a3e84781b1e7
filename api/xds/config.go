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
	// Budget limits the memory that large responses use.
	Budget *memory.Budget
	// Audit is the audit log, or nil if denials are not audited.
	Audit *audit.Log
	Store Store
	// Zone is the zone that is assumed for clients that do not send their own. It may be empty.
	Zone string
	// Host is the agent's advertised address; see [health.Caller.Host].
	Host     netip.Addr
	Settings Settings
	// Access and Tokens are nil if ACLs are disabled.
	Access Access
	Tokens Tokens
	// Consumers records the clients of each service.
	Consumers consumer.Recorder
	Metrics   Metrics
	Logger    *slog.Logger
}

// Settings provides the settings that a reload can change.
type Settings interface {
	// OnlyPassing reports whether instances whose checks are in the warning state are omitted, in
	// addition to critical ones.
	OnlyPassing() bool
}

// Access resolves ACL tokens to their permissions.
type Access interface {
	Authorizer(ctx context.Context, token string) (*acl.Authorizer, error)
}

// Tokens provides the agent's ACL tokens, which can change while the server runs.
type Tokens interface {
	// Default returns the token for clients that send no token.
	Default() string
}

// Metrics counts events.
type Metrics interface{ Count(name string) }

// settings holds the values of everything that can change while the server runs.
type settings struct {
	onlyPassing  bool
	defaultToken string
}

func (c *Config) settings() settings {
	s := settings{onlyPassing: c.Settings.OnlyPassing()}
	if c.Tokens != nil {
		s.defaultToken = c.Tokens.Default()
	}
	return s
}

// Store evaluates a [health.ServiceQuery]. It must return an error rather than an empty result
// that may be wrong.
type Store interface {
	Read(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error)
}
