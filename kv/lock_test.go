package kv_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/muster-sd/muster/kv"
)

// TestLocks checks the rules of locks. Each case is a list of commands, of which the last is under
// test. The time of each command, in seconds, is its position in the list.
func TestLocks(t *testing.T) {
	const delay = 3 * time.Second
	for _, c := range []struct {
		name string
		cmds []any
		ok   bool
		want string // key "a": value, holder, LockIndex and fencing token
	}{
		{"a key that is not there", []any{lock("a", "s")}, true, "s by s, 1 times, fence 1"},
		{"a key that is free", []any{set("a", "x"), lock("a", "s")}, true, "s by s, 1 times, fence 2"},
		{"again by the holder", []any{lock("a", "s"), lock("a", "s")}, true, "s by s, 1 times, fence 1"},
		{"by another", []any{lock("a", "s"), lock("a", "r")}, false, "s by s, 1 times, fence 1"},
		{"a write by anybody leaves the holder", []any{lock("a", "s"), set("a", "x")}, true, "x by s, 0 times, fence 1"},
		{"unlocked by the holder", []any{lock("a", "s"), unlock("a", "s")}, true, "free by , 1 times, fence 0"},
		{"unlocked by another", []any{lock("a", "s"), unlock("a", "r")}, false, "s by s, 1 times, fence 1"},
		{"unlocked by nobody", []any{set("a", "x"), unlock("a", "")}, false, "x by , 0 times, fence 0"},
		{"unlocked where there is nothing", []any{unlock("a", "s")}, false, "none"},
		{"handed over", []any{lock("a", "s"), unlock("a", "s"), lock("a", "r")}, true, "r by r, 2 times, fence 3"},
		{"deleted by anybody", []any{lock("a", "s"), del("a")}, true, "none"},
		{"deleted, and locked by another", []any{lock("a", "s"), del("a"), lock("a", "r")}, true, "r by r, 1 times, fence 3"},

		{"the session ends", []any{lock("a", "s"), gone{"s", false, 0}}, true, "s by , 1 times, fence 0"},
		{"the session ends and takes the key along", []any{lock("a", "s"), gone{"s", true, 0}}, true, "none"},
		{"another session ends", []any{lock("a", "s"), gone{"r", true, 0}}, true, "s by s, 1 times, fence 1"},
		{"a session whose name begins alike ends", []any{lock("a", "s1"), gone{"s", true, 0}}, true, "s1 by s1, 1 times, fence 1"},
		{"the session ends after it gave the key back", []any{lock("a", "s"), unlock("a", "s"), gone{"s", true, 0}}, true, "free by , 1 times, fence 0"},
		{"locked within the delay", []any{lock("a", "s"), gone{"s", false, delay}, lock("a", "r"), lock("a", "r")}, false, "s by , 1 times, fence 0"},
		{"written within the delay", []any{lock("a", "s"), gone{"s", false, delay}, set("a", "x")}, true, "x by , 0 times, fence 0"},
		{"locked after the delay", []any{lock("a", "s"), gone{"s", false, delay}, set("b", ""), set("b", ""), lock("a", "r")}, true, "r by r, 2 times, fence 5"},
		{"locked within the delay, though the key went", []any{lock("a", "s"), gone{"s", true, delay}, lock("a", "r")}, false, "none"},
		{"no delay after it was given back", []any{lock("a", "s"), unlock("a", "s"), gone{"s", false, delay}, lock("a", "r")}, true, "r by r, 2 times, fence 4"},
	} {
		table := kv.NewTable()
		ok := true
		for i, cmd := range c.cmds {
			table, ok = step(table, uint64(i+1), cmd)
		}
		got := "none"
		if e := get(table, "a"); e != nil {
			got = fmt.Sprintf("%s by %s, %d times, fence %d", e.Value, e.Session, e.LockIndex, e.FencingToken)
		}
		if ok != c.ok || got != c.want {
			t.Errorf("%s: got %v and %s, want %v and %s", c.name, ok, got, c.ok, c.want)
		}
	}
}

// TestDelaysAreForgotten ends many sessions one after another. The table must keep only the lock
// delays that have not expired.
func TestDelaysAreForgotten(t *testing.T) {
	table, index := kv.NewTable(), uint64(0)
	do := func(cmd any) {
		index++
		table, _ = step(table, index, cmd)
	}
	for i := range 100 {
		key := fmt.Sprint("key-", i)
		do(lock(key, "s"))
		do(gone{"s", false, 4 * time.Second})
	}
	delays := 0
	for _, row := range rowsOf(table) {
		if _, ok := row.(*kv.Delay); ok {
			delays++
		}
	}
	if delays != 2 {
		t.Errorf("%d delays are kept, and 2 last", delays)
	}
}

func TestLockReturnsItsFencingToken(t *testing.T) {
	table := kv.NewTable()
	for _, index := range []int64{7, 8} { // the holder keeps its token
		table = changeAt(table, index, func(x *kv.Txn) {
			if done, token := x.Write(lock("a", "s").(*kv.Write)); !done || token != 7 {
				t.Errorf("at index %d: got %t and the token %d, want 7", index, done, token)
			}
		})
	}
}
