package state

import (
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/internal/testenv"
	"github.com/muster-sd/muster/kv"
)

func TestPurgedValuesAreNotReadAsEmpty(t *testing.T) {
	m := NewMachine()
	mustSubmit(t, m, &kv.Set{Key: "b"}, &kv.Set{Key: "a", Value: []byte("secret")},
		&kv.Write{Op: kv.TxnOp{Verb: kv.VerbDelete, Key: "a"}, Purge: true})
	now := m.View()
	then, _, err := now.AsOf(mvcc.PointInTime{Index: 2}, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	all := []health.Watched{{Kind: health.WatchPrefix}}
	for _, c := range []struct {
		view  *View
		query any
		want  mvcc.Code
	}{
		{then, &kv.Get{Key: "a"}, mvcc.Compacted},
		{then, &kv.List{}, mvcc.Compacted},
		{then, &health.Transaction{Ops: []health.TxnOp{{KV: &kv.TxnOp{Verb: kv.VerbGetTree}}}}, mvcc.Compacted},
		{then, &kv.Get{Key: "b"}, 0},
		{then, &kv.Keys{}, 0},
		{now, &health.Changes{Of: all, Since: 1}, mvcc.Compacted},
		{now, &health.Changes{Of: all, Since: 2}, 0},
	} {
		if _, err := c.view.Query(c.query, nil); mvcc.CodeOf(err) != c.want {
			t.Errorf("%#v: got %v, want code %d", c.query, err, c.want)
		}
	}
	h, _ := now.keyHistory(&kv.History{Key: "a"}, nil)
	if len(h.Steps) != 2 || h.Steps[0].Purged || !h.Steps[1].Purged || len(h.Steps[1].Value) != 0 {
		t.Errorf("history %+v", h.Steps)
	}
}

// The history's memory estimate must cover workloads that retain far more memory than their encoded
// size.
func TestHistoryChargesRetainedMemory(t *testing.T) {
	testenv.SingleThreaded(t)
	for name, command := range map[string]func(i int) any{
		"nested keys": func(i int) any { return &kv.Set{Key: strings.Repeat("a", 2*i+1)} },
		"empty tags": func(i int) any {
			r := registration(0, 80)
			r.Service.Tags = make([]string, 3500+i)
			return r
		},
	} {
		m := NewMachine()
		for i := range 400 {
			m.Apply(entry(t, uint64(i+1), command(i)))
		}
		charged, with := m.History().Bytes(), heap()
		m.history.reset(m.View())
		if kept := int(with) - int(heap()); kept > charged {
			t.Errorf("%s: the history retains %d bytes and is charged %d", name, kept, charged)
		}
		runtime.KeepAlive(m)
	}
}
