package forward

import (
	"context"
	"errors"
	"time"

	"github.com/muster-sd/muster/kv/mvcc"
)

// WhileReachable is a [Settled] reader that waits for a server or a leader only while some server
// can be reached. Resolvers give up soon, and their queries would pile up.
type WhileReachable struct {
	From    Reader
	Servers *Store
}

// errUnreachable ends a question while no server can be reached.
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

// monitor ends a question when no server could be reached at several looks in a row.
func (w WhileReachable) monitor(ctx context.Context, end context.CancelCauseFunc) {
	look := time.NewTicker(reachCheckInterval)
	defer look.Stop()
	for out := 0; out < maxUnreachableChecks; {
		select {
		case <-ctx.Done():
			return
		case <-look.C:
		}
		if out++; w.Servers.reachesAny() {
			out = 0
		}
	}
	end(errUnreachable)
}

// reachesAny reports whether there is a server that could be asked, as far as is known. An
// agent that never met one is looking for the first.
func (s *Store) reachesAny() bool {
	for _, id := range s.Servers.List() {
		if s.Calls.Reachable(id) {
			return true
		}
	}
	return !s.Servers.knowsAnyServer()
}
