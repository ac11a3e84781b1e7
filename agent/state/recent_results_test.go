package state

import (
	"bytes"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/muster-sd/muster/internal/attempt"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv"
)

// taggedLog applies commands with write tags, as the leader does for clients' writes.
type taggedLog struct {
	*Machine
	t     *testing.T
	index uint64
}

// write is a client's write, as the leader knows it.
type write struct {
	attempt.Attempt
	Tag attempt.Tag
}

func (l *taggedLog) recall(w *write) *Result { return l.Recall(w.Tag, w.Attempt) }

// begin returns a write that starts now.
func (l *taggedLog) begin() *write {
	time.Sleep(time.Millisecond)
	a := attempt.First(attempt.Ordinary)
	*a.After = l.Position()
	return &write{a, a.ID.Tag("token")}
}

func (l *taggedLog) apply(a *write, cmd any) {
	data, err := Encode(cmd, 1, mvcc.Origin{})
	if err != nil {
		l.t.Fatal(err)
	}
	l.index++
	l.Apply(&raft.Log{Index: l.index, Data: data, Extensions: a.Tag[:]})
}

// addResult records a result for the attempt a, with a payload of size bytes.
func (l *taggedLog) addResult(a *write, size int) {
	l.index++
	l.recent.add([]*raft.Log{{Index: l.index, Extensions: a.Tag[:]}}, []any{Result{OK: true, Payload: strings.Repeat("x", size)}})
}

// restart replaces the machine with one that has loaded its snapshot.
func (l *taggedLog) restart() {
	var b bytes.Buffer
	if err := WriteSnapshot(&b, l.View()); err != nil {
		l.t.Fatal(err)
	}
	l.Machine = NewMachine()
	if err := l.Restore(io.NopCloser(&b)); err != nil {
		l.t.Fatal(err)
	}
}

func TestRecall(t *testing.T) {
	const applied, absent, unknown = "applied", "not applied", "unknown"
	set, upgrade := &kv.Set{Key: "k"}, &RecordProtocol{Version: tagVersion}
	for _, c := range []struct {
		name, want string
		mixed      bool
		history    func(*taggedLog, *write)
	}{
		{"logged", applied, false, func(l *taggedLog, a *write) { l.apply(a, set); l.apply(l.begin(), set) }},
		{"lost", absent, false, func(l *taggedLog, _ *write) { l.apply(l.begin(), set) }},
		{"lost, from another datacenter", absent, false, func(_ *taggedLog, a *write) { *a.After = 0 }},
		{"another token", absent, false, func(l *taggedLog, a *write) { l.apply(a, set); a.Tag = a.ID.Tag("other") }},
		{"inside a snapshot", unknown, false, func(l *taggedLog, a *write) { l.apply(a, set); l.restart() }},
		{"restart from an earlier snapshot", absent, false, func(l *taggedLog, _ *write) { l.restart() }},
		{"restart, from another datacenter", unknown, false, func(l *taggedLog, a *write) { *a.After = 0; l.restart() }},
		{"logged during a pause", applied, false, func(l *taggedLog, a *write) {
			l.apply(a, set)
			l.apply(l.begin(), set)
			a.Began = l.begin().Began
		}},
		{"logged during a pause, from another datacenter", applied, false, func(l *taggedLog, a *write) {
			l.apply(a, set)
			l.apply(l.begin(), set)
			a.Began, *a.After = l.begin().Began, 0
		}},
		{"inside a snapshot during a pause", unknown, false, func(l *taggedLog, a *write) {
			l.apply(a, set)
			l.restart()
			a.Began = l.begin().Began
		}},
		{"lost, after a failed write was evicted", absent, false, func(l *taggedLog, a *write) {
			l.apply(l.begin(), &kv.Write{Op: kv.TxnOp{Verb: kv.VerbCAS, Key: "k", Index: 99}})
			time.Sleep(maxRecentAge)
			*a = *l.begin()
			l.apply(l.begin(), set)
		}},
		{"oversized", unknown, false, func(l *taggedLog, a *write) { l.addResult(a, maxRecentResultBytes+1) }},
		{"evicted for bytes", unknown, false, func(l *taggedLog, a *write) {
			l.apply(a, set)
			for range maxRecentBytes / maxRecentResultBytes {
				l.addResult(l.begin(), maxRecentResultBytes)
			}
		}},
		{"evicted for age", unknown, false, func(l *taggedLog, a *write) {
			l.apply(a, set)
			time.Sleep(maxRecentAge)
			l.apply(l.begin(), set)
		}},
		{"older servers", unknown, true, func(*taggedLog, *write) {}},
		{"upgraded meanwhile", unknown, true, func(l *taggedLog, _ *write) { l.apply(l.begin(), upgrade) }},
	} {
		synctest.Test(t, func(t *testing.T) {
			l := &taggedLog{Machine: NewMachine(), t: t}
			if l.apply(l.begin(), &RecordProtocol{Version: tagVersion - 1}); !c.mixed {
				l.apply(l.begin(), upgrade)
			}
			a := l.begin()
			c.history(l, a)
			got := absent
			if result := l.recall(a); result != nil && result.OK {
				got = applied
			} else if result != nil && result.Err.Code == mvcc.Timeout {
				got = unknown
			}
			if got != c.want {
				t.Errorf("%s: the write is %s, want %s", c.name, got, c.want)
			}
		})
	}
}
