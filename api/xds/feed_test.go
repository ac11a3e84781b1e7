package xds

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/kv/mvcc"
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

func TestFeedPublishesOnlyChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, wake := make(scriptedStore), make(chan struct{}, 1)
		all := newFeeds(Config{Store: store, Settings: func() Settings { return Settings{} }})
		f, _ := all.subscribe(feedKey{name: "web"}, wake)
		other := make(chan struct{}, 1)
		if same, _ := all.subscribe(feedKey{name: "web"}, other); same != f {
			t.Error("equal subscriptions do not share a feed")
		}
		one := []health.Entry{entry("", 1, 1, "")}
		for _, step := range []struct {
			name      string
			result    result
			published bool
		}{
			{"an outage at the start", result{err: &mvcc.Error{Code: mvcc.NoLeader}}, false},
			{"the first result, without a leader", result{entries: one, meta: mvcc.Meta{Index: 5, LastContact: time.Hour}}, true},
			{"an invisible change", result{entries: one, meta: mvcc.Meta{Index: 6, KnownLeader: true}}, false},
			{"an outage", result{err: &mvcc.Error{Code: mvcc.NoLeader}}, false},
			{"an older result of a partitioned server", result{meta: mvcc.Meta{Index: 2, LastContact: time.Minute}}, false},
			{"a replaced cluster", result{meta: mvcc.Meta{Index: 2, KnownLeader: true}}, true},
			{"a denial", result{err: &mvcc.Error{Code: mvcc.Denied}}, true},
		} {
			store <- step.result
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
