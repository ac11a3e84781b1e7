package agent

import (
	"context"

	"github.com/muster-sd/muster/agent/config"
	"github.com/muster-sd/muster/agent/internal/secondary"
	"github.com/muster-sd/muster/agent/internal/store"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/kv/mvcc"
)

// openSecondary connects the ACL system of a server in a secondary datacenter to the primary.
func (a *Agent) openSecondary() error {
	c, rights := a.config, a.access.rights
	if rights == nil || !isSecondary(c) {
		return nil
	}
	cfg := &secondary.Config{
		Scope: rights.Scope, Primary: c.PrimaryDatacenter, Token: a.access.tokens.Replication,
		ReplicateTokens: c.ACL.ReplicateTokens, DownPolicy: c.ACL.DownPolicy, TokenTTL: c.ACL.TokenTTL,
		Remote: a.remote, Local: a.replica, Rights: rights, View: a.machine.View, Propose: a.leadership.apply,
		Now: a.network.now, Logger: a.part("acl.replication"),
	}
	replicator, resolver := secondary.NewReplicator(cfg), secondary.NewResolver(a.undo.context("ACL resolver"), cfg)
	rights.Primary = resolver
	a.replica.Secondary = &secondary.Router{Config: cfg, Replicator: replicator, Resolver: resolver}
	tasks := a.leadership.deps.Access
	tasks.Replicate, tasks.Independent = replicator.Run, secondary.Independent
	a.access.replicator = replicator
	return nil
}

func isSecondary(c *config.Config) bool {
	return c.PrimaryDatacenter != "" && c.PrimaryDatacenter != c.Datacenter
}

// aclReplication implements [api.ACLReplication].
type aclReplication struct {
	config *config.Config
	store  *store.Store
}

// Status returns the status at the leader of the datacenter in o.
func (r aclReplication) Status(ctx context.Context, o mvcc.WriteOptions) (*acl.ReplicationStatus, error) {
	if c := r.config; c.Server && !isSecondary(c) && (o.Datacenter == "" || o.Datacenter == c.Datacenter) {
		return &acl.ReplicationStatus{}, nil
	}
	result, err := r.store.Apply(ctx, o, &acl.DescribeReplication{})
	if mvcc.CodeOf(err) == mvcc.NotUpgraded {
		return &acl.ReplicationStatus{}, nil // replication starts once all servers support it
	}
	if err != nil {
		return nil, err
	}
	return state.Payload[acl.ReplicationStatus](result)
}
