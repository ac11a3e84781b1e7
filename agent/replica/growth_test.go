package replica

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/limit/memory"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv"
)

// The leader has ample memory and 1 MB of data when it learns the limit of a smaller server.
func TestSmallestServerLimitsGrowth(t *testing.T) {
	for name, c := range map[string]struct {
		lowest memory.Limit
		full   bool
	}{
		"below the ceiling":       {memory.Limit{Bytes: 6e6, Source: "the cgroup"}, false},
		"just above it":           {memory.Limit{Bytes: 4.9e6, Source: "the cgroup"}, true},
		"older, larger data":      {memory.Limit{Bytes: 2e6, Source: "the cgroup"}, false},
		"older data at the limit": {memory.Limit{Bytes: 1.2e6, Source: "the cgroup"}, true},
		"a configured limit":      {memory.Limit{Bytes: 2e6, Source: memory.Configured + " of server b"}, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newLeader(t)
				if _, err := apply(t.Context(), s, &kv.Set{Key: "old", Value: make([]byte, 1e6)}); err != nil {
					t.Fatal(err)
				}
				s = New(s.Config)
				s.Memory = memoryLimits{memory.None, c.lowest}
				_, err := apply(t.Context(), s, &kv.Set{Key: "new"})
				if full := mvcc.CodeOf(err) == mvcc.DiskFull && strings.Contains(err.Error(), c.lowest.Source); full != c.full || !full && err != nil {
					t.Errorf("a new key: got %v", err)
				}
				if _, err := apply(t.Context(), s, &kv.Delete{Key: "old"}); err != nil || s.Full() != nil {
					t.Errorf("a delete: got %v, and then %v", err, s.Full())
				}
			})
		})
	}
}

func newLimitedLeader(t *testing.T, limit memory.Limit) *Store {
	s := newLeader(t)
	s.Memory, s.LiveHeap = memoryLimits{limit, limit}, func() int64 { return 0 }
	return New(s.Config)
}

// fillWith applies commands until one is refused, and returns their number and the refusal.
func fillWith(t *testing.T, s *Store, command func(i int) any) (int, string) {
	t.Helper()
	for i := range 10_000 {
		if _, err := apply(t.Context(), s, command(i)); mvcc.CodeOf(err) == mvcc.DiskFull {
			return i, err.Error()
		} else if err != nil {
			t.Fatal(err)
		}
	}
	t.Fatal("no command was refused")
	return 0, ""
}

func newKey(i int) any { return &kv.Set{Key: fmt.Sprint("fill/", i), Value: make([]byte, 2000)} }

func newInstance(i int) any {
	return &health.Register{
		Node: catalog.Node{Name: "n", Address: "192.0.2.1"}, Service: &catalog.Service{ID: fmt.Sprint("web", i), Name: "web"}}
}

func TestDiscoveryHasItsOwnRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limit := memory.Limit{Bytes: 2e6, Source: memory.Configured}
		s := newLimitedLeader(t, limit)
		if _, text := fillWith(t, s, newKey); s.Machine.View().Bytes() < limit.Data() || !strings.Contains(text, "in the KV store (to free them: muster kv delete") {
			t.Errorf("keys were refused at %d bytes: %s", s.Machine.View().Bytes(), text)
		}
		if _, text := fillWith(t, s, newInstance); s.Machine.View().DiscoveryBytes() < limit.Discovery() || !strings.Contains(text, "in the catalog") {
			t.Errorf("instances were refused at %d bytes: %s", s.Machine.View().DiscoveryBytes(), text)
		}
		failure := newInstance(0).(*health.Register)
		failure.Checks = []health.Check{{ID: "probe", ServiceID: "web0", Output: strings.Repeat("x", 100_000)}}
		if _, err := apply(t.Context(), s, failure); err != nil || len(s.Machine.View().Health.Check("n", "probe").Output) != 4096 {
			t.Errorf("a failed check: %v", err)
		}
	})
}

