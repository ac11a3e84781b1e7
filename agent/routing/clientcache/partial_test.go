package clientcache

import (
	"testing"
	"time"

	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/internal/wallclock/clocktest"
)

// After a snapshot restore has removed a token, the agent turns to a server that has not applied
// the restore, and so still has the token. That server must not make the token valid again.
func TestLaggingServerRevivesNoUndoneToken(t *testing.T) {
	for _, restart := range []bool{false, true} {
		withCache(t, func(f *cacheFixture) {
			f.want("a b")
			lagging := f.meta
			f.continueFrom(99, func() { f.err = errNoToken })
			f.want("a b (2 held)")
			if restart {
				f.restart()
			}
			f.set(func() { f.meta, f.err = lagging, nil })
			f.wantPermissions(mvcc.Denied)
			time.Sleep(time.Minute)
			f.wantPermissions(mvcc.Denied)
			f.want("a b (2 held)")
		})
	}
}

func TestRestoreDuringAnElectionKeepsResults(t *testing.T) {
	withCache(t, func(f *cacheFixture) {
		f.want("a b")
		f.continueFrom(99, func() { f.meta.KnownLeader, f.err = false, errNoToken })
		f.want("a b (2 held)")
		f.wantPermissions(mvcc.Denied)
	})
}

// A host without a real-time clock starts with a date in the past. The agent must still recognize
// new servers as a replacement of its cluster, and not as another cluster.
func TestEarlyClockDoesNotMakeNewServersAnotherCluster(t *testing.T) {
	withCache(t, func(f *cacheFixture) {
		f.want("a b")
		f.whileDown(func() {
			time.Sleep(10 * time.Minute)
			f.wipe("", nil)
			f.meta.Lineage.Age = time.Minute
			f.config.Clock = clocktest.Of(func() time.Time { return time.Now().Add(-24 * time.Hour) })
		})
		f.want("a b (2 held)")
	})
}
