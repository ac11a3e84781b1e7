package agent

import (
	"context"

	"github.com/muster-sd/muster/agent/auth/secondary"
	"github.com/muster-sd/muster/agent/config"
	"github.com/muster-sd/muster/agent/replica"
	"github.com/muster-sd/muster/agent/routing/remote"
	"github.com/muster-sd/muster/agent/routing/store"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/mvcc"
)

// connectToPrimary connects the ACL system of a server in a secondary datacenter to the primary.
func connectToPrimary(p *process, access *accessControl, router *remote.Router, local *replica.Store, l *leadership) {
	c, rights := p.config, access.rights
	if rights == nil || !isSecondary(c) {
		return
	}
	cfg := &secondary.Config{
		Scope: rights.Scope, Primary: c.PrimaryDatacenter, Tokens: access.tokens,
		ReplicateTokens: c.ACL.ReplicateTokens, DownPolicy: c.ACL.DownPolicy, TokenTTL: c.ACL.TokenTTL,
		Remote: router, Local: local, Enforcer: rights, Machine: local.Machine, Leader: &l.deps,
		Caches: p.caches, Logger: p.componentLogger("acl.replication"),
	}
	replicator, resolver := secondary.NewReplicator(cfg), secondary.NewResolver(p.cleanups.context("ACL resolver"), cfg)
	rights.Primary = resolver
	local.Secondary = &secondary.Router{Config: cfg, Replicator: replicator, Resolver: resolver}
	l.deps.Access.Replicator = replicator
	access.replicator, access.secrets = replicator, &secondary.Secrets{Config: cfg}
}

func isSecondary(c *config.Config) bool {
	return c.PrimaryDatacenter != "" && c.PrimaryDatacenter != c.Datacenter
}

// aclReplication implements [api.ACLReplication].
type aclReplication struct {
	config *config.Config
	store  *store.Store
}

// Status returns the ACL replication status, as reported by the leader of the datacenter that o
// names.
func (r aclReplication) Status(ctx context.Context, o mvcc.WriteOptions) (*acl.ReplicationStatus, error) {
	if c := r.config; c.Server && !isSecondary(c) && (o.Datacenter == "" || o.Datacenter == c.Datacenter) {
		return &acl.ReplicationStatus{}, nil
	}
	result, err := r.store.Apply(ctx, o, &acl.DescribeReplication{})
	if err != nil {
		return nil, err
	}
	return state.Payload[acl.ReplicationStatus](result)
}
