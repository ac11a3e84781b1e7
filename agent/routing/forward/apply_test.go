package forward

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv"
)

// failingCaller is a fake Caller for which the server named by which fails with err.
type failingCaller struct {
	deafCaller
	which string
	err   error
}

func (c failingCaller) Query(_ context.Context, to string, _ *rpc.QueryRequest, each func(rpc.Reply) error) error {
	if to == c.which {
		return c.err
	}
	return each(rpc.Reply{Body: []byte(`{}`)})
}

// A server that cannot be reached, or that reports having no leader after the hold timeout, is
// tried last for a while.
func TestServersToBlame(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, c := range []struct {
			name  string
			err   error
			moved bool
		}{
			{"no leader", &mvcc.Error{Code: mvcc.NoLeader, Text: "No cluster leader"}, true},
			{"the connection broke", errors.New("broken"), true},
			{"not ready", &mvcc.Error{Code: mvcc.NotReady, Text: "not ready"}, true},
			{"not to be read", &mvcc.Error{Code: mvcc.Invalid, Text: "not to be read"}, false},
		} {
			r := newStore(twoServers{}, testHold)
			first := r.Servers.choose(time.Now())[0]
			r.Calls = failingCaller{which: first, err: c.err}
			_, err := r.Query(t.Context(), mvcc.ReadOptions{}, []byte("q"))
			if c.moved != (err == nil) {
				t.Errorf("%s: %v", c.name, err)
			}
			if moved := r.Servers.choose(time.Now())[0] != first; moved != c.moved {
				t.Errorf("%s: the server went last: %t", c.name, moved)
			}
		}
	})
}

// leaderlessCaller is a fake Caller for which one server reports, after a long delay, that it has
// no leader.
type leaderlessCaller struct {
	deafCaller
	which string
	done  *int
}

func (c leaderlessCaller) Apply(ctx context.Context, to string, _ *rpc.ApplyRequest) ([]byte, error) {
	if to == c.which {
		time.Sleep(testHold) // in virtual time
		return nil, &mvcc.Error{Code: mvcc.NoLeader, Text: "No cluster leader"}
	}
	*c.done++
	return state.EncodeResult(state.Result{OK: true})
}

// A client agent whose server is cut off from the leader writes through another server. Only the
// first write may fail, if the cut-off server uses up its whole timeout.
func TestClientAgentLeavesACutOffServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newStore(twoServers{}, testHold)
		done := 0
		r.Calls = leaderlessCaller{which: r.Servers.choose(time.Now())[0], done: &done}
		failed := 0
		for range 5 {
			if _, err := r.Apply(t.Context(), mvcc.WriteOptions{}, &kv.Set{Key: "x"}); err != nil {
				failed++
			}
		}
		if failed > 1 || done != 5-failed {
			t.Errorf("%d of 5 writes failed, %d were done", failed, done)
		}
	})
}

// A server that is cut off from the leader gets only background probes, and no requests. It is used
// again once it has a leader.
func TestLeaderlessServerStaysBehind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pool := twoServers{}
		r := newStore(pool, testHold)
		first := r.Servers.choose(time.Now())[0]
		cut := newCutOff(first)
		r.Calls = cut
		failed := 0
		for range 600 {
			if _, err := r.Apply(t.Context(), mvcc.WriteOptions{}, &kv.Set{Key: "x"}); err != nil {
				failed++
			}
			// A successful request that needs no leader does not show that the server has one.
			if _, err := r.Query(t.Context(), mvcc.ReadOptions{Mode: mvcc.Stale}, []byte("q")); err != nil {
				t.Fatal(err)
			}
			r.Servers.Served(first)
			time.Sleep(time.Second)
		}
		if failed > 1 {
			t.Errorf("%d of 600 writes failed", failed)
		}
		if probes := cut.probes.Load(); probes < 600/60 || probes > 600/20 {
			t.Errorf("the server was tried %d times in ten minutes", probes)
		}
		cut.cut.Store(false)
		for range 40 {
			r.Servers.List()
			time.Sleep(time.Second)
		}
		if now := r.Servers.List()[0]; now != first {
			t.Errorf("%s comes first, and %s has a leader again", now, first)
		}
	})
}

