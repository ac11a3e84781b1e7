package local

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/internal/mvcc"
)

const slowRoundTrip = 300 * time.Millisecond

// distantCatalog is a catalog whose writes take slowRoundTrip.
type distantCatalog struct{ *fakeCatalog }

func (d distantCatalog) Register(ctx context.Context, o mvcc.WriteOptions, c *health.Register) error {
	time.Sleep(slowRoundTrip)
	return d.fakeCatalog.Register(ctx, o, c)
}

func (d distantCatalog) Deregister(ctx context.Context, o mvcc.WriteOptions, c *catalog.Deregister) error {
	time.Sleep(slowRoundTrip)
	return d.fakeCatalog.Deregister(ctx, o, c)
}

func TestFailureDoesNotWaitForALongSync(t *testing.T) {
	// files returns a configuration with a number of other instances, which are written before the
	// instance "web".
	files := func(jobs, webPort int, withChecks bool) []check.Registration {
		passing := ttl("a")
		passing.Status = health.Passing
		all := []check.Registration{web("web", passing)}
		all[0].Service.Port = webPort
		for i := range jobs {
			job := web(fmt.Sprint("job", i))
			if withChecks {
				job.Checks = append(job.Checks, ttl(job.Service.ID))
			}
			all = append(all, job)
		}
		return all
	}
	for name, c := range map[string]struct{ before, after []check.Registration }{
		"registrations":                    {files(0, 80, true), files(100, 80, true)},
		"removals":                         {files(100, 80, true), files(0, 80, true)},
		"removals of checks":               {files(100, 80, true), files(100, 80, false)},
		"the failed instance also changes": {files(0, 80, true), files(100, 81, true)},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r, cat := open(t, Config{}), newFakeCatalog()
				defer running(r, distantCatalog{cat})()
				load := func(services []check.Registration, wait time.Duration) {
					if err := r.Load(services, nil); err != nil {
						t.Fatal(err)
					}
					settle(wait)
				}
				load(c.before, 50*time.Second)
				expect(t, "before the failure", string(cat.status("a")), string(health.Passing))
				load(c.after, time.Second)
				go func() { _ = r.UpdateTTL(t.Context(), authorizer, "a", health.Critical, "") }()
				settle(2*failuresInterval + 3*slowRoundTrip)
				expect(t, "during the sync", string(cat.status("a")), string(health.Critical))
				settle(40 * time.Second)
				expect(t, "after the sync", string(cat.status("a")), string(health.Critical))
				if services, _ := cat.rows(); services != len(c.after) {
					t.Errorf("the catalog has %d instances, want %d", services, len(c.after))
				}
			})
		})
	}
}
