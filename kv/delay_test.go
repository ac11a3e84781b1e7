package kv_test

import (
	"slices"
	"testing"
	"time"

	"github.com/muster-sd/muster/kv"
)

// changeAt applies one change. second is used both as its index and as its Unix time in seconds.
func changeAt(table kv.Table, second int64, change func(*kv.Txn)) kv.Table {
	x := table.Txn(nil, uint64(second), 1000*second)
	change(x)
	return x.Commit()
}

// loseLock locks a key, and ends the session with a lock delay.
func loseLock(x *kv.Txn, key string, delay time.Duration) {
	do(x, lock(key, "lost"))
	x.SessionGone("lost", false, delay)
}

func expectDelays(t *testing.T, table kv.Table, want ...kv.Delay) {
	t.Helper()
	if got := slices.Collect(table.Delays(nil)); !slices.Equal(got, want) {
		t.Errorf("got the delays %+v, want %+v", got, want)
	}
}

func TestOnlyItsOwnCommandEndsATimedDelay(t *testing.T) {
	table := changeAt(kv.NewTable(), 10, func(x *kv.Txn) {
		x.TimeDelays()
		loseLock(x, "short", kv.MinTimedDelay-time.Millisecond)
		loseLock(x, "timed", kv.MinTimedDelay)
	})
	timed := kv.Delay{Key: "timed", Until: 11_000, Length: kv.MinTimedDelay, Index: 10}
	expectDelays(t, table, kv.Delay{Key: "short", Until: 10_999}, timed)

	earlier := timed
	earlier.Index--
	changeAt(table, 1000, func(x *kv.Txn) {
		if !do(x, lock("short", "s")) {
			t.Error("a short delay did not end with the clock")
		}
		x.EndDelays(&kv.EndDelays{Delays: []kv.Delay{earlier, {Key: "missing"}}})
		if do(x, lock("timed", "s")) {
			t.Error("a timed delay ended with the clock, or with the end of an earlier delay")
		}
		x.EndDelays(&kv.EndDelays{Delays: []kv.Delay{timed}})
		if !do(x, lock("timed", "s")) {
			t.Error("a timed delay did not end with its command")
		}
	})
}

func TestShiftDelays(t *testing.T) {
	table := changeAt(kv.NewTable(), 10, func(x *kv.Txn) { loseLock(x, "a", 5*time.Second) })
	for by, until := range map[int64]int64{2000: 17_000, -2000: 13_000, -20_000: 0} {
		expectDelays(t, changeAt(table, 11, func(x *kv.Txn) { x.ShiftDelays(by) }), kv.Delay{Key: "a", Until: until})
	}
}

func TestRestoredTableInheritsDelays(t *testing.T) {
	old := changeAt(kv.NewTable(), 10, func(x *kv.Txn) {
		for _, key := range []string{"kept", "missing", "other holder", "released"} {
			do(x, lock(key, "s"))
		}
		do(x, lock("no delay", "quick"))
		loseLock(x, "over", 2*time.Second)
		loseLock(x, "running", 5*time.Second)
		x.TimeDelays()
		loseLock(x, "timed", 5*time.Second)
	})
	restored := changeAt(kv.NewTable(), 100, func(x *kv.Txn) {
		do(x, lock("kept", "s"))
		do(x, lock("other holder", "r"))
		do(x, set("released", ""))
		delays := map[string]time.Duration{"s": 15 * time.Second}
		x.InheritDelays(old, 12_000, func(session string) time.Duration { return delays[session] })
	})
	expectDelays(t, restored,
		kv.Delay{Key: "missing", Until: 115_000},
		kv.Delay{Key: "other holder", Until: 115_000},
		kv.Delay{Key: "released", Until: 115_000},
		kv.Delay{Key: "running", Until: 103_000}, // the remainder
		kv.Delay{Key: "timed", Until: 105_000},   // the full length
	)
}
