package replica

import (
	"context"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/mvcc"
)

// Secondary intercepts the ACL requests that a secondary datacenter cannot serve from its own
// state. It is responsible for authorizing the requests that it handles.
type Secondary interface {
	// Read returns a nil value and a nil error to have the query evaluated locally.
	Read(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error)
	// Apply is called on the leader. It returns nil to have the command executed locally.
	Apply(ctx context.Context, o mvcc.WriteOptions, cmd any) *state.Result
}

// applyInPrimary returns the result of a request that [Secondary] handles, or nil.
func (s *Store) applyInPrimary(ctx context.Context, r request) *state.Result {
	if s.Secondary == nil {
		return nil
	}
	return s.Secondary.Apply(ctx, mvcc.WriteOptions{Token: r.token, Origin: r.origin, Attempt: r.Attempt}, r.cmd)
}

// describeReplication returns an empty ACL replication status. It runs only in the primary
// datacenter, because [Secondary] intercepts the command elsewhere.
func (s *Store) describeReplication(context.Context, *acl.DescribeReplication, request) (state.Result, error) {
	return state.ResultWith(&acl.ReplicationStatus{}), nil
}

// notSecondary reports that a replication command had no effect, because this is the primary.
func notSecondary[C any](*Store, context.Context, *C, request) (state.Result, error) {
	return state.Result{}, nil
}
