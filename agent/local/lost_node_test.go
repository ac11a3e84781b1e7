package local

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/internal/mvcc"
)

// The catalog loses a node with a failing check, and the agent then writes a new instance. The
// instance must never be in the catalog without that check.
func TestLostNodeKeepsItsFailingChecks(t *testing.T) {
	maintenance := func(token string) func(*testing.T, *Registry) {
		return func(t *testing.T, r *Registry) {
			if err := r.SetNodeMaintenance(t.Context(), mvcc.WriteOptions{Token: token}, true, ""); err != nil {
				t.Fatal(err)
			}
		}
	}
	nodeCheck := func(status health.Status) func(*testing.T, *Registry) {
		return func(t *testing.T, r *Registry) {
			addCheck(t, r, check.Definition{ID: "disk", Name: "disk", TTL: time.Hour, Status: status})
		}
	}
	for name, c := range map[string]struct {
		prepare func(*testing.T, *Registry)
		fault   error // the outcome of a write without an instance
		want    string
	}{
		"the same token":     {maintenance(""), nil, "+node,a,_node_maintenance=critical"},
		"another token":      {maintenance("operator"), nil, "+node,_node_maintenance=critical +a"},
		"a warning":          {nodeCheck(health.Warning), nil, "+node,disk=warning +a"},
		"a passing check":    {nodeCheck(health.Passing), nil, "+node,a"},
		"a revoked token":    {maintenance("operator"), &mvcc.Error{Code: mvcc.Denied}, "+node,a"},
		"a rate limit":       {maintenance("operator"), &mvcc.Error{Code: mvcc.RetryLater}, "+node,a"},
		"an unknown outcome": {maintenance("operator"), &mvcc.Error{Code: mvcc.Timeout}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r, cat := open(t, Config{}), newFakeCatalog()
				defer running(r, cat)()
				c.prepare(t, r)
				synctest.Wait()
				cat.wrote()
				cat.lose()
				cat.setFault(func(write *health.Register) error {
					if write.Service == nil {
						return c.fault
					}
					return nil
				})
				add(t, r, web("a"))
				expect(t, "writes", cat.wrote(), c.want)
			})
		})
	}
}

// An agent that has joined again may still use the cluster that lists its instance.
func TestFailureAfterResetCountsAsUnwritten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, cat := open(t, Config{}), newFakeCatalog()
		defer running(r, cat)()
		add(t, r, web("a", check.Definition{ID: "up", TTL: time.Hour, Status: health.Passing}))
		synctest.Wait()
		cat.setDown(errNoLeader)
		r.table.forgetSynced()
		if err := r.UpdateTTL(t.Context(), authorizer, "up", health.Critical, ""); err != nil {
			t.Fatal(err)
		}
		if !r.table.isBehind() {
			t.Error("the agent does not count the failure as missing from the catalog")
		}
	})
}
