package cluster_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/api/apitype"
)

func TestDryRunReportsWhatTheRestoreDoes(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := agenttest.StartCluster(t, 3, 1, integration.DefaultDeny()...)
		client := c.Clients[0]
		deleted := integration.Grant(t, client, 1, `acl = "read"`)
		client.Put(t, "/v1/acl/token", `{"ExpirationTTL": "1m"}`)
		saved := saveArchive(t, c, client)
		integration.AwaitResponse(t, client, "DELETE /v1/acl/token/"+deleted, 200, "")
		created := integration.Grant(t, client, 2, `acl = "read"`)
		time.Sleep(2 * time.Minute) // the expired token is removed

		put := func(a *agenttest.Agent, path string, want int) string {
			t.Helper()
			status, body, err := a.Do(t.Context(), http.MethodPut, "/v1/snapshot"+path, strings.NewReader(saved))
			if status != want {
				t.Fatalf("%s at %s: got %d %s, %v", path, a.Name, status, body, err)
			}
			return body
		}
		put(client, "?dry-run", 400)
		put(client, "/dry-run?token="+created, 403)
		preview := put(client, "/dry-run", 200)
		for _, a := range c.Servers {
			if got := put(a, "/dry-run", 200); got != preview {
				t.Errorf("%s reports %s, and the client agent %s", a.Name, got, preview)
			}
		}
		var r apitype.RestoreReport
		err := json.Unmarshal([]byte(preview), &r)
		if got, want := fmt.Sprint(r.UndoneTokenCount, r.UndoneTokens, r.OmittedTokenCount, r.OmittedTokens),
			fmt.Sprint(1, []apitype.UndoneToken{{AccessorID: created}}, 1, []apitype.UndoneToken{{AccessorID: deleted}}); got != want {
			t.Errorf("got %s, %v, want %s", got, err, want)
		}
		if got := put(client, "?report", 200); got != preview {
			t.Errorf("the restore reports %s, and its dry run %s", got, preview)
		}
		integration.AwaitResponse(t, client, "GET /v1/acl/token/self?token="+deleted, 403, "")
	})
}

func TestDryRunInAnotherDatacenterChangesNothing(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		f := agenttest.StartFederation(t, 2, 1, 1)
		saved := saveArchive(t, f[1], f[1].Servers[0])
		for _, c := range f {
			c.Servers[0].Put(t, "/v1/kv/later", "kept")
		}
		for _, a := range f[0].Agents() {
			status, body, err := a.Do(t.Context(), http.MethodPut, "/v1/snapshot/dry-run?dc=dc2", strings.NewReader(saved))
			if status != http.StatusOK || !strings.Contains(body, "RegistrationsKept") {
				t.Errorf("at %s: got %d %s, %v", a.Name, status, body, err)
			}
		}
		for _, c := range f {
			integration.ExpectBody(t, c.Servers[0], "/v1/kv/later?raw&consistent", "kept")
		}
	})
}
