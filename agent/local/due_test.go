package local

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
)

// The update of an instance must include its failing checks. If the catalog has lost the instance,
// it would otherwise return without checks and look healthy.
func TestUpdateRepeatsFailingChecks(t *testing.T) {
	for status, want := range map[health.Status]string{
		health.Passing:  "+web-1",
		health.Warning:  "+web-1,up=warning",
		health.Critical: "+web-1,up=critical",
	} {
		synctest.Test(t, func(t *testing.T) {
			cat, r := newFakeCatalog(), open(t, Config{})
			defer running(r, cat)()
			instance := web("web-1", ttl("up"))
			add(t, r, instance)
			update(t, r, "up", status, "")
			synctest.Wait()
			cat.wrote()
			instance.Service.Meta = map[string]string{"version": "2"}
			add(t, r, instance)
			synctest.Wait()
			expect(t, "the update", cat.wrote(), want)

			cat.setFault(func(*health.Register) error { return &mvcc.Error{Code: mvcc.DiskFull} })
			instance.Service.Meta = map[string]string{"version": "3"}
			add(t, r, instance)
			expectRows(t, "after a rejected update", cat, "1 instances, 1 checks")
		})
	}
}

func TestRepeatedChecksFitIntoOneCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cat, r := newFakeCatalog(), open(t, Config{})
		defer running(r, cat)()
		instance := web("web-1")
		for i := range MaxChecksPerCall + 1 {
			instance.Checks = append(instance.Checks, ttl(fmt.Sprint("c", i)))
		}
		add(t, r, instance)
		synctest.Wait()
		cat.wrote()
		instance.Service.Meta = map[string]string{"version": "2"}
		add(t, r, instance)
		synctest.Wait()
		if got := strings.Count(cat.wrote(), "=critical"); got != MaxChecksPerCall {
			t.Errorf("the update has %d checks, want %d", got, MaxChecksPerCall)
		}
	})
}

// The update of an instance must omit a check that the catalog has rejected, or the catalog would
// reject the update too.
func TestUpdateOmitsRejectedChecks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cat, r := newFakeCatalog(), open(t, Config{})
		defer running(r, cat)()
		instance := web("web-1", ttl("up"))
		add(t, r, instance)
		synctest.Wait()
		cat.setFault(func(c *health.Register) error {
			if len(c.Checks) > 0 {
				return &mvcc.Error{Code: mvcc.TooLarge}
			}
			return nil
		})
		update(t, r, "up", health.Warning, "")
		synctest.Wait()
		cat.wrote()
		instance.Service.Meta = map[string]string{"version": "2"}
		add(t, r, instance)
		synctest.Wait()
		expect(t, "the update", cat.wrote(), "+web-1")
	})
}
