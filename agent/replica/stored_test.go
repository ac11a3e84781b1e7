package replica

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/limit/memory"
	"github.com/muster-sd/muster/internal/mvcc"
)

func TestStoredViewNeedsMemory(t *testing.T) {
	limit := memory.Limit{Bytes: 1 << 30}
	for heap, served := range map[int64]bool{0: true, limit.Heap(): false} {
		synctest.Test(t, func(t *testing.T) {
			before := newLeader(t)
			node := catalog.Registration{Node: catalog.Node{Name: "host", Address: "192.0.2.1"}}
			if _, err := apply(t.Context(), before, &health.Register{Registration: node}); err != nil {
				t.Fatal(err)
			}
			depose(t, before)
			s := newAlone(Config{ID: "a", Machine: state.NewMachine(), Node: before.Node, Hold: testHold})
			s.Memory, s.LiveHeap = memoryLimits{limit, limit}, func() int64 { return heap }
			go func() { _ = s.ServeStored(t.Context()) }()
			began := time.Now()
			_, meta, err := s.Read(t.Context(), mvcc.ReadOptions{Mode: mvcc.Stale}, &catalog.NodeQuery{Name: "host"})
			if took := time.Since(began); (err == nil) != served || meta.Cached != served || took < storedDelay || took > testHold {
				t.Errorf("with a heap of %d bytes: got %+v, %v after %v", heap, meta, err, took)
			}
			s.CaughtUp()
			time.Sleep(2 * storedInterval)
			if s.stored.Load() != nil {
				t.Error("the view is kept after the server has caught up")
			}
		})
	}
}

func TestLeaderFreesTheStoredView(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newLeader(t)
		s.stored.Store(state.NewMachine().View())
		go func() { _ = s.ServeStored(t.Context()) }()
		time.Sleep(2 * storedInterval)
		if s.stored.Load() != nil {
			t.Error("the view is kept")
		}
		if err := s.loadStored(t.Context()); err != errLeaderFound {
			t.Errorf("a replay beside a leader: got %v", err)
		}
	})
}
