package agent_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
)

func TestHistoryNamesTheWritersToken(t *testing.T) {
	agenttest.Virtual(t, testHistoryNamesTheWritersToken)
}

func testHistoryNamesTheWritersToken(t *testing.T) {
	const root, accessor, secret = "11111111-2222-4333-8444-000000000001", "11111111-2222-4333-8444-000000000002", "11111111-2222-4333-8444-000000000003"
	c := agenttest.StartCluster(t, 1, 1, agenttest.Token(root), agenttest.HCL(fmt.Sprintf(
		`acl { enabled = true default_policy = "deny" tokens { initial_management = %q agent = %[1]q } }`, root)))
	client := c.Clients[0]
	rules := `key "a" { policy = "write" } node "n" { policy = "write" } service "web" { policy = "write" }`
	client.Put(t, "/v1/acl/policy", fmt.Sprintf(`{"Name": "app", "Rules": %q}`, rules))
	client.Put(t, "/v1/acl/token", fmt.Sprintf(`{"AccessorID": %q, "SecretID": %q, "Policies": [{"Name": "app"}]}`, accessor, secret))
	client.Put(t, "/v1/kv/a?token="+secret, "b")
	for _, status := range []string{"passing", "critical"} {
		client.Put(t, "/v1/catalog/register?token="+secret, `{"Node": "n", "Address": "10.0.0.1", "Service": {"Service": "web"},
			"Check": {"Name": "c", "ServiceID": "web", "Status": "`+status+`"}}`)
	}
	for _, path := range []string{"/v1/kv/a?history&token=", "/v1/catalog/why/web?token="} {
		for _, reader := range []string{root, secret, root} { // hiding must not change a shared result
			status, body, err := client.Do(t.Context(), http.MethodGet, path+reader, nil)
			if status != http.StatusOK || strings.Contains(body, secret) || strings.Contains(body, accessor) != (reader == root) {
				t.Errorf("%s%s: %d %s, %v", path, reader, status, body, err)
			}
		}
	}
}
