package cluster_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
)

// After a disaster, the new server has the old one's name but another ID. It must not wait for the leader's periodic
// reconciliation before it can register anything.
func TestRestoreIntoANewServerOfTheSameName(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		old, next := agenttest.Start(t), agenttest.Start(t)
		old.Put(t, "/v1/agent/service/register", `{"Name": "web", "ID": "old", "Port": 1}`)
		integration.ExpectWeights(t, old, integration.PortWeights{1: 1}, "web.service.consul.")
		_, backup, err := old.Do(t.Context(), http.MethodGet, "/v1/snapshot", nil)
		if status, text, _ := next.Do(t.Context(), http.MethodPut, "/v1/snapshot", strings.NewReader(backup)); err != nil || status != http.StatusOK {
			t.Fatal(text, err)
		}
		began := time.Now()
		next.Put(t, "/v1/agent/service/register", `{"Name": "web", "ID": "new", "Port": 2}`)
		if integration.ExpectWeights(t, next, integration.PortWeights{2: 1}, "web.service.consul."); time.Since(began) > 5*time.Second {
			t.Errorf("the registration took %v", time.Since(began))
		}
	})
}