// A new write goes to another server if earlier writes have been pending at the first one for a
// long time.
func TestWritesLeaveAServerThatHoldsThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newStore(twoServers{}, testHold)
		r.Calls = newCutOff(r.Servers.choose(time.Now())[0])
		const each = 100 * time.Millisecond
		var failed atomic.Int64
		var group sync.WaitGroup
		for range 600 {
			group.Go(func() {
				if _, err := r.Apply(t.Context(), mvcc.WriteOptions{}, &kv.Set{Key: "x"}); err != nil {
					failed.Add(1)
				}
			})
			time.Sleep(each)
		}
		group.Wait()
		if most := int64(hedgeDelay/each) + 2; failed.Load() > most {
			t.Errorf("%d of 600 writes failed, want %d at most", failed.Load(), most)
		}
		if n := len(r.Servers.pendingWrites); n != 0 {
			t.Errorf("changes are counted as under way at %d servers", n)
		}
	})
}

// cutOff is a fake Caller for two servers, one of which has no leader while cut is set.
type cutOff struct {
	deafCaller
	which  string
	cut    atomic.Bool
	probes atomic.Int64
}

func newCutOff(which string) *cutOff {
	c := &cutOff{which: which}
	c.cut.Store(true)
	return c
}

func (c *cutOff) Apply(_ context.Context, to string, _ *rpc.ApplyRequest) ([]byte, error) {
	if c.cut.Load() && to == c.which {
		time.Sleep(testHold)
		return nil, &mvcc.Error{Code: mvcc.NoLeader, Text: "No cluster leader"}
	}
	return state.EncodeResult(state.Result{OK: true})
}

func (c *cutOff) Query(ctx context.Context, to string, q *rpc.QueryRequest, each func(rpc.Reply) error) error {
	if c.cut.Load() && to == c.which && q.Options.Mode != mvcc.Stale {
		c.probes.Add(1)
		select {
		case <-time.After(testHold):
		case <-ctx.Done():
			return ctx.Err()
		}
		return &mvcc.Error{Code: mvcc.NoLeader, Text: "No cluster leader"}
	}
	return each(rpc.Reply{})
}

// brokenCaller is a fake Caller for which one server fails with err. It counts the calls.
type brokenCaller struct {
	deafCaller
	which string
	err   error
	asked int
}

func (c *brokenCaller) Apply(_ context.Context, to string, _ *rpc.ApplyRequest) ([]byte, error) {
	if to == c.which {
		c.asked++
		return nil, c.err
	}
	return state.EncodeResult(state.Result{OK: true})
}

// A write that may have taken effect is not retried. Its error explains that, and the next write
// goes to another server.
func TestUncertainWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, c := range []struct {
			err  error
			says string
		}{
			{&rpc.Silence{To: "x", For: 1234 * time.Millisecond}, "server %s has been unresponsive for 1.2s"},
			{fmt.Errorf("the call to server \"%%s\" ended: %w", context.DeadlineExceeded), "server %s did not respond in time"},
			{fmt.Errorf("the call ended: %w", context.Canceled), "server %s lost leadership or became unreachable before it responded"},
		} {
			r := newStore(twoServers{}, testHold)
			b := &brokenCaller{which: r.Servers.choose(time.Now())[0], err: c.err}
			r.Calls = b
			_, err := r.Apply(t.Context(), mvcc.WriteOptions{}, &kv.Set{Key: "x"})
			want := strings.ReplaceAll(c.says, "%s", b.which) + ": the change may still take effect, so read it back before retrying"
			if mvcc.CodeOf(err) != mvcc.Timeout || err.Error() != want || b.asked != 1 {
				t.Errorf("after %d tries: %v\nwant: %s", b.asked, err, want)
			}
			for range 3 {
				if _, err := r.Apply(t.Context(), mvcc.WriteOptions{}, &kv.Set{Key: "x"}); err != nil || b.asked != 1 {
					t.Errorf("the next write asked it again: %v", err)
				}
			}
		}
	})
}

