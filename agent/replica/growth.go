package replica

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/muster-sd/muster/agent/memory"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/kv/mvcc"
	"github.com/muster-sd/muster/kv/znode"
)

// growthGuard refuses writes that add data once the smallest server is nearly out of memory. Only the
// leader decides, before the log, so servers of different sizes do not diverge.
type growthGuard struct {
	// pending holds the estimated growth of the writes in flight. Close to the ceiling, it lets them
	// pass one at a time.
	pending *memory.Budget

	mu      sync.Mutex
	checked time.Time
	epoch   uint64
	own     memory.Limit
	// lowest is the limit of the server with the least memory.
	lowest memory.Limit
	// least is the smallest size of the data that this server has seen in the epoch.
	least    int64
	heapFull bool
	warned   time.Time
}

// ceiling returns the size at which the data in v stops growing, and the limit that determines it.
func (s *Store) ceiling(v *state.View) (int64, memory.Limit) {
	g := &s.growth
	g.mu.Lock()
	defer g.mu.Unlock()
	if first := g.checked.IsZero() || g.epoch != v.Line(); first || time.Since(g.checked) >= memoryInterval {
		g.checked, g.epoch = time.Now(), v.Line()
		g.own, g.lowest = s.Memory()
		g.heapFull = memory.Live() > g.own.Bytes/100*fullHeapPercent
		if first {
			g.least = v.Bytes()
		}
	}
	g.least = min(g.least, v.Bytes())
	switch {
	case g.heapFull && g.own.Source != memory.Configured:
		return min(v.Bytes(), g.own.Data()), g.own
	case g.least > g.lowest.Data()/100*oversizedPercent && !strings.HasPrefix(g.lowest.Source, memory.Configured):
		// The data predates the ceiling, or the servers were given less memory.
		return g.lowest.Bytes / 100 * fullHeapPercent, g.lowest
	}
	return g.lowest.Data(), g.lowest
}

// Ceiling returns the size at which [state.View.Bytes] stops growing while this server leads.
func (s *Store) Ceiling() int64 {
	if s.Ready() != nil { // the size at the start is not known yet
		_, lowest := s.Memory()
		return lowest.Data()
	}
	ceiling, _ := s.ceiling(s.Machine.View())
	return ceiling
}

// Full returns an error if the data must not grow.
func (s *Store) Full() error {
	if !s.Node.Leading() {
		return nil
	}
	v := s.Machine.View()
	ceiling, limit := s.ceiling(v)
	if v.Bytes() < ceiling {
		return nil
	}
	err := &mvcc.Error{Code: mvcc.DiskFull, Text: fmt.Sprintf(
		"%s: the data takes %d bytes, and a memory limit of %d bytes (%s) allows %d; delete data or give the servers more memory",
		mvcc.TextMemoryFull, v.Bytes(), limit.Bytes, limit.Source, ceiling)}
	s.growth.mu.Lock()
	defer s.growth.mu.Unlock()
	if time.Since(s.growth.warned) >= rateLogInterval {
		s.growth.warned = time.Now()
		s.Logger.Warn("refusing writes that add data", "error", err)
	}
	return err
}

// executeWithin executes a client's request unless it adds data that does not fit.
func (s *Store) executeWithin(ctx context.Context, r request) (state.Result, error) {
	write, zookeeper := r.cmd.(*znode.Write)
	if !zookeeper && !state.MayGrow(r.cmd) {
		return s.execute(ctx, r)
	}
	if bytes := entryGrowth * len(r.entry); bytes > memory.Small && s.Full() == nil {
		reservation, err := s.growth.pending.Reserve(ctx, memory.Claim{Bytes: bytes})
		if err != nil {
			return state.Result{}, err
		}
		defer reservation.Release()
	}
	if err := s.Full(); err != nil {
		if s.Machine.View().Grows(r.cmd) {
			return state.Result{}, err
		}
		// A ZooKeeper entry holds the requests of many clients. Its quota refuses growth for each.
		if zookeeper {
			if r.entry, err = state.Encode(&znode.Write{Batches: write.Batches, Quota: 1}, s.Now().UnixMilli(), r.origin); err != nil {
				return state.Result{}, err
			}
		}
	}
	return s.execute(ctx, r)
}

// CheckRestore returns an error if some server could not hold a restored state and its upload of a size
// in bytes beside the current state.
func (s *Store) CheckRestore(restored *state.View, upload int64) error {
	_, lowest := s.Memory()
	current := s.Machine.View().Bytes()
	if need := current + restored.Bytes() + upload; need > lowest.Usable() {
		return &mvcc.Error{Code: mvcc.TooLarge, Text: fmt.Sprintf(
			"not enough memory to restore the snapshot: it needs %d bytes, %d of them for the current data, and a memory limit of %d bytes (%s) allows %d; restore into an empty cluster, or add memory",
			need, current, lowest.Bytes, lowest.Source, lowest.Usable())}
	}
	return nil
}
