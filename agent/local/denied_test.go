package local

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/local/localtest"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/internal/mvcc"
)

func TestRepairedTokenTakesEffect(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*testing.T, *Registry)
		want   string
	}{
		"withdrawn instance": {func(t *testing.T, r *Registry) { update(t, r, "x", health.Critical, "") }, "+a,x=critical,y=passing"},
		"status":             {func(t *testing.T, r *Registry) { update(t, r, "x", health.Warning, "") }, "+x=warning"},
		"new instance":       {func(t *testing.T, r *Registry) { add(t, r, web("b")) }, "+b"},
		"node check": {func(t *testing.T, r *Registry) {
			addCheck(t, r, check.Definition{ID: "disk", Name: "disk", TTL: time.Hour})
		}, "+disk=critical +a,x=passing,y=passing,disk=critical"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r, cat := open(t, Config{}), newFakeCatalog()
				defer running(r, cat)()
				add(t, r, web("a", ttl("x"), ttl("y")))
				update(t, r, "x", health.Passing, "")
				update(t, r, "y", health.Passing, "")
				synctest.Wait()
				cat.refuse(mvcc.Denied, func(*health.Register) bool { return true })
				c.change(t, r)
				time.Sleep(RetryInterval + time.Second) // one retry fails
				if cat.wrote(); len(r.Rejections()) == 0 {
					t.Error("the denial is not reported")
				}
				cat.refuse(mvcc.Denied, func(*health.Register) bool { return false })
				time.Sleep(RetryInterval)
				expectWrites(t, "after the repair", cat, c.want)
				if got := r.Rejections(); len(got) > 0 {
					t.Errorf("still reported: %+v", got)
				}
			})
		})
	}
}

func TestOnlyDeniedEntriesAreRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, cat := open(t, Config{}), newFakeCatalog()
		add(t, r, web("accepted"))
		add(t, r, web("invalid"))
		addCheck(t, r, check.Definition{ID: "invalid", Name: "invalid", TTL: time.Hour, Status: "passing"})
		cat.setFault(func(c *health.Register) error {
			if c.Service == nil && len(c.Checks) == 0 {
				return &mvcc.Error{Code: mvcc.Denied}
			} else if c.Service == nil || c.Service.ID == "invalid" {
				return &mvcc.Error{Code: mvcc.TooLarge}
			}
			return nil
		})
		defer running(r, cat)()
		expectWrites(t, "the first sync", cat, "+node,accepted")
		cat.setFault(nil)
		time.Sleep(RetryInterval + time.Second)
		expectWrites(t, "the retry", cat, "+node")
	})
}

func TestDeniedRetriesAreBounded(t *testing.T) {
	const instances, minutes = 20, 30
	for _, c := range []struct{ members, least, most int }{{3, 90, 121}, {10_000, 6, 14}} {
		synctest.Test(t, func(t *testing.T) {
			var log safeLog
			var writes atomic.Int64
			r, cat := open(t, Config{Logger: log.logger(), Pool: localtest.Agent{Members: c.members}}), newFakeCatalog()
			for i := range instances {
				add(t, r, web(fmt.Sprint(i)))
			}
			cat.refuse(mvcc.Denied, func(c *health.Register) bool {
				if c.Service != nil {
					writes.Add(1)
				}
				return c.Service != nil
			})
			defer running(r, cat)()
			time.Sleep(minutes * time.Minute)
			synctest.Wait()
			cat.mu.Lock()
			syncs := len(cat.reads)
			cat.mu.Unlock()
			if n := int(writes.Load()) / instances; n < c.least || n-syncs > c.most || syncs > minutes+1 {
				t.Errorf("with %d members, each instance was written %d times, in %d full syncs", c.members, n, syncs)
			}
			if n := strings.Count(log.take(), logDenied) / instances; n < 2 || n > minutes+1 {
				t.Errorf("with %d members, each denial was logged %d times", c.members, n)
			}
		})
	}
}

// removalDenied is a catalog that denies removals while its flag is set.
type removalDenied struct {
	*fakeCatalog
	on atomic.Bool
}

func (c *removalDenied) Deregister(ctx context.Context, o mvcc.WriteOptions, d *catalog.Deregister) error {
	if c.on.Load() {
		return &mvcc.Error{Code: mvcc.Denied}
	}
	return c.fakeCatalog.Deregister(ctx, o, d)
}

func TestDeniedRemovalIsRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, cat := open(t, Config{}), &removalDenied{fakeCatalog: newFakeCatalog()}
		add(t, r, web("a"))
		defer running(r, cat)()
		synctest.Wait()
		cat.on.Store(true)
		if err := r.RemoveService(t.Context(), mvcc.WriteOptions{}, "a"); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		cat.on.Store(false)
		time.Sleep(2 * RetryInterval)
		synctest.Wait()
		if got := cat.wrote(); !slices.Contains(strings.Fields(got), "-a") {
			t.Errorf("the writes are %s", got)
		}
	})
}
