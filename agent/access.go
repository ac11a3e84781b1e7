package agent

import (
	"context"
	"log/slog"
	"path/filepath"

	"github.com/muster-sd/muster/agent/auth/access"
	"github.com/muster-sd/muster/agent/auth/enforce"
	"github.com/muster-sd/muster/agent/auth/issuers"
	"github.com/muster-sd/muster/agent/auth/secondary"
	"github.com/muster-sd/muster/agent/auth/tokens"
	"github.com/muster-sd/muster/agent/config"
	"github.com/muster-sd/muster/agent/local"
	"github.com/muster-sd/muster/agent/process/datadir"
	"github.com/muster-sd/muster/agent/replica"
	"github.com/muster-sd/muster/agent/routing/store"
	"github.com/muster-sd/muster/api"
	"github.com/muster-sd/muster/internal/mvcc"
)

// accessControl holds an agent's ACL components. The field tokens is nil if ACLs are disabled. The
// field rights is nil in that case too, and always on a client agent.
type accessControl struct {
	config  *config.Config
	tokens  *tokens.Tokens
	rights  *enforce.Enforcer
	dataDir string // empty if the agent has no data directory
	logger  *slog.Logger

	// replicator copies ACL data from the primary datacenter, and secrets gets the secrets of
	// tokens from there. Both are nil except on the servers of a secondary datacenter.
	replicator *secondary.Replicator
	secrets    *secondary.Secrets
}

// openAccess creates the agent's ACL components. If ACLs are enabled, it loads the agent's own
// tokens, and calls changed whenever one of those tokens changes. dir is nil if the agent has no
// data directory.
func openAccess(p *process, dir *datadir.Dir, changed func()) (*accessControl, error) {
	c, log := p.config, p.componentLogger("acl")
	a := &accessControl{config: c, logger: log}
	if !c.ACL.Enabled {
		return a, nil
	}
	cfg := tokens.Config{Configured: c.ACL.Tokens, Changed: changed, Logger: log}
	if dir != nil {
		a.dataDir = dir.Path()
	}
	if c.ACL.PersistTokens {
		cfg.Folder = a.dataDir
	}
	var err error
	a.tokens, err = tokens.New(cfg)
	if err != nil || !c.Server {
		return a, err
	}
	a.rights = enforce.New(enforce.Config{
		Datacenter: c.Datacenter, Open: c.ACL.Open, ListKeys: c.ACL.ListKeys, Clock: p.hooks.Clock, Ask: issuers.New().Ask,
		Caches: p.caches,
	})
	return a, nil
}

// guard adds ACL enforcement to the configuration c of a server's store, and returns the result. It
// returns c unchanged if ACLs are disabled. If a test has already set c.Enforcer, guard keeps that
// value.
func (a *accessControl) guard(c replica.Config) replica.Config {
	if a.rights == nil {
		return c
	}
	if c.Enforcer == nil {
		c.Enforcer = a.rights
	}
	c.Tokens = a.rights
	if a.dataDir != "" {
		c.Reset = access.ResetFile{Path: filepath.Join(a.dataDir, access.ResetFileName), Logger: a.logger}
	}
	return c
}

// forHTTP adds the ACL components and settings to the dependencies of the HTTP API. It does nothing
// if ACLs are disabled.
func (a *accessControl) forHTTP(d *api.Deps, s *store.Store) {
	if a.tokens == nil {
		return // a nil *Tokens would make d.Tokens a non-nil interface
	}
	d.Access, d.Tokens = s.Access(), a.tokens
	d.ACLReplication = aclReplication{a.config, s}
	d.Config.ACLDownPolicy, d.Config.ACLDefaultPolicy = a.config.ACL.DownPolicy, "deny"
	if a.config.ACL.Open {
		d.Config.ACLDefaultPolicy = "allow"
	}
}

// forLocal returns the tokens with which anti-entropy sync writes to the catalog, or nil if ACLs
// are disabled.
func (a *accessControl) forLocal() local.Tokens {
	if a.tokens == nil {
		return nil
	}
	return a.tokens
}

// dnsLookup is the DNS server's access to the catalog. It serves reads from the agent's memory
// where possible. It gets the token for every read, so a changed DNS token takes effect at once.
type dnsLookup struct {
	store  *store.Store
	tokens *tokens.Tokens
}

// Read evaluates q with the agent's DNS token.
func (l dnsLookup) Read(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error) {
	o.Token = l.tokens.DNS()
	return l.store.Cached().Read(ctx, o, q)
}

// TryRead evaluates q if that requires no wait. See [store.Store.TryRead].
func (l dnsLookup) TryRead(o mvcc.ReadOptions, q any) (any, mvcc.Meta, bool) {
	o.Token = l.tokens.DNS()
	return l.store.TryRead(o, q)
}
