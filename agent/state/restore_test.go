package state

import (
	"bytes"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv"
	"github.com/muster-sd/muster/kv/session"
)

var (
	today    = time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC).UnixMilli()
	tomorrow = today + 24*time.Hour.Milliseconds()
)

// logged is a machine with the log that it has applied.
type logged struct {
	*Machine
	t   *testing.T
	at  int64
	log []*raft.Log
	// upgrades makes do use the format of [View.Upgraded].
	upgrades bool
}

func newLogged(t *testing.T, at int64) *logged { return &logged{Machine: NewMachine(), t: t, at: at} }

func (l *logged) do(cmd any) Result {
	l.t.Helper()
	data, err := Encode(cmd, l.at, mvcc.Origin{})
	if err != nil {
		l.t.Fatal(err)
	}
	if l.upgrades {
		data = l.View().Upgraded(data, cmd, time.UnixMilli(l.at))
	}
	l.log = append(l.log, &raft.Log{Index: uint64(len(l.log) + 1), Data: data})
	return l.Apply(l.log[len(l.log)-1]).(Result)
}

// upload writes a snapshot of v to the log in small parts, and returns the command that restores
// it.
func (l *logged) upload(id string, v *View) *Restore {
	var data bytes.Buffer
	if err := WriteUpload(&data, v.Portable()); err != nil {
		l.t.Fatal(err)
	}
	restore := &Restore{Upload: id}
	for part := range slices.Chunk(data.Bytes(), 100) {
		l.do(&RestorePart{Upload: id, Number: uint32(restore.Parts), Data: part})
		restore.Parts++
	}
	return restore
}

func (l *logged) lock(id string, delay time.Duration) Result {
	l.do(&health.Register{Node: catalog.Node{Name: "n1", Address: "10.0.0.1"}})
	l.do(create(id, func(s *session.Session) { s.LockDelay = delay }))
	return l.do(lockBy(id, "lock"))
}

// checkRestarts verifies that a server reaches the same state from a snapshot at any entry.
func (l *logged) checkRestarts() {
	l.t.Helper()
	for cut := range l.log {
		before, after := NewMachine(), NewMachine()
		before.ApplyBatch(l.log[:cut])
		var snapshot bytes.Buffer
		if err := WriteSnapshot(&snapshot, before.View()); err != nil {
			l.t.Fatal(err)
		}
		if err := after.Restore(io.NopCloser(&snapshot)); err != nil {
			l.t.Fatal(err)
		}
		after.Expect(1 << 40)
		after.ApplyBatch(l.log[cut:])
		if got, want := after.View(), l.View(); got.Hash() != want.Hash() || got.Recount() != want.Hash() || got.Index != want.Index || got.At != want.At {
			l.t.Fatalf("a restart after entry %d gives index %d and hash %v, want %d and %v", cut, got.Index, got.Hash(), want.Index, want.Hash())
		}
	}
}

func TestNextNumber(t *testing.T) {
	date := uint64(today) * 1000
	for _, c := range []struct {
		name string
		last uint64
		at   int64
		want uint64
	}{
		{"the date is higher", 70_000, today, date},
		{"the clock is behind", date + 5, today, date + 5 + numberGap},
		{"the clock is unset", 7, 0, 7 + numberGap},
		{"the date is not exact as a double", 7, time.Date(2300, 1, 1, 0, 0, 0, 0, time.UTC).UnixMilli(), 7 + numberGap},
	} {
		if got := NextNumber(c.last, c.at); got != c.want {
			t.Errorf("%s: got %d, want %d", c.name, got, c.want)
		}
	}
}

// One backup is restored into two independent clusters, one after the other. The second must
// continue with higher indexes, revisions and zxids than the first, although it knows nothing about
// the first.
func TestNumbersRiseAcrossRestores(t *testing.T) {
	for name, backup := range map[string]*View{"with stores": machineWithStores(t).View(), "before their first use": newView()} {
		var last [3]uint64
		for _, at := range []int64{today, today + 1000} {
			l := newLogged(t, at)
			l.do(&kv.Set{Key: "replaced"})
			restore := l.upload("u", backup)
			restore.Etcd, restore.ZooKeeper = !backup.UsesStores(), !backup.UsesStores()
			if result := l.do(restore); !result.OK || l.View().KV.Len() != backup.KV.Len() || l.View().Upload() != "" {
				t.Fatalf("%s: %+v", name, result)
			}
			numbers := [3]uint64{l.lock("s", 0).Fence, uint64(l.View().Etcd.Revision()), uint64(l.View().Znodes.Zxid())}
			for i, n := range numbers {
				if n <= last[i]+100_000 || n >= 1<<53 {
					t.Errorf("%s: the fencing token, revision and zxid %v follow %v", name, numbers, last)
				}
			}
			if v := l.View(); v.LogIndex(v.Index) != uint64(len(l.log)) {
				t.Errorf("%s: index %d is entry %d, want %d", name, v.Index, v.LogIndex(v.Index), len(l.log))
			}
			last = numbers
			l.checkRestarts()
		}
	}
}

