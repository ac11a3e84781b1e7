package forward

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/replica/subscription"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/agent/transport/method"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv"
)

// trickle reports the progress of a transfer once a second, for the given time.
func trickle(ctx context.Context, r *rpc.QueryRequest, takes time.Duration) error {
	for range takes / time.Second {
		if !backoff.Sleep(ctx, time.Second) {
			return ctx.Err()
		}
		r.Progress()
	}
	return nil
}

// slowLink is a fake Caller whose responses take a minute to arrive.
type slowLink struct {
	deafCaller
	stalls bool // the last part never arrives
}

func (c slowLink) Query(ctx context.Context, _ string, r *rpc.QueryRequest, each func(rpc.Reply) error) error {
	if r.Progress == nil { // a probe
		return each(rpc.Reply{})
	}
	if err := trickle(ctx, r, time.Minute); err != nil {
		return err
	}
	if c.stalls {
		<-ctx.Done()
		return ctx.Err()
	}
	body, _ := state.EncodeQueryResult([]string{"a"})
	return each(rpc.Reply{Body: body})
}

func TestResponseThatKeepsArrivingIsNotAbandoned(t *testing.T) {
	for _, mode := range []mvcc.Mode{mvcc.Stale, mvcc.Default} {
		synctest.Test(t, func(t *testing.T) {
			s, began := newStore(twoServers{}, 7*time.Second), time.Now()
			s.Calls = slowLink{}
			if _, _, err := s.Read(t.Context(), mvcc.ReadOptions{Mode: mode}, &kv.Keys{}); err != nil || time.Since(began) != time.Minute {
				t.Errorf("%v: got %v after %v", mode, err, time.Since(began))
			}
		})
	}
}

func TestResponseThatStallsTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, began := newStore(twoServers{}, 7*time.Second), time.Now()
		s.Calls = slowLink{stalls: true}
		_, err := s.askOne(t.Context(), "a", rpc.QueryRequest{Options: mvcc.ReadOptions{Mode: mvcc.Stale}})
		if !errors.Is(err, context.DeadlineExceeded) || time.Since(began) != time.Minute+staleReadTimeout {
			t.Errorf("got %v after %v", err, time.Since(began))
		}
	})
}

// slowSubscription is a fake Caller whose server, like a real one, accepts the next request of a
// subscription only after it has sent a batch. A batch with a result takes a minute to arrive.
type slowSubscription struct {
	deafCaller
	requests chan *subscription.Request
	opened   atomic.Int64
	stalls   bool // a batch with a result never arrives
}

func (c *slowSubscription) Query(ctx context.Context, _ string, r *rpc.QueryRequest, each func(rpc.Reply) error) error {
	request, err := subscription.DecodeRequest(r.Query[1:])
	if err != nil {
		return each(rpc.Reply{}) // a probe
	}
	if r.Query[0] == method.Resubscribe.Number {
		select {
		case c.requests <- request:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	c.opened.Add(1)
	out := subscription.Writer{Send: func(body []byte, more bool) error { return each(rpc.Reply{Body: body, More: more}) }}
	for {
		for _, q := range request.Add {
			if c.stalls {
				<-ctx.Done()
			}
			if err := trickle(ctx, r, time.Minute); err != nil {
				return err
			}
			result, _, _ := subscription.Diff(&subscription.Result{}, &catalog.Node{Name: "n"})
			out.Stream(&subscription.Event{Kind: subscription.Changed, Number: q.Number, Index: 5, Changed: 5}, result.Whole())
		}
		out.Write(&subscription.Event{Kind: subscription.Confirmed, Number: request.Serial, Index: 5})
		if err := out.Flush(); err != nil {
			return err
		}
		select {
		case request = <-c.requests:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// The reader's wait time ends while the first result is arriving, so the agent asks the server for a
// confirmation. Neither that request nor the reader may time out while the result makes progress.
func TestSubscriptionWaitsForABatchThatKeepsArriving(t *testing.T) {
	for _, stalls := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			calls := &slowSubscription{requests: make(chan *subscription.Request), stalls: stalls}
			s, began := newStore(twoServers{}, 7*time.Second), time.Now()
			s.Calls = calls
			s.Subscribe(t.Context())
			_, _, err := s.Read(t.Context(), mvcc.ReadOptions{Mode: mvcc.Stale, Index: 1, Wait: time.Second}, &catalog.NodeQuery{Name: "n"})
			took := time.Since(began)
			switch {
			case stalls && (err == nil || took != time.Second+s.Hold+callGrace):
				t.Errorf("a stalled batch gave %v after %v", err, took)
			case !stalls && (err != nil || took != time.Minute || calls.opened.Load() != 1):
				t.Errorf("a slow batch gave %v after %v and %d subscriptions", err, took, calls.opened.Load())
			}
		})
	}
}

// On a distant link, the first part of a large response takes several round trips.
func TestStaleReadWaitsForADistantServer(t *testing.T) {
	for roundTrip, wantTimeout := range map[time.Duration]bool{300 * time.Millisecond: true, 1200 * time.Millisecond: false} {
		synctest.Test(t, func(t *testing.T) {
			s, began := newStore(twoServers{}, 7*time.Second), time.Now()
			s.Calls, s.Timing = tardyCaller{takes: 3600 * time.Millisecond}, timing{1, roundTrip}
			_, err := s.askOne(t.Context(), "a", rpc.QueryRequest{Options: mvcc.ReadOptions{Mode: mvcc.Stale}})
			if (err != nil) != wantTimeout || (wantTimeout && time.Since(began) != staleReadTimeout) {
				t.Errorf("at a round trip of %v: got %v after %v", roundTrip, err, time.Since(began))
			}
		})
	}
}