func TestLessDataCausesNoRefusal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newLeader(t)
		for i := range 260 {
			if _, err := apply(t.Context(), s, newKey(i)); err != nil {
				t.Fatal(err)
			}
		}
		limit := memory.Limit{Bytes: 2e6, Source: "the cgroup"}
		s.Memory, s.LiveHeap = memoryLimits{limit, limit}, func() int64 { return 0 }
		s = New(s.Config)
		for i := range 130 {
			_, err := apply(t.Context(), s, newKey(i+1000))
			for _, key := range []int{i + 1000, i} {
				_, _ = apply(t.Context(), s, &kv.Delete{Key: fmt.Sprint("fill/", key)})
			}
			if err != nil {
				t.Fatalf("with %d bytes of %d: %v", s.Machine.View().Bytes(), limit.Data(), err)
			}
		}
	})
}

func TestTombstonesGiveWay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limit := memory.Limit{Bytes: 2e5, Source: memory.Configured}
		s := newLimitedLeader(t, limit)
		set(t, s, "watched", "")
		_, seen := now(t, s, "watched")
		for i := range 500 {
			key := fmt.Sprint("job/", i)
			if i == 0 {
				key = "watched"
			}
			set(t, s, key, "")
			if _, err := apply(t.Context(), s, &kv.Delete{Key: key}); err != nil {
				t.Fatal(err)
			}
		}
		if held := s.Machine.View().ReclaimableBytes(); held > limit.Data()*11/10 {
			t.Errorf("tombstones take %d bytes", held)
		}
		began := time.Now()
		if e, _, err := readKey(t.Context(), s, mvcc.ReadOptions{Index: seen.Index, Wait: time.Minute}, &kv.Get{Key: "watched"}); e != nil || err != nil || time.Since(began) > time.Second {
			t.Errorf("a blocking query learned of the deletion after %v: %v, %v", time.Since(began), e, err)
		}
	})
}

func TestFullHeapStopsGrowthUnderAConfiguredLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limit := memory.Limit{Bytes: 512 << 20, Source: memory.Configured}
		s := newLimitedLeader(t, limit)
		set(t, s, "a", "1")
		set(t, s, "a", "2")
		s.LiveHeap = func() int64 { return limit.Heap() + 1 }
		time.Sleep(memoryInterval)
		if n, text := fillWith(t, s, newKey); n != 0 || !strings.Contains(text, "the leader's heap") || s.Machine.History().Bytes() != 0 {
			t.Errorf("%d keys were accepted, and the history keeps %d bytes: %s", n, s.Machine.History().Bytes(), text)
		}
		if _, err := apply(t.Context(), s, newInstance(0)); err != nil {
			t.Error(err)
		}
	})
}

func TestBlockingQueriesAreCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newLeader(t)
		s.Budget = memory.NewAgentBudget(func() memory.Limit { return memory.Limit{Bytes: 1} })
		set(t, s, "key", "")
		_, meta := now(t, s, "key")
		var refused atomic.Int64
		block := func(token string) {
			o := mvcc.ReadOptions{Index: meta.Index, Wait: time.Minute, Token: token}
			if _, _, err := readKey(t.Context(), s, o, &kv.Get{Key: "key"}); mvcc.CodeOf(err) == mvcc.RetryElsewhere {
				refused.Add(1)
			}
		}
		for range 2000 {
			go block("")
		}
		synctest.Wait()
		before := refused.Load()
		block("another")
		if synctest.Wait(); before == 0 || refused.Load() != before || s.Budget.Clients().Usage().Bytes != 0 {
			t.Errorf("%d refusals, then %d; %+v", before, refused.Load(), s.Budget.Clients().Usage())
		}
	})
}