func TestInterruptedRestoreChangesNothing(t *testing.T) {
	l := newLogged(t, today)
	l.do(&kv.Set{Key: "kept"})
	before := l.View().Hash()
	first, second := l.upload("first", machineWithStores(t).View()), l.upload("second", newView())
	l.do(&AbortRestore{Upload: "first"})
	if portable := l.View().Portable(); portable.Hash() != before || l.View().Upload() != "second" {
		t.Errorf("a snapshot file would contain the parts of the upload %q", l.View().Upload())
	}
	second.Parts++
	if l.do(first).OK || l.do(second).OK {
		t.Error("an incomplete upload was restored")
	}
	if l.do(&AbortRestore{Upload: "second"}); l.View().Hash() != before {
		t.Error("the state has changed")
	}
	l.checkRestarts()
}

func TestRaiseIndex(t *testing.T) {
	l := newLogged(t, today)
	l.do(&RaiseIndex{Floor: 1000})
	l.do(&RaiseIndex{Floor: 5})
	if got := l.do(&kv.Set{Key: "a"}).Index; got != 1002 {
		t.Errorf("the next index is %d", got)
	}
	l.checkRestarts()
}

func TestTimedDelayIgnoresClocks(t *testing.T) {
	l := newLogged(t, today)
	l.do(&TimeDelays{})
	l.lock("first", 15*time.Second)
	l.do(&session.Destroy{ID: "first"})
	delays := slices.Collect(l.View().KV.Delays(nil))
	l.at = tomorrow
	if l.do(&kv.Reap{}); l.lock("second", 15*time.Second).OK {
		t.Fatal("a jump of the clock ended the delay")
	}
	if version, _ := l.View().Portable().MinProtocol(); version >= RestoreVersion {
		t.Errorf("a snapshot file needs protocol version %d", version)
	}
	l.at = today
	if l.do(&kv.EndDelays{Delays: delays}); !l.do(lockBy("second", "lock")).OK {
		t.Fatal("the leader could not end the delay")
	}
	l.do(&session.Destroy{ID: "second"})
	if l.do(&kv.EndDelays{Delays: delays}); l.lock("third", 0).OK {
		t.Error("a repeated command ended a later delay")
	}
	l.checkRestarts()
}

func TestResetTime(t *testing.T) {
	l := newLogged(t, tomorrow)
	l.lock("first", time.Second)
	l.do(&session.Destroy{ID: "first"})
	l.at = today
	if l.do(&ResetTime{}); l.View().At != today || l.lock("second", 0).OK {
		t.Fatalf("the time is %d, or the delay has ended early", l.View().At)
	}
	if l.at += 1000; !l.do(lockBy("second", "lock")).OK {
		t.Error("the delay has not ended")
	}
	l.checkRestarts()
}

func TestRestoreKeepsLockDelays(t *testing.T) {
	for name, destroyed := range map[string]bool{"the restore takes the lock": false, "the delay is running": true} {
		t.Run(name, func(t *testing.T) {
			l := newLogged(t, today)
			before := l.View()
			if l.lock("first", time.Second); destroyed {
				l.do(&session.Destroy{ID: "first"})
			}
			if l.do(l.upload("archive", before)); l.lock("second", 0).OK {
				t.Fatal("another session has the lock before the first one can have noticed")
			}
			if l.at += 1000; !l.do(lockBy("second", "lock")).OK {
				t.Error("the delay has not ended")
			}
			l.checkRestarts()
		})
	}
}

func TestOnlyAnUploadClearsAMismatch(t *testing.T) {
	l := newLogged(t, today)
	l.lock("first", 0)
	check := l.Check()
	check.Hash = mvcc.Hash{}
	l.do(check)
	for _, cmd := range []any{&ResetTime{}, &RaiseIndex{Floor: 1000}, &Restore{}} {
		if l.do(cmd); l.Mismatch() == nil {
			t.Fatalf("the mismatch is gone after %T, which keeps the rows", cmd)
		}
	}
	if l.do(l.upload("archive", NewMachine().View())); l.Mismatch() != nil {
		t.Error("the mismatch outlives the state that had it")
	}
}

