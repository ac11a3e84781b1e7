package secondary

import (
	"context"
	"errors"
	"fmt"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/mvcc"
)

var (
	errNoToken = errors.New("no replication token is set: set acl.tokens.replication on the servers to a token with acl:write")
	// errRedacted means that the replication token may not read token secrets. Clients compare its
	// text.
	errRedacted = errors.New("failed to retrieve unredacted tokens - replication token in use does not grant acl:write")
	// errSuspended means that replication has stopped because it would delete data. The error that
	// wraps it gives the reason.
	errSuspended = errors.New("replication is suspended")
)

func isGlobal(t *acl.Token) bool { return !t.Local }

// round runs one round of replication, which makes the global ACL objects in t equal to the
// primary's. It returns the primary's export if it has applied one. If the error is [errRedacted],
// the export was applied, but contained no tokens.
func (r *Replicator) round(ctx context.Context, t *acl.Table, token string) (*acl.Export, error) {
	// If token replication is off, global tokens that are still stored here must be deleted. Before
	// that, fetch the primary's tokens once, to check that the primary has every token that would
	// be deleted.
	var obsolete []string
	if !r.ReplicateTokens {
		obsolete = t.Accessors(isGlobal)
	}
	withTokens := r.ReplicateTokens || len(obsolete) > 0
	export, err := r.export(ctx, t, token, withTokens)
	if withTokens && mvcc.CodeOf(err) == mvcc.Denied {
		withTokens = false
		export, err = r.export(ctx, t, token, false)
	}
	if err != nil {
		return nil, r.explain(ctx, t, err)
	}
	changes := t.Diff(export)
	if !isSource(t, export.Cluster, export.Predecessor) && losesData(t, changes, withTokens) {
		return nil, r.suspended(t)
	}
	if !r.ReplicateTokens {
		changes.Tokens, changes.DeleteTokens = nil, obsolete
	}
	if err := r.apply(ctx, t, changes, acl.Source{Cluster: export.Cluster, Tokens: r.ReplicateTokens && withTokens}); err != nil {
		return nil, err
	}
	if r.ReplicateTokens && !withTokens {
		return export, errRedacted
	}
	return export, nil
}

func (r *Replicator) export(ctx context.Context, t *acl.Table, token string, withTokens bool) (*acl.Export, error) {
	if token == "" {
		return nil, errNoToken
	}
	o := mvcc.ReadOptions{Datacenter: r.Primary, Token: token}
	value, _, err := r.Remote.Read(ctx, o, &acl.ExportQuery{Tokens: withTokens, Digests: t.Digests()})
	if mvcc.CodeOf(err) == mvcc.Denied {
		return nil, fmt.Errorf("the primary datacenter %q rejected the replication token: %w", r.Primary, err)
	}
	if err != nil {
		return nil, r.remoteError(err)
	}
	export := value.(*acl.Export)
	if export.Cluster == "" {
		return nil, r.primaryDisabled()
	}
	return export, nil
}

// explain adds the likely cause to the error of a failed export. It checks whether the primary has
// been replaced by reading the primary's cluster ID. That read is anonymous, because a primary that
// has lost its state has also lost the replication token.
func (r *Replicator) explain(ctx context.Context, t *acl.Table, err error) error {
	unrelated := Independent(t)
	if t.Source().Cluster != "" && mvcc.CodeOf(err) == mvcc.Denied {
		primary, _, err := r.resolve(ctx, mvcc.ReadOptions{}, "")
		unrelated = err == nil && !isSource(t, primary.Cluster, primary.Predecessor)
	}
	if unrelated {
		return fmt.Errorf("%w (%v)", r.suspended(t), err)
	}
	return err
}

// isSource reports whether t was replicated from the cluster with the given ID, or from its
// predecessor, which is the cluster that it was recovered from.
func isSource(t *acl.Table, cluster, predecessor string) bool {
	source := t.Source().Cluster
	return source != "" && (source == cluster || source == predecessor)
}

// losesData reports whether the changes from a new primary cluster would delete so much that an
// operator must consent. That is the case if they would delete any object that this datacenter has
// created itself, or all policies and tokens that it has replicated.
func losesData(t *acl.Table, changes *acl.Import, withTokens bool) bool {
	tokens := len(t.Accessors(isGlobal))
	lost := len(changes.DeletePolicies) + len(changes.DeleteTokens)
	if !withTokens {
		lost += tokens
	}
	if Independent(t) {
		return lost+len(changes.DeleteRoles) > 0
	}
	return lost > 0 && lost == tokens+t.CustomPolicies()
}

func (r *Replicator) suspended(t *acl.Table) error {
	const reset = "or use PUT /v1/acl/replication?reset to replace them with the primary's"
	if Independent(t) {
		return fmt.Errorf("%w: this datacenter has its own tokens and policies, which did not come from the primary datacenter %q; "+
			"remove primary_datacenter to keep them, %s", errSuspended, r.Primary, reset)
	}
	return fmt.Errorf("%w: the primary datacenter %q has a new cluster ID and lacks the replicated tokens and policies; "+
		"restore a snapshot there, %s", errSuspended, r.Primary, reset)
}

// apply writes changes to the Raft log, in batches. The state records whether it has all of the
// primary's global tokens. If it did not have them before, only the last batch records that it has.
// A round is therefore atomic only if its changes fit into one log entry.
func (r *Replicator) apply(ctx context.Context, t *acl.Table, changes *acl.Import, source acl.Source) error {
	batches, before := changes.Batches(), t.Source()
	if len(batches) == 0 && source != before {
		batches = []*acl.Import{{}}
	}
	for i, batch := range batches {
		cmd := &acl.Replicate{Import: *batch, Source: source}
		cmd.Source.Tokens = source.Tokens && (before.Tokens || i == len(batches)-1)
		if err := r.Leader.Apply(ctx, cmd); err != nil {
			return fmt.Errorf("cannot store replicated ACLs: %w", err)
		}
	}
	return nil
}

// reset records the current primary as the cluster to replicate from. The checks against a loss of
// data apply only to a primary that is not recorded, so the next round replaces this datacenter's
// objects with the primary's.
func (r *Replicator) reset(ctx context.Context) error {
	primary, _, err := r.resolve(ctx, mvcc.ReadOptions{}, "")
	if err != nil {
		return r.remoteError(err)
	}
	t := r.Machine.View().ACL
	return r.apply(ctx, t, &acl.Import{}, acl.Source{Cluster: primary.Cluster, Tokens: t.Source().Tokens})
}

// deleteExpired deletes expired local tokens. The primary deletes the global ones.
func (r *Replicator) deleteExpired(ctx context.Context) {
	t, now := r.Machine.View().ACL, r.Enforcer.Clock.Now().UnixNano()
	if t.Source().Cluster == "" {
		return
	}
	expired := t.Accessors(func(t *acl.Token) bool { return t.Local && t.Expired(now) })
	if err := r.apply(ctx, t, &acl.Import{DeleteTokens: expired}, t.Source()); err != nil && ctx.Err() == nil {
		r.Logger.Warn("cannot delete expired ACL tokens", "error", err)
	}
}
