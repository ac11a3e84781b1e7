package recursor

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/miekg/dns"
)

var errReached = errors.New("the query has reached the server")

// slowClient returns a Client for a synctest bubble, and a counter of the upstream queries that it
// has started. Each such query fails with errReached after the delay, and opens no socket.
func slowClient(t *testing.T, delay time.Duration) (*Client, *atomic.Int32) {
	r := New(Config{Hosts: []string{"resolver.test:53"}, Timeout: time.Minute, Logger: slog.New(slog.DiscardHandler)})
	t.Cleanup(r.Close)
	started := new(atomic.Int32)
	r.lookup = func(ctx context.Context, _, _ string) ([]netip.Addr, error) {
		started.Add(1)
		select {
		case <-time.After(delay):
		case <-ctx.Done():
		}
		return nil, errReached
	}
	return r, started
}

// fillSlots starts the maximum number of upstream queries (maxFlights), with no client waiting for
// them.
func fillSlots(r *Client) {
	for i := range maxFlights {
		r.tryJoin(flightKey{question: about(fmt.Sprintf("%d.busy.example.com.", i))})
	}
}

func TestBurstWaitsForSlots(t *testing.T) {
	const delay = queueTimeout / 2
	synctest.Test(t, func(t *testing.T) {
		r, started := slowClient(t, delay)
		began := time.Now()
		var clients sync.WaitGroup
		for i := range maxWaiting {
			clients.Go(func() {
				if _, err := r.Ask(t.Context(), about(fmt.Sprintf("%d.example.com.", i)), false); !errors.Is(err, errReached) {
					t.Errorf("query %d: %v", i, err)
				}
			})
		}
		synctest.Wait()
		if n := started.Load(); n != maxFlights {
			t.Errorf("%d queries are in flight, want %d", n, maxFlights)
		}
		if _, err := r.Ask(t.Context(), about("www.example.com."), false); !errors.Is(err, errWaiting) {
			t.Errorf("a query that found the queue full got %v", err)
		}
		clients.Wait()
		if took := time.Since(began); took != 2*delay {
			t.Errorf("the burst took %v, want %v", took, 2*delay)
		}
	})
}

func TestQueuedDuplicatesShareOneSlot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, started := slowClient(t, loopProbeDelay/2)
		fillSlots(r)
		var clients sync.WaitGroup
		for range 3 {
			clients.Go(func() { _, _ = r.Ask(t.Context(), about("www.example.com."), false) })
		}
		clients.Wait()
		if n := started.Load() - maxFlights; n != 1 || len(r.slots) != 0 {
			t.Errorf("the duplicates started %d flights, and left %d slots taken", n, len(r.slots))
		}
	})
}

func TestHowLongAQueryWaitsForASlot(t *testing.T) {
	const ttl, silence = time.Minute, 10 * time.Second
	for name, c := range map[string]struct {
		cachedAge, slotFreeAfter, deadline time.Duration
		failing                            bool
		wantWait                           time.Duration
		wantErr                            error
	}{
		"silent server":    {wantWait: queueTimeout, wantErr: errBusy},
		"failing server":   {failing: true, wantErr: errBusy},
		"early deadline":   {deadline: time.Millisecond, wantWait: time.Millisecond, wantErr: context.DeadlineExceeded},
		"unexpired answer": {cachedAge: ttl / 2},
		"expired answer":   {cachedAge: 2 * ttl, wantWait: queueTimeout},
		"slow refresh":     {cachedAge: 2 * ttl, slotFreeAfter: queueTimeout / 2, wantWait: refreshTimeout},
	} {
		synctest.Test(t, func(t *testing.T) {
			r, _ := slowClient(t, silence)
			ctx, q := t.Context(), about("www.example.com.")
			if c.cachedAge > 0 {
				a, err := newAnswer(replyTo(q.message(), dns.RcodeSuccess, "www.example.com. 60 IN A 192.0.2.1"), q, time.Now().Add(-c.cachedAge))
				if err != nil {
					t.Fatal(err)
				}
				r.store(q, a)
			}
			if c.slotFreeAfter > 0 {
				r.slots <- struct{}{}
				time.AfterFunc(c.slotFreeAfter, func() { <-r.slots })
			}
			fillSlots(r)
			if c.failing {
				r.servers[0].failed(time.Now(), errTimeout)
			}
			if c.deadline > 0 {
				var cancel context.CancelFunc
				ctx, cancel = context.WithTimeout(ctx, c.deadline)
				defer cancel()
			}
			began := time.Now()
			_, err := r.Ask(ctx, q, false)
			if waited := time.Since(began); waited != c.wantWait || !errors.Is(err, c.wantErr) {
				t.Errorf("%s: got %v after %v, want %v after %v", name, err, waited, c.wantErr, c.wantWait)
			}
		})
	}
}
