package store

import (
	"context"
	"time"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/agent/transport/method"
	"github.com/muster-sd/muster/internal/attempt"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv/etcd"
	"github.com/muster-sd/muster/kv/znode"
)

// repeatGrace is added to the time for which a write is repeated, so that a leader that is elected
// at the very end of the hold timeout can still respond.
const repeatGrace = time.Second

// writer is implemented by the backends and by the router to other datacenters.
type writer interface {
	Apply(ctx context.Context, o mvcc.WriteOptions, cmd any) (state.Result, error)
}

// applyOnce executes a command at most once. While its outcome is unknown, it repeats the command
// under the same ID until the hold timeout.
func (s *Store) applyOnce(ctx context.Context, w writer, o mvcc.WriteOptions, cmd any) (state.Result, error) {
	kind, recall := attempt.Ordinary, recallOf(cmd)
	switch {
	case state.IsRenewal(cmd):
		kind = attempt.Renewal
	case recall != nil:
		kind = attempt.Shared
	}
	o.Attempt = attempt.First(kind)
	if s.config.Replica != nil {
		*o.Attempt.After = s.config.Replica.Position()
	}
	result, unknown := w.Apply(ctx, o, cmd)
	ctx = attempt.Client(ctx)
	if mvcc.CodeOf(unknown) != mvcc.Timeout || ctx.Err() != nil {
		return result, unknown
	}

	o.Attempt.Repeat = kind != attempt.Renewal
	if kind == attempt.Shared {
		cmd = recall
	}
	hold := max(0, s.config.Forward.Hold-time.Since(o.Attempt.Began.Monotonic)) + repeatGrace
	ctx, cancel := context.WithTimeout(ctx, hold)
	defer cancel()
	err := method.Failover{
		Hold: method.For(hold), GiveUp: func(last error) error { return last },
		Try: func(string) (retry bool, err error) {
			result, err = w.Apply(ctx, o, cmd)
			switch code := mvcc.CodeOf(err); {
			case err == nil, result.Err != nil:
				return false, nil
			case kind == attempt.Renewal && code != mvcc.Timeout:
				return false, err
			default:
				// This repetition has failed, which says nothing about whether an earlier attempt
				// took effect. The write's outcome therefore remains unknown.
				return code != mvcc.ShuttingDown && code != mvcc.NotUpgraded, unknown
			}
		},
	}.Run(ctx)
	switch {
	case err != nil && ctx.Err() != nil:
		return state.Result{}, unknown
	case err != nil:
		return state.Result{}, err
	case result.Err != nil && result.Err.Code == mvcc.Timeout:
		return state.Result{}, &mvcc.Error{Code: mvcc.Timeout, Text: unknown.Error() + " (" + result.Err.Text + ")"}
	}
	return result.Split()
}

// recallOf returns the command to send instead of repeating cmd, if cmd combines the writes of
// several clients. It returns nil for any other command. The returned command only fetches the
// first attempt's result and changes nothing, because some of the clients may have given up.
func recallOf(cmd any) any {
	switch c := cmd.(type) {
	case *etcd.Batch:
		return c // the leader never executes a repeated batch
	case *znode.Write:
		if len(c.Batches) > 1 {
			// The leader returns the first attempt's result if that attempt is in the log.
			// Otherwise it executes this empty write, which changes nothing and returns no results.
			return new(znode.Write)
		}
	}
	return nil
}
