package discovery_test

import (
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
)

// outputWrites returns how often the catalog's check of the service "web" changes within some time.
func outputWrites(c *integration.Balanced, d time.Duration) (writes int) {
	var last uint64
	for began := time.Now(); time.Since(began) < d; time.Sleep(500 * time.Millisecond) {
		var checks []struct{ ModifyIndex uint64 }
		if err := c.Leader().GetJSON(c.T.Context(), "/v1/health/checks/web", &checks); err != nil || len(checks) != 1 {
			c.T.Fatalf("got the checks %v (%v), want one", checks, err)
		}
		if last != 0 && last != checks[0].ModifyIndex {
			writes++
		}
		last = checks[0].ModifyIndex
	}
	return writes
}

func TestChangedCauseReachesTheCatalog(t *testing.T) {
	onBothNodeTypes(t, func(t *testing.T, c *integration.Balanced) {
		var status, swing, runs atomic.Int64
		status.Store(http.StatusBadGateway)
		url := agenttest.ServeHTTP(t, "target", http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			run := runs.Add(1)
			w.WriteHeader(int(status.Load() + swing.Load()*(run%2)))
			fmt.Fprint(w, "request ", run)
		}))
		c.Put(integration.RegisterPath, integration.WebInstance(1, fmt.Sprintf(`"HTTP": %q, "Interval": "1s"`, url)))
		time.Sleep(3 * time.Second)
		c.Expect("GET /v1/health/checks/web", "", 200, "502 Bad Gateway")

		status.Store(http.StatusNotFound)
		time.Sleep(2 * time.Second)
		c.Expect("GET /v1/health/checks/web", "", 200, "404 Not Found")
		if writes := outputWrites(c, time.Minute); writes != 0 {
			t.Errorf("a varying body caused %d writes", writes)
		}

		swing.Store(1)
		if writes := outputWrites(c, 2*time.Minute); writes < 3 || writes > 5 {
			t.Errorf("alternating causes were written %d times in two minutes, want 3 to 5", writes)
		}
	})
}

func TestCauseOfACriticalTTLCheck(t *testing.T) {
	onBothNodeTypes(t, func(t *testing.T, c *integration.Balanced) {
		c.Put(integration.RegisterPath, integration.WebInstance(1, `"TTL": "10s", "Status": "passing"`))
		for range 2 {
			time.Sleep(13 * time.Second)
			c.Expect("GET /v1/health/checks/web", "", 200, `"TTL expired`)
			c.Put("/v1/agent/check/fail/service:web-1?note=no+database", "")
			time.Sleep(time.Second)
			c.Expect("GET /v1/health/checks/web", "", 200, `"no database"`)
		}
	})
}
