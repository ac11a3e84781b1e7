package forward

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv"
)

// lateCaller is a fake Caller for which one server reports, after a delay, that it has no leader.
type lateCaller struct {
	deafCaller
	which string
}

func (c lateCaller) Query(_ context.Context, to string, _ *rpc.QueryRequest, each func(rpc.Reply) error) error {
	if to == c.which {
		time.Sleep(hedgeDelay + hedgeDelay/5) // in virtual time
		return &mvcc.Error{Code: mvcc.NoLeader, Text: "No cluster leader"}
	}
	time.Sleep(hedgeDelay / 3)
	return each(rpc.Reply{})
}

// A server that fails slowly is tried last afterwards, so only the first read waits for it.
func TestLateServerGoesLast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newStore(twoServers{}, 7*time.Second)
		r.Calls = lateCaller{which: r.Servers.choose(time.Now())[0]}
		for i := range 3 {
			began := time.Now()
			if _, err := r.Query(t.Context(), mvcc.ReadOptions{}, []byte("q")); err != nil {
				t.Error(err)
			}
			if took := time.Since(began); i > 0 && took > hedgeDelay/2 {
				t.Errorf("read %d took %v", i, took)
			}
			time.Sleep(hedgeDelay)
		}
	})
}

// tardyCaller is a fake Caller whose servers serve every request, but slowly.
type tardyCaller struct {
	deafCaller
	takes time.Duration
}

func (c tardyCaller) wait(ctx context.Context) error {
	timer := time.NewTimer(c.takes)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (c tardyCaller) Apply(ctx context.Context, _ string, _ *rpc.ApplyRequest) ([]byte, error) {
	if err := c.wait(ctx); err != nil {
		return nil, err
	}
	return state.EncodeResult(state.Result{OK: true})
}

func (c tardyCaller) Query(ctx context.Context, _ string, _ *rpc.QueryRequest, each func(rpc.Reply) error) error {
	if err := c.wait(ctx); err != nil {
		return err
	}
	return each(rpc.Reply{})
}

// After a write with an unknown outcome, an agent can still write through slow servers, even if its
// probes for a leader time out.
func TestDoubtEndsWithSlowServers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newStore(twoServers{}, 7*time.Second)
		r.Calls = tardyCaller{takes: probeTimeout + time.Second}
		r.noteUnknownOutcome("a", &mvcc.Error{Code: mvcc.Timeout, Text: "x"})
		for i := range 2 {
			began := time.Now()
			if _, err := r.Apply(t.Context(), mvcc.WriteOptions{}, &kv.Set{Key: "x"}); err != nil {
				t.Errorf("write %d, after %v: %v", i, time.Since(began), err)
			}
		}
		time.Sleep(time.Minute) // let the background probes end
	})
}

// countedTardyCaller counts the queries that are sent to slow servers.
type countedTardyCaller struct {
	tardyCaller
	queries atomic.Int64
}

func (c *countedTardyCaller) Query(ctx context.Context, to string, r *rpc.QueryRequest, each func(rpc.Reply) error) error {
	c.queries.Add(1)
	return c.tardyCaller.Query(ctx, to, r, each)
}

func TestLargeClusterDoesNotRepeatSlowReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		calls := &countedTardyCaller{takes: 2 * staleReadTimeout}
		r := newStore(twoServers{}, 7*time.Second)
		r.Calls, r.Timing = calls, timing{factor: 6}
		if _, err := r.Query(t.Context(), mvcc.ReadOptions{Mode: mvcc.Stale}, []byte("q")); err != nil || calls.queries.Load() != 1 {
			t.Errorf("got %v after %d queries, want success after one", err, calls.queries.Load())
		}
	})
}
