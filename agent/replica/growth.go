package replica

import (
	"context"
	"fmt"
	"math"
	"runtime"
	"strings"
	"sync"
	"time"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/coalesce"
	"github.com/muster-sd/muster/internal/limit/memory"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv"
	"github.com/muster-sd/muster/kv/znode"
)

// growthGuard refuses writes that add data once the server with the least memory is nearly full.
// Only the leader makes that decision, before a write enters the log. If each server decided when
// applying the write, servers with different amounts of memory would diverge.
type growthGuard struct {
	// pending reserves the estimated growth of the writes in flight. When the data is close to its
	// size limit, writes therefore pass one at a time.
	pending *memory.Budget
	reaping coalesce.Group[struct{}]

	mu      sync.Mutex
	checked time.Time
	epoch   uint64
	own     memory.Limit
	// lowest is the limit of the server with the least memory.
	lowest memory.Limit
	// oversized is set if the data was already above its size limit when this server first checked,
	// and has stayed above the limit since. While it is set, the server applies a higher limit.
	oversized bool
	heap      int64 // size of the live heap in bytes
	collected time.Time
	warned    time.Time
}

// headroom describes by how many bytes the replicated data may still grow.
type headroom struct {
	// application is the number of bytes that data of any kind may add. discovery is the number
	// that registrations, sessions and tokens may add, for which additional memory is reserved.
	application, discovery int64
	// ceiling is the data size at which writes of KV, etcd and ZooKeeper data are refused. limit is
	// the memory limit from which that size is derived.
	ceiling int64
	limit   memory.Limit
	// heap is the size of the live heap if the heap is too large for further growth, and otherwise
	// zero.
	heap int64
}

// lacks reports whether no space is left for the given kind of data.
func (r headroom) lacks(g state.Growth) bool {
	return (g == state.ApplicationGrowth && r.application <= 0) || (g == state.DiscoveryGrowth && r.discovery <= 0)
}

// headroom returns how many bytes of data may still be added to the state v.
func (s *Store) headroom(v *state.View) headroom {
	g := &s.growth
	g.mu.Lock()
	defer g.mu.Unlock()
	if first := g.checked.IsZero() || g.epoch != v.Epoch(); first || time.Since(g.checked) >= memoryInterval {
		s.measureMemory(v, first)
	}
	g.oversized = g.oversized && v.Bytes() >= g.lowest.Data()
	r := headroom{ceiling: g.lowest.Data(), limit: g.lowest}
	if g.oversized {
		r.ceiling = g.lowest.Oversized()
	}
	// Count the KV, etcd and ZooKeeper data only up to its size limit. An excess of that data must
	// not use up the space that is reserved for registrations, sessions and tokens.
	application := min(v.Bytes()-v.DiscoveryBytes(), r.ceiling)
	r.application, r.discovery = r.ceiling-v.Bytes(), r.ceiling+g.lowest.Discovery()-application-v.DiscoveryBytes()
	if excess := g.heap - g.own.Heap(); excess > 0 {
		r.application, r.limit, r.heap = 0, g.own, g.heap
		r.discovery = min(r.discovery, g.own.Discovery()/2-excess)
	}
	return r
}

// measureMemory reads the servers' memory limits and this server's heap size. first is set on the
// first call, and on the first call after a snapshot restore. The caller must hold s.growth.mu.
func (s *Store) measureMemory(v *state.View, first bool) {
	g, previous := &s.growth, s.growth.lowest
	g.checked, g.epoch = time.Now(), v.Epoch()
	g.own, g.lowest = s.Memory.MemoryLimits()
	if first || g.lowest.Bytes < previous.Bytes {
		// The data can be well above its size limit only if it was written by a release without
		// such limits, or if the servers were given less memory since.
		above := func(bytes, ceiling int64) bool { return bytes > ceiling/100*oversizedPercent }
		g.oversized = !strings.HasPrefix(g.lowest.Source, memory.Configured) &&
			(above(v.Bytes()-v.DiscoveryBytes(), g.lowest.Data()) || above(v.Bytes(), g.lowest.Data()+g.lowest.Discovery()))
	}
	history := s.Machine.History()
	g.heap = s.LiveHeap()
	if g.heap > g.own.Heap() && time.Since(g.collected) >= collectInterval {
		// Free the history of past views and the caches first, so that a write is refused only if
		// that is not enough.
		history.Limit(1)
		s.Caches.Shrink()
		runtime.GC()
		g.heap, g.collected = s.LiveHeap(), time.Now()
	}
	// If the heap is still too large, abort slow readers that keep old views in memory. They have
	// their own limit, but it is based on an estimate, so the heap can fill up before they reach
	// it.
	for g.heap > g.own.Heap() && s.Node.Leading() && s.Budget.Reclaim(g.heap-g.own.Heap()) {
		runtime.GC()
		g.heap, g.collected = s.LiveHeap(), time.Now()
	}
	history.Limit(int(min(g.own.Bytes/historyShare, state.MaxHistoryBytes)))
}

