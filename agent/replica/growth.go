package replica

import (
	"context"
	"fmt"
	"math"
	"runtime"
	"strings"
	"sync"
	"time"

	"github.com/muster-sd/muster/agent/coalesce"
	"github.com/muster-sd/muster/agent/memory"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/kv"
	"github.com/muster-sd/muster/kv/mvcc"
	"github.com/muster-sd/muster/kv/znode"
)

// growthGuard refuses writes that add data once the smallest server is nearly out of memory. Only the
// leader decides, before the log, so servers of different sizes do not diverge.
type growthGuard struct {
	// pending holds the estimated growth of the writes in flight. Close to a ceiling, it lets them
	// pass one at a time.
	pending *memory.Budget
	reaping coalesce.Group[struct{}]

	mu      sync.Mutex
	checked time.Time
	epoch   uint64
	own     memory.Limit
	// lowest is the limit of the server with the least memory.
	lowest memory.Limit
	// oversized is set if the data was too large for its limit when this server first saw both, and has
	// not been within it since.
	oversized bool
	heap      int64 // live bytes
	collected time.Time
	warned    time.Time
}

// headroom is how much a view may still grow.
type headroom struct {
	// application is what any data may add, and discovery what registrations, sessions and tokens may add.
	application, discovery int64
	// ceiling is the size of the data at which application is used up, under limit.
	ceiling int64
	limit   memory.Limit
	// heap is the live heap if that is why growth stops, and otherwise zero.
	heap int64
}

// lacks reports whether there is no room for a kind of growth.
func (r headroom) lacks(g state.Growth) bool {
	return (g == state.ApplicationGrowth && r.application <= 0) || (g == state.DiscoveryGrowth && r.discovery <= 0)
}

// headroom returns how much v may grow.
func (s *Store) headroom(v *state.View) headroom {
	g := &s.growth
	g.mu.Lock()
	defer g.mu.Unlock()
	if first := g.checked.IsZero() || g.epoch != v.Line(); first || time.Since(g.checked) >= memoryInterval {
		s.measureMemory(v, first)
	}
	g.oversized = g.oversized && v.Bytes() >= g.lowest.Data()
	r := headroom{ceiling: g.lowest.Data(), limit: g.lowest}
	if g.oversized {
		r.ceiling = g.lowest.Oversized()
	}
	// Application data above the ceiling does not reduce the room for discovery.
	application := min(v.Bytes()-v.DiscoveryBytes(), r.ceiling)
	r.application, r.discovery = r.ceiling-v.Bytes(), r.ceiling+g.lowest.Discovery()-application-v.DiscoveryBytes()
	if excess := g.heap - g.own.Heap(); excess > 0 {
		r.application, r.limit, r.heap = 0, g.own, g.heap
		r.discovery = min(r.discovery, g.own.Discovery()/2-excess)
	}
	return r
}

// measureMemory reads the limits and the heap size. first is set for the first view of an epoch.
func (s *Store) measureMemory(v *state.View, first bool) {
	g, previous := &s.growth, s.growth.lowest
	g.checked, g.epoch = time.Now(), v.Line()
	g.own, g.lowest = s.Memory()
	if first || g.lowest.Bytes < previous.Bytes {
		// Such data predates the ceiling, or the servers were given less memory.
		above := func(bytes, ceiling int64) bool { return bytes > ceiling/100*oversizedPercent }
		g.oversized = !strings.HasPrefix(g.lowest.Source, memory.Configured) &&
			(above(v.Bytes()-v.DiscoveryBytes(), g.lowest.Data()) || above(v.Bytes(), g.lowest.Data()+g.lowest.Discovery()))
	}
	history := s.Machine.History()
	g.heap = s.LiveHeap()
	if g.heap > g.own.Heap() && time.Since(g.collected) >= collectInterval {
		// The history and the caches give way before a write is refused.
		history.Limit(1)
		s.Caches.Shrink()
		runtime.GC()
		g.heap, g.collected = s.LiveHeap(), time.Now()
	}
	// So do slow readers of old versions. Their own limit is an estimate, which the heap can reach first.
	for g.heap > g.own.Heap() && s.Node.Leading() && s.Budget.Reclaim(g.heap-g.own.Heap()) {
		runtime.GC()
		g.heap, g.collected = s.LiveHeap(), time.Now()
	}
	history.Limit(int(min(g.own.Bytes/historyShare, state.MaxHistoryBytes)))
}

// Ceiling returns the size of [state.View.Bytes] at which application data stops growing while this server leads.
func (s *Store) Ceiling() int64 {
	if s.Ready() != nil { // the size at the start is not known yet
		_, lowest := s.Memory()
		return lowest.Data()
	}
	v := s.Machine.View()
	r := s.headroom(v)
	if r.heap > 0 && s.Node.Leading() { // only the leader's heap stops growth
		return min(v.Bytes(), r.ceiling)
	}
	return r.ceiling
}

