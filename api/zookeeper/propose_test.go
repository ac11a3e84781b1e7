package zookeeper

import (
	"context"
	"fmt"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/internal/limit/fair"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv/znode"
)

// entryStore records the source and size of each log entry. It does not execute entries that
// several connections share, and returns refusal for them, which may be nil.
type entryStore struct {
	Store
	limited bool
	refusal error
	mu      sync.Mutex
	entries map[string]int
}

func (s *entryStore) Limited() bool { return s.limited }

func (s *entryStore) Write(ctx context.Context, _ string, c *znode.Write) (*znode.Written, error) {
	time.Sleep(10 * time.Millisecond)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.entries[fmt.Sprint(fair.Source(ctx), "*", len(c.Batches))]++; len(c.Batches) > 1 {
		return new(znode.Written), s.refusal
	}
	return &znode.Written{Outcomes: make([]znode.Outcome, 1)}, nil
}

type socketFrom struct {
	net.Conn
	address string
}

func (s socketFrom) RemoteAddr() net.Addr { return &net.UnixAddr{Name: s.address} }

func TestSharedEntries(t *testing.T) {
	const alone = "map[a:1*1:1 a:2*1:1 a:2*2:1 b:1*1:1]"
	for _, test := range []struct {
		store *entryStore
		want  string
	}{
		{&entryStore{}, alone},
		{&entryStore{refusal: &mvcc.Error{Code: mvcc.Expired}}, alone},
		{&entryStore{refusal: &mvcc.Error{Code: mvcc.RetryLater}}, alone},
		{&entryStore{refusal: &mvcc.Error{Code: mvcc.Timeout}}, "map[a:1*1:1 a:2*2:1]"},
		{&entryStore{limited: true}, "map[a:1*1:1 a:2*1:1 b:1*1:1]"},
	} {
		synctest.Test(t, func(t *testing.T) {
			test.store.entries = map[string]int{}
			s := New(Config{Store: test.store, Budget: testBudget()})
			s.writes.Send = func(_ string, p []*proposal) ([]znode.Written, error) { return s.sendBatches(t.Context(), p) }
			var clients sync.WaitGroup
			for _, address := range []string{"a:1", "a:2", "a:3", "b:1"} {
				c := &conn{server: s, socket: socketFrom{address: address}}
				c.ctx, c.close = context.WithCancelCause(context.WithValue(t.Context(), fair.SourceKey{}, address))
				clients.Go(func() {
					c.submit(&proposal{ctx: c.ctx, batch: znode.Batch{Requests: make([]znode.Request, 1)}, deadline: time.Now().Add(time.Minute)}, 1)
				})
				if synctest.Wait(); address == "a:3" {
					c.close(nil)
				}
			}
			if clients.Wait(); fmt.Sprint(test.store.entries) != test.want {
				t.Errorf("refusal %v, limited %t: got %v, want %s", test.store.refusal, test.store.limited, test.store.entries, test.want)
			}
		})
	}
}
