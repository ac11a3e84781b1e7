package replica

import (
	"context"
	"fmt"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/kv/mvcc"
)

// Secondary intercepts the ACL requests that a secondary datacenter cannot serve from its own
// state. It is responsible for authorizing the requests that it handles.
type Secondary interface {
	// Read returns a nil value and a nil error to have the query evaluated locally.
	Read(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error)
	// Apply is called on the leader. It returns nil to have the command executed locally.
	Apply(ctx context.Context, o mvcc.WriteOptions, cmd any) *state.Result
}

// describeReplication responds in the primary datacenter.
func (s *Store) describeReplication(context.Context, *acl.DescribeReplication, mvcc.Origin) (state.Result, error) {
	return state.ResultWith(&acl.ReplicationStatus{}), nil
}

// notSecondary rejects a replication command in the primary datacenter.
func notSecondary[C any](s *Store, _ context.Context, _ *C, _ mvcc.Origin) (state.Result, error) {
	text := fmt.Sprintf("ACL replication is not enabled: %q is the primary datacenter", s.Datacenter)
	return state.Result{Err: &mvcc.Error{Code: mvcc.Invalid, Text: text}}, nil
}