// Full returns an error if this server leads, and KV, etcd and ZooKeeper data must not grow.
func (s *Store) Full() error { return s.full(state.ApplicationGrowth) }

// DiscoveryFull is like [Store.Full] for registrations, sessions and tokens.
func (s *Store) DiscoveryFull() error { return s.full(state.DiscoveryGrowth) }

func (s *Store) full(g state.Growth) error {
	if !s.Node.Leading() {
		return nil
	}
	v := s.Machine.View()
	r := s.headroom(v)
	if !r.lacks(g) {
		return nil
	}
	allowed := r.ceiling
	if g == state.DiscoveryGrowth {
		allowed += r.limit.Discovery()
	}
	used := fmt.Sprintf("the data takes %d bytes", v.Bytes())
	if r.heap > 0 {
		used, allowed = fmt.Sprintf("the leader's heap takes %d bytes", r.heap), r.limit.Heap()
	}
	err := &mvcc.Error{Code: mvcc.DiskFull, Text: fmt.Sprintf(
		"%s: %s, and a memory limit of %d bytes (%s) allows %d; give the servers more memory, or delete data: %v",
		mvcc.TextMemoryFull, used, r.limit.Bytes, r.limit.Source, allowed, v.LargestStores())}
	s.growth.mu.Lock()
	defer s.growth.mu.Unlock()
	if time.Since(s.growth.warned) >= rateLogInterval {
		s.growth.warned = time.Now()
		s.Logger.Warn("refusing writes that add data", "error", err)
	}
	return err
}

// nextHeadroom returns the bytes up to the next ceiling.
func (s *Store) nextHeadroom() int64 {
	r := s.headroom(s.Machine.View())
	if r.application > 0 {
		return r.application
	}
	return r.discovery
}

// executeWithin executes a client's request unless it adds data that does not fit.
func (s *Store) executeWithin(ctx context.Context, r request) (state.Result, error) {
	write, zookeeper := r.cmd.(*znode.Write)
	if !zookeeper && !state.MayGrow(r.cmd) {
		return s.execute(ctx, r)
	}
	if bytes := entryGrowth * len(r.entry); bytes > memory.Small && s.nextHeadroom() > 0 {
		reservation, err := s.growth.pending.Reserve(ctx, memory.Claim{Bytes: bytes})
		if err != nil {
			return state.Result{}, err
		}
		defer reservation.Release()
	}
	v := s.Machine.View()
	room := s.headroom(v)
	if v.ReclaimableBytes() > max(room.application, room.ceiling/tombstoneShare) {
		_, _ = s.growth.reaping.Do(ctx) // the write does not depend on it
	}
	if room.application > 0 {
		return s.execute(ctx, r)
	}
	changed := room.discovery <= 0 && state.ShortenOutputs(r.cmd)
	if growth := v.Growth(r.cmd); room.lacks(growth) {
		if err := s.full(growth); err != nil {
			return state.Result{}, err
		}
	}
	// A ZooKeeper entry holds the requests of many clients. Its quota refuses growth for each.
	if zookeeper && s.Full() != nil {
		r.cmd, changed = &znode.Write{Batches: write.Batches, Quota: 1}, true
	}
	if changed {
		var err error
		r.entry, err = state.Encode(r.cmd, s.Now().UnixMilli(), r.origin)
		if err != nil {
			return state.Result{}, err
		}
	}
	return s.execute(ctx, r)
}

// reapAll removes the KV store's tombstones early. Blocking queries miss no deletion, because marks keep
// their indexes.
func (s *Store) reapAll(ctx context.Context) (struct{}, error) {
	index := s.Machine.View().KV.Reapable(math.MaxInt64)
	if index == 0 {
		return struct{}{}, nil
	}
	return struct{}{}, s.ApplyOwn(ctx, mvcc.WriteOptions{Origin: mvcc.Origin{Endpoint: "leader"}}, &kv.Reap{Index: index})
}

// CheckRestore returns an error if some server could not hold a restored state, and extra bytes, beside the
// current state.
func (s *Store) CheckRestore(restored *state.View, extra int64) error {
	own, lowest := s.Memory()
	if own.Bytes == lowest.Bytes && own.Source != memory.Configured && extra == 0 {
		return nil // this server has loaded the state within that limit, which is better evidence than an estimate
	}
	current := s.Machine.View().Bytes()
	if need := current + restored.Bytes() + extra; need > lowest.Usable() {
		return &mvcc.Error{Code: mvcc.TooLarge, Text: fmt.Sprintf(
			"not enough memory to restore the snapshot: it needs %d bytes, %d of them for the current data, and a memory limit of %d bytes (%s) allows %d; restore into an empty cluster, or add memory",
			need, current, lowest.Bytes, lowest.Source, lowest.Usable())}
	}
	return nil
}
