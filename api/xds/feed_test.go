package xds

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
)

// scriptedStore answers each read with the next result.
type scriptedStore chan result

type result struct {
	entries []health.Entry
	meta    mvcc.Meta
	err     error
}

func (s scriptedStore) Read(ctx context.Context, _ mvcc.ReadOptions, _ any) (any, mvcc.Meta, error) {
	select {
	case r := <-s:
		return r.entries, r.meta, r.err
	case <-ctx.Done():
		return nil, mvcc.Meta{}, ctx.Err()
	}
}

// quietAgent has the default settings, and counts nothing.
type quietAgent struct{}

func (quietAgent) OnlyPassing() bool { return false }
func (quietAgent) Count(string)      {}

func TestFeedPublishesOnlyChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, wake := make(scriptedStore), make(chan struct{}, 1)
		all := newFeeds(Config{Store: store, Settings: quietAgent{}})
		f, _ := all.subscribe(feedKey{name: "web"}, wake)
		other := make(chan struct{}, 1)
		if same, _ := all.subscribe(feedKey{name: "web"}, other); same != f {
			t.Error("equal subscriptions do not share a feed")
		}
		one := []health.Entry{entry("", 1, 1, "")}
		outage, empty := result{err: &mvcc.Error{Code: mvcc.NoLeader}}, result{meta: mvcc.Meta{Index: 2, KnownLeader: true}}
		for _, step := range []struct {
			name      string
			results   []result // of successive reads; the second read goes to the leader
			published bool
		}{
			{"an outage at the start", []result{outage}, false},
			{"an empty first result, without a leader", []result{empty, outage}, false},
			{"the first result, without a leader", []result{{entries: one, meta: mvcc.Meta{Index: 5}}, outage}, true},
			{"an invisible change", []result{{entries: one, meta: mvcc.Meta{Index: 6}}}, false},
			{"an outage", []result{outage}, false},
			{"an older result of a lagging server", []result{empty, outage}, false},
			{"a replaced cluster", []result{empty, empty}, true},
			{"an older cached result", []result{{entries: one, meta: mvcc.Meta{Index: 1, Cached: true}}, outage}, false},
			{"held instances", []result{{entries: one, meta: mvcc.Meta{Index: 1, HeldInstances: 1}}}, true},
			{"their release", []result{empty}, true},
			{"a cached result of another generation", []result{{entries: one, meta: mvcc.Meta{Index: 1, Cached: true, Generation: mvcc.Generation{Known: true}}}}, true},
			{"a denial", []result{{err: &mvcc.Error{Code: mvcc.Denied}}}, true},
		} {
			for _, r := range step.results {
				store <- r
			}
			synctest.Wait()
			if published := len(wake) > 0; published != step.published {
				t.Errorf("%s: published is %t", step.name, published)
			} else if published {
				<-wake
			}
		}
		if all.running.Wait(); len(all.byKey) > 0 {
			t.Error("the denied feed remains")
		}
	})
}

func TestNewFeedPublishesCachedResultAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, wake := make(scriptedStore), make(chan struct{}, 1)
		all := newFeeds(Config{Store: store, Settings: quietAgent{}})
		f, _ := all.subscribe(feedKey{name: "web"}, wake)
		defer all.unsubscribe(f, wake)
		store <- result{entries: []health.Entry{entry("", 1, 1, "")}, meta: mvcc.Meta{Index: 5, Cached: true}}
		if synctest.Wait(); len(wake) == 0 {
			t.Error("the feed waits for the leader")
		}
	})
}
