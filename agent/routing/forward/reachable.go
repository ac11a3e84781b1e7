package forward

import (
	"context"
	"errors"
	"slices"

	"github.com/muster-sd/muster/internal/loop"
	"github.com/muster-sd/muster/internal/mvcc"
)

// WhileReachable is like [Settled], but also fails a non-blocking read early if no server can be
// reached. It is meant for DNS: resolvers give up and retry soon, so queries that waited for the
// whole hold timeout would pile up.
type WhileReachable struct {
	From    Reader
	Servers *Store
}

// errUnreachable is the cause with which a read is canceled when no server can be reached.
var errUnreachable = errors.New("no server can be reached")

// Read evaluates a query.
func (w WhileReachable) Read(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error) {
	value, meta, err := w.read(ctx, o, q)
	return Settled(w).check(o, q, value, meta, err)
}

func (w WhileReachable) read(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error) {
	if o.Index > 0 {
		return w.From.Read(ctx, o, q)
	}
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	go w.monitor(ctx, end)
	value, meta, err := w.From.Read(ctx, o, q)
	if err != nil && errors.Is(context.Cause(ctx), errUnreachable) {
		err = &mvcc.Error{Code: mvcc.NoLeader, Text: "no server can be reached: all known servers have failed or refuse connections"}
	}
	return value, meta, err
}

// monitor cancels a read, by calling end, once several consecutive checks have found no reachable
// server.
func (w WhileReachable) monitor(ctx context.Context, end context.CancelCauseFunc) {
	out := 0
	for range loop.Ticks(ctx, reachCheckInterval) {
		if out++; w.Servers.reachesAny() {
			out = 0
		}
		if out >= maxUnreachableChecks {
			end(errUnreachable)
			return
		}
	}
}

// reachesAny reports whether any server is believed to be reachable. It also returns true if the
// agent has never known a server, because the agent may still be joining the cluster.
func (s *Store) reachesAny() bool {
	if slices.ContainsFunc(s.Servers.List(), s.Calls.Reachable) {
		return true
	}
	return !s.Servers.knowsAnyServer()
}
