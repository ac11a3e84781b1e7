package state

import (
	"testing"
	"testing/synctest"

	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv"
)

// A server that adopts another state must discard its results of recent writes. Its own results may
// be wrong because it had diverged, and it has no results for the entries that the adopted state
// includes.
func TestAdoptionForgetsRecentWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader, diverged := &taggedLog{Machine: NewMachine(), t: t}, &taggedLog{Machine: NewMachine(), t: t}
		both := func(cmd any) *write {
			a := leader.begin()
			leader.apply(a, cmd)
			diverged.apply(a, cmd)
			return a
		}
		both(&RecordProtocol{Version: tagVersion})
		applied, skipped := both(&kv.Set{Key: "applied"}), leader.begin()
		leader.apply(skipped, &kv.Set{Key: "skipped"})
		if err := diverged.Adopt(offered(t, leader.Machine)); err != nil {
			t.Fatal(err)
		}
		for name, a := range map[string]*write{"applied": applied, "skipped": skipped} {
			if result := diverged.recall(a); result == nil || result.Err == nil || result.Err.Code != mvcc.Timeout {
				t.Errorf("the %s write has the result %+v, want an unknown outcome", name, result)
			}
		}
		diverged.index = leader.index
		if result := diverged.recall(diverged.begin()); result != nil {
			t.Errorf("a write that began after the adoption has the result %+v, want none", result)
		}
	})
}
