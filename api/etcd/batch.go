package etcd

import (
	"context"

	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv/etcd"
)

// queuedWrite is an operation that waits to be sent, possibly in one Raft log entry with the
// operations of other calls.
type queuedWrite struct {
	ctx context.Context
	op  etcd.Op
}

// writeOutcome is the result of a queuedWrite. The zero value means that the operation was not
// executed, and that the caller must send it on its own.
type writeOutcome struct {
	result *etcd.Result
	err    error
}

// write executes op, if possible in one Raft log entry with the concurrent writes of other clients.
// size is the size of the request in bytes.
//
// Only writes of single keys with the same token share an entry, and only while no rate limit
// applies. Each write keeps its own revision and its own result. The entry records the client of
// its first write as its origin.
func (s *server) write(ctx context.Context, op etcd.Op, size int) (*etcd.Result, error) {
	if op.Batchable() && op.Validate() == nil {
		token, err := s.token(ctx)
		if err != nil {
			return nil, err
		}
		o, err := s.writes.Do(token, queuedWrite{ctx, op}, 1, size)
		if err != nil {
			return nil, err
		}
		if o.result != nil || o.err != nil {
			return o.result, o.err
		}
	}
	return s.apply(ctx, &etcd.Write{Op: op})
}

// sendBatch executes writes that have the same token in one Raft log entry. It returns a zero
// outcome for each write that was not executed, which [server.write] then sends on its own.
func (s *server) sendBatch(ctx context.Context, token string, writes []queuedWrite) ([]writeOutcome, error) {
	outcomes := make([]writeOutcome, len(writes))
	if len(writes) == 1 {
		outcomes[0].result, outcomes[0].err = s.apply(writes[0].ctx, &etcd.Write{Op: writes[0].op})
		return outcomes, nil
	}
	if _, led := s.Cluster.Leader(); !led || s.Store.Limited() {
		// Return zero outcomes, so that each caller sends its write on its own. A write that must
		// wait for a leader then stops waiting when its own call is canceled.
		return outcomes, nil
	}
	batch := &etcd.Batch{Ops: make([]etcd.Op, 0, len(writes))}
	sent := make([]*writeOutcome, 0, len(writes))
	for i, w := range writes {
		outcomes[i].err = w.ctx.Err()
		if outcomes[i].err == nil {
			batch.Ops, sent = append(batch.Ops, w.op), append(sent, &outcomes[i])
		}
	}
	if len(sent) == 0 {
		return outcomes, nil
	}
	written, err := s.Store.ApplyBatch(ctx, mvcc.WriteOptions{Token: token, Origin: s.origin(writes[0].ctx)}, batch)
	switch mvcc.CodeOf(err) {
	case 0:
	case mvcc.Denied, mvcc.DiskFull:
		// The leader's refusal of the batch may apply to only some of its writes, so let each
		// caller retry its write on its own.
		return outcomes, nil
	case mvcc.Expired:
		// The batch was delayed or lost, and was not applied. Retry each write on its own, because
		// some callers may have given up since.
		return outcomes, nil
	case mvcc.RetryLater, mvcc.RetryElsewhere:
		// The leader charged the whole batch to the rate limit of its first client. The other
		// clients may be within their limits, so let each caller retry its write on its own.
		return outcomes, nil
	default:
		return nil, err
	}
	for i := range written.Outcomes {
		if o := &written.Outcomes[i]; o.Err != nil {
			sent[i].err = o.Err
		} else {
			sent[i].result = &o.Result
		}
	}
	return outcomes, nil
}