// Ceiling returns the data size, as measured by [state.View.Bytes], at which this server as the
// leader refuses writes that add KV, etcd or ZooKeeper data.
func (s *Store) Ceiling() int64 {
	if s.Ready() != nil { // the size of the data is not known yet
		_, lowest := s.Memory.MemoryLimits()
		return lowest.Data()
	}
	v := s.Machine.View()
	r := s.headroom(v)
	if r.heap > 0 && s.Node.Leading() { // a full heap stops growth only on the leader
		return min(v.Bytes(), r.ceiling)
	}
	return r.ceiling
}

// Full returns an error if this server is the leader, and there is no memory left for more KV, etcd
// or ZooKeeper data.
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

// nextHeadroom returns the number of bytes by which the data may grow until the next limit takes
// effect: first the limit for application data, and then the one for discovery data.
func (s *Store) nextHeadroom() int64 {
	r := s.headroom(s.Machine.View())
	if r.application > 0 {
		return r.application
	}
	return r.discovery
}

// executeWithin executes a client's request, unless the request would add data for which the
// servers have no memory left.
func (s *Store) executeWithin(ctx context.Context, r request) (state.Result, error) {
	write, zookeeper := r.cmd.(*znode.Write)
	if !zookeeper && !state.MayGrow(r.cmd) {
		return s.execute(ctx, r)
	}
	if batch, ok := r.cmd.(*health.Transaction); ok {
		if err := s.checkBatch(batch, len(r.entry)); err != nil {
			return state.Result{}, err
		}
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
		_, _ = s.growth.reaping.Do(ctx) // the write continues even if this fails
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
	// A ZooKeeper log entry holds the requests of many clients, so it cannot be refused as a whole.
	// Instead, set the entry's quota to one byte. The state machine then refuses just those
	// requests that add data.
	if zookeeper && s.Full() != nil {
		r.cmd, changed = &znode.Write{Batches: write.Batches, Quota: 1}, true
	}
	if changed {
		var err error
		r.entry, err = state.Encode(r.cmd, s.Clock.Now().UnixMilli(), r.origin)
		if err != nil {
			return state.Result{}, err
		}
	}
	return s.execute(ctx, r)
}

// checkBatch returns an error if some server lacks the memory to store and apply a batch. A committed
// entry that crashes a server would crash it again at each start. A configured limit
// ends no process, so it is no reason to refuse.
func (s *Store) checkBatch(batch *health.Transaction, bytes int) error {
	values := 0
	for _, o := range batch.Ops {
		if o.KV != nil && len(o.KV.Value) > 0 {
			values++
		}
	}
	need := int64(batchCopies*bytes + batchValueBytes*values)
	if need <= smallBatch {
		return nil
	}
	_, limit := s.Memory.MemoryLimits()
	if left := limit.Runtime() - s.Machine.View().Bytes(); need > left && !strings.HasPrefix(limit.Source, memory.Configured) {
		return &mvcc.Error{Code: mvcc.TooLarge, Text: fmt.Sprintf(
			"not enough memory for a batch of %d values and %d bytes: it needs about %d bytes, and a memory limit of %d bytes (%s) leaves %d; split the batch, or give the servers more memory",
			values, bytes, need, limit.Bytes, limit.Source, max(left, smallBatch))}
	}
	return nil
}

// reapAll removes all tombstones of deleted KV entries ahead of time, to free memory. Blocking
// queries miss no deletion, because the last-modified indexes still reflect the deleted keys.
func (s *Store) reapAll(ctx context.Context) (struct{}, error) {
	index := s.Machine.View().KV.Reapable(math.MaxInt64)
	if index == 0 {
		return struct{}{}, nil
	}
	return struct{}{}, s.ApplyOwn(ctx, mvcc.WriteOptions{Origin: mvcc.Origin{Endpoint: "leader"}}, &kv.Reap{Index: index})
}

// CheckRestore returns an error if some server lacks the memory to restore a snapshot. During the
// restore, a server must hold both the current state and the restored state.
func (s *Store) CheckRestore(restored *state.View) error {
	own, lowest := s.Memory.MemoryLimits()
	if own.Bytes == lowest.Bytes && own.Source != memory.Configured {
		// This server has the lowest memory limit of all servers, and has just loaded the snapshot
		// within that limit. That proves that the snapshot fits, so the estimate below is not
		// needed.
		return nil
	}
	current := s.Machine.View().Bytes()
	if need := current + restored.Bytes(); need > lowest.Usable() {
		return &mvcc.Error{Code: mvcc.TooLarge, Text: fmt.Sprintf(
			"not enough memory to restore the snapshot: it needs %d bytes, %d of them for the current data, and a memory limit of %d bytes (%s) allows %d; restore into an empty cluster, or add memory",
			need, current, lowest.Bytes, lowest.Source, lowest.Usable())}
	}
	return nil
}