// A follower retries a write after an error with the code NoLeader. The error for a lost response
// must therefore have another code, because that write may have taken effect.
func TestForwardedWriteIsUncertain(t *testing.T) {
	for _, cause := range []error{&rpc.Silence{To: "leader", For: time.Second}, context.DeadlineExceeded, io.ErrUnexpectedEOF} {
		s := newStore(twoServers{}, testHold)
		s.Calls = &brokenCaller{which: "leader", err: cause}
		if _, err := s.ApplyAt(t.Context(), "leader", mvcc.WriteOptions{}, nil); mvcc.CodeOf(err) != mvcc.Timeout {
			t.Errorf("%v: got %v with the code %v", cause, err, mvcc.CodeOf(err))
		}
	}
}

func TestUncertainNamesWhyTheCallWasCanceled(t *testing.T) {
	for cause, want := range map[error]string{
		context.Canceled: "the request was canceled before the server responded",
		rpc.ErrDeposed:   "the server lost leadership or became unreachable before it responded",
	} {
		ctx, cancel := context.WithCancelCause(t.Context())
		cancel(cause)
		if err := newStore(twoServers{}, testHold).Uncertain(ctx, "", ctx.Err()); !strings.HasPrefix(err.Error(), want) {
			t.Errorf("got %q, want %q", err, want)
		}
	}
}

func TestWriteMovesOnAfterAQuickRefusal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStore(twoServers{}, testHold)
		s.Calls = &brokenCaller{which: s.Servers.List()[0], err: &mvcc.Error{Code: mvcc.NoLeader}}
		if result, err := s.Apply(t.Context(), mvcc.WriteOptions{}, &kv.Set{Key: "x"}); err != nil || !result.OK {
			t.Errorf("got %+v, %v", result, err)
		}
	})
}

// A server that reports a timeout may be cut off from the leader, and would hold the next write too.
func TestWriteAfterATimeoutFindsAServerWithALeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStore(twoServers{}, testHold)
		first := s.Servers.List()[0]
		s.Calls = newCutOff(first)
		s.noteUnknownOutcome(first, &mvcc.Error{Code: mvcc.Timeout})
		began := time.Now()
		if _, err := s.Apply(t.Context(), mvcc.WriteOptions{}, &kv.Set{Key: "x"}); err != nil || time.Since(began) >= testHold {
			t.Errorf("got %v after %v", err, time.Since(began))
		}
	})
}

func TestCallToAStoppingServerIsUncertain(t *testing.T) {
	s := newStore(twoServers{}, testHold)
	for code, want := range map[mvcc.Code]mvcc.Code{mvcc.ShuttingDown: mvcc.Timeout, mvcc.Denied: mvcc.Denied} {
		if err := s.UncertainCall(t.Context(), "a", &mvcc.Error{Code: code}); mvcc.CodeOf(err) != want {
			t.Errorf("code %v: got the code %v, want %v", code, mvcc.CodeOf(err), want)
		}
	}
}

// replyingCaller responds to every call with one body.
type replyingCaller struct {
	deafCaller
	body []byte
}

func (c replyingCaller) Apply(context.Context, string, *rpc.ApplyRequest) ([]byte, error) {
	return c.body, nil
}

func (c replyingCaller) Query(_ context.Context, _ string, _ *rpc.QueryRequest, each func(rpc.Reply) error) error {
	return each(rpc.Reply{Body: c.body})
}

func TestResponsesReachTheCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStore(twoServers{}, testHold)
		s.Calls = replyingCaller{body: []byte{7: 42}}
		if index, err := s.Committed(t.Context(), "a", false); index != 42 || err != nil {
			t.Errorf("Committed returned %d, %v", index, err)
		}
		if body, err := s.Operate(t.Context(), "", nil); len(body) != 8 || err != nil {
			t.Errorf("Operate returned %v, %v", body, err)
		}
		rejection, err := state.EncodeResult(state.Result{Err: &mvcc.Error{Code: mvcc.Invalid, Text: "rejected"}})
		if err != nil {
			t.Fatal(err)
		}
		s.Calls = replyingCaller{body: rejection}
		if _, err := s.Apply(t.Context(), mvcc.WriteOptions{}, &kv.Set{Key: "x"}); mvcc.CodeOf(err) != mvcc.Invalid {
			t.Errorf("Apply returned %v", err)
		}
	})
}
