package etcd

import (
	"testing"
	"testing/synctest"

	"github.com/muster-sd/muster/kv/etcd"
)

// The dispatcher can advance between a stream's last read of the history and the registration of
// its new watch. The watch must still receive the revisions in between.
func TestNewWatchGetsRevisionsDispatchedBeforeIt(t *testing.T) {
	for _, dispatched := range []int{1, 2} {
		withRig(t, func(r *rig) {
			var d dispatcher
			next := r.table.Load().Meta(nil).Revision + 1
			add := func(key string) *watch {
				w := &watch{span: etcd.Span{Key: key}, subscriber: &subscriber{wake: make(chan struct{}, 1)}}
				d.add(r, w, next)
				return w
			}
			defer d.remove(add("other"))
			for range dispatched {
				r.write(put("key", 0))
			}
			synctest.Wait()
			w := add("key")
			defer d.remove(w)
			if woken, from := len(w.subscriber.wake) > 0, d.skip(w.subscriber, next); !woken || from != next {
				r.t.Errorf("after %d revisions, the stream reads from %d, want %d; woken: %v", dispatched, from, next, woken)
			}
		})
	}
}