// Renaming a node deletes its instance, so a check of that instance in the same command is refused
// after rows have changed. Replay with a shared transaction must roll that command back.
func TestReplayRollsBackRefusedCommands(t *testing.T) {
	l := newLogged(t, today)
	node := func(name string) catalog.Node { return catalog.Node{Name: name, ID: "id", Address: "10.0.0.1"} }
	l.do(&health.Register{Node: node("İzmir"), Service: &catalog.Service{ID: "db", Name: "db"}})
	for i := range 3 {
		l.do(&kv.Set{Key: fmt.Sprint(i)})
		rename := &health.Register{Node: node("izmir"), Checks: []health.Check{{ID: "up", ServiceID: "db"}}}
		if result := l.do(rename); !result.Refused() {
			t.Fatalf("%+v", result)
		}
	}
	l.checkRestarts()
}

func TestRestoreKeepsTrafficPolicies(t *testing.T) {
	set := func(service string, percent int) *health.SetTrafficPolicy {
		return &health.SetTrafficPolicy{Policy: health.TrafficPolicy{Service: service, MinHealthyPercent: percent}}
	}
	before := []any{set("changed", 1), set("deleted", 1), set("same", 1)}
	after := []any{set("changed", 2), &health.DeleteTrafficPolicy{Service: "deleted"}, set("new", 2)}
	for name, c := range map[string]struct {
		cluster          byte // of the snapshot
		saved, current   []any
		keep             bool
		want, wantReport string
	}{
		"kept":              {1, before, slices.Concat(before, after), true, "changed=2 new=2 same=1", "[changed new same] [deleted] true"},
		"discarded":         {1, before, slices.Concat(before, after), false, "changed=1 deleted=1 same=1", "[changed new same] [deleted] true"},
		"unchanged":         {1, before, before, true, "changed=1 deleted=1 same=1", "[changed deleted same] [] false"},
		"another cluster":   {2, before, slices.Concat(before, after), true, "changed=2 deleted=1 new=2 same=1", "[changed new same] [] true"},
		"lost with disks":   {1, before, before[:1], true, "changed=1 deleted=1 same=1", "[changed] [] false"},
		"changed, but lost": {1, slices.Concat(before, after[:1]), before, true, "changed=2 deleted=1 same=1", "[deleted same] [] false"},
		"the last write":    {1, before[:1], []any{before[0], &health.DeleteTrafficPolicy{Service: "changed"}}, true, "", "[] [changed] true"},
	} {
		saved, l := begunCluster(t, c.cluster).run(c.saved...).View().Portable(), begunCluster(t, 1).run(c.current...)
		if _, kept := saved.Keeping(l.View()); fmt.Sprint(kept.Policies, kept.OmittedPolicies, kept.ChangesPolicies) != c.wantReport {
			t.Errorf("%s: the preview is %+v, want %s", name, kept, c.wantReport)
		}
		restore := l.upload("upload", saved)
		restore.KeepPolicies = c.keep
		policies, _ := l.run(restore).View().Health.TrafficPolicies(nil)
		var got []string
		for _, p := range policies {
			got = append(got, fmt.Sprint(p.Service, "=", p.MinHealthyPercent))
		}
		if strings.Join(got, " ") != c.want || (l.View().Protocol() == TokenRecordsVersion) != c.keep {
			t.Errorf("%s: got %v under protocol %d, want %s", name, got, l.View().Protocol(), c.want)
		}
		l.checkRestarts()
	}
}

func TestRestoreReplacesPoliciesOfAnOlderSnapshot(t *testing.T) {
	set := func(percent int) *health.SetTrafficPolicy {
		return &health.SetTrafficPolicy{Policy: health.TrafficPolicy{Service: "db", MinHealthyPercent: percent}}
	}
	for _, sameCluster := range []bool{true, false} {
		for _, first := range [][]any{nil, {set(1)}} {
			source := begunCluster(t, 1).run(first...)
			older := source.View().Portable()
			newer, l := source.run(set(2)).View().Portable(), source
			if !sameCluster {
				l = begunCluster(t, 2)
			}
			restore := l.run(l.upload("older", older)).upload("newer", newer)
			restore.KeepPolicies = true
			if p, _ := l.run(restore).View().Health.TrafficPolicy("db", nil); p == nil || p.MinHealthyPercent != 2 {
				t.Errorf("same cluster: %t, older policies: %d: got %+v", sameCluster, len(first), p)
			}
		}
	}
}
