package etcd

import (
	"context"

	"github.com/muster-sd/muster/kv/etcd"
	"github.com/muster-sd/muster/kv/mvcc"
)

// queuedWrite is an operation that may share a log entry.
type queuedWrite struct {
	ctx context.Context
	op  etcd.Op
}

// writeOutcome is the result of a queuedWrite. If it is zero, the operation was not executed.
type writeOutcome struct {
	result *etcd.Result
	err    error
}

// write executes an operation of a size in bytes, together with those of other clients if possible.
func (s *server) write(ctx context.Context, op etcd.Op, size int) (*etcd.Result, error) {
	if op.Batchable() && op.Check() == nil {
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

// sendBatch executes writes with the same token in one log entry.
func (s *server) sendBatch(ctx context.Context, token string, writes []queuedWrite) ([]writeOutcome, error) {
	outcomes := make([]writeOutcome, len(writes))
	if len(writes) == 1 {
		outcomes[0].result, outcomes[0].err = s.apply(writes[0].ctx, &etcd.Write{Op: writes[0].op})
		return outcomes, nil
	}
	batcher, ok := s.Store.(Batcher)
	if _, led := s.Cluster.Leader(); !ok || !led || !batcher.MayBatch() {
		return outcomes, nil // alone, a write that waits for a leader ends with its call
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
	written, err := batcher.ApplyBatch(ctx, mvcc.WriteOptions{Token: token, Origin: s.origin(writes[0].ctx)}, batch)
	switch mvcc.CodeOf(err) {
	case 0:
	case mvcc.Denied, mvcc.DiskFull, mvcc.NotUpgraded:
		return outcomes, nil // the refusal may concern only some of the writes
	case mvcc.Expired:
		return outcomes, nil // it was delayed or lost, and some callers may have given up since
	case mvcc.RetryLater, mvcc.RetryElsewhere:
		return outcomes, nil // the leader's rate limit has charged only the first client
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