func TestOutdatedReadersGiveWayBeforeWrites(t *testing.T) {
	const mib = 1 << 20
	limit := memory.Limit{Bytes: 512 * mib, Source: memory.Configured}
	for name, c := range map[string]struct {
		// outlasted has one element for each reader. It is the amount of data, in MiB, that was
		// replaced after that reader's start and before the next reader's.
		outlasted []int64
		excess    int64 // MiB above the heap limit
		collected bool  // whether a collection was just forced
		retired   bool  // whether Retire has just aborted the readers
		stuck     bool  // whether the readers ignore an abort
		aborted   int64
		refused   bool
	}{
		"a stalled backup":              {outlasted: []int64{180}, excess: 3, aborted: 1},
		"just after a collection":       {outlasted: []int64{180}, excess: 3, collected: true, aborted: 1},
		"aborted, but not collected":    {outlasted: []int64{180}, excess: 3, collected: true, retired: true, aborted: 1},
		"a newer reader continues":      {outlasted: []int64{170, 10}, excess: 3, aborted: 1},
		"both readers are in the way":   {outlasted: []int64{60, 40}, excess: 70, aborted: 2},
		"the heap has room":             {outlasted: []int64{180}},
		"a reader of current data":      {outlasted: []int64{2}, excess: 1, refused: true},
		"an abort would not be enough":  {outlasted: []int64{10}, excess: 50, refused: true},
		"a reader that does not finish": {outlasted: []int64{180}, excess: 3, stuck: true, aborted: 1, refused: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newLimitedLeader(t, limit)
				s.Budget = memory.NewAgentBudget(func() memory.Limit { return limit })
				var heap atomic.Int64
				heap.Store(limit.Heap() + c.excess*mib)
				s.LiveHeap = heap.Load
				if c.collected {
					_ = s.Full()
				}
				for _, size := range c.outlasted {
					var pin *memory.Reservation
					pin = s.Budget.Pin(func() {
						if !c.stuck { // a reader ends some time after its abort
							time.AfterFunc(time.Millisecond, func() { heap.Add(-size * mib); pin.Release() })
						}
					})
					s.Budget.Retire(size*mib, func() int64 { return limit.Outdated(100*mib, heap.Load()) })
				}
				time.Sleep(memoryInterval)
				if c.retired {
					s.Budget.Retire(0, func() int64 { return 0 })
				}
				_, err := apply(t.Context(), s, newKey(0))
				if aborted := s.Budget.Usage().Aborted; aborted != c.aborted || (err != nil) != c.refused {
					t.Errorf("%d readers were aborted, want %d; the write returned %v", aborted, c.aborted, err)
				}
			})
		})
	}
}

func TestBatchMustFitIntoMemory(t *testing.T) {
	for _, c := range []struct {
		limit           int64
		keys, valueSize int
		verb            kv.Verb
		fits            bool
	}{
		{256 << 20, 25_000, 450, "set", true},
		{160 << 20, 25_000, 450, "set", false},
		{160 << 20, 24, 500_000, "set", true},
		{96 << 20, 24, 500_000, "set", false},
		{96 << 20, 25_000, 0, "delete", true},
		{8 << 20, 4, 500_000, "set", true},
	} {
		batch := new(health.Transaction)
		for i := range c.keys {
			batch.Ops = append(batch.Ops, health.TxnOp{KV: &kv.TxnOp{Verb: c.verb, Key: fmt.Sprint("app/", i), Value: make([]byte, c.valueSize)}})
		}
		_, err := apply(t.Context(), newLimitedLeader(t, memory.Limit{Bytes: c.limit, Source: "test"}), batch)
		if refused := mvcc.CodeOf(err) == mvcc.TooLarge && strings.Contains(err.Error(), fmt.Sprint("memory limit of ", c.limit)); refused == c.fits || c.fits && err != nil {
			t.Errorf("%+v: %v", c, err)
		}
		if _, err := apply(t.Context(), newLimitedLeader(t, memory.Limit{Bytes: c.limit, Source: memory.Configured}), batch); err != nil {
			t.Errorf("%+v with a configured limit: %v", c, err)
		}
	}
}
