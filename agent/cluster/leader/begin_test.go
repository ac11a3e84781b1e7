package leader

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/state"
)

func TestClusterBeginsOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.failWith(errors.New("the disk is full"))
		time.AfterFunc(time.Hour, func() { w.failWith(nil) })
		for _, id := range []state.ClusterID{{1}, {2}} {
			if err := Begin(t.Context(), w.deps(), id); err != nil {
				t.Fatal(err)
			}
			if got := w.machine.View().Cluster(); got != (state.ClusterID{1}) {
				t.Errorf("the cluster is %x", got)
			}
		}
	})
}
