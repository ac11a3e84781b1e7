package discovery_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
)

// taggedInstance is the registration of an instance whose tags other writers may override.
func taggedInstance(tag string) string {
	return fmt.Sprintf(`{"Name": "db", "Address": "192.0.2.1", "EnableTagOverride": true, "Tags": [%q]}`, tag)
}

func TestTagOverrideOnASharedNode(t *testing.T) {
	integration.WithSharedNode(t, func(t *testing.T, c *integration.Balanced) {
		for _, tag := range []string{"replica", "primary", "primary", "replica"} {
			c.Put(integration.RegisterPath, taggedInstance(tag))
			c.Expect("GET /v1/catalog/service/db?tag="+tag, "", 200, "192.0.2.1")
		}
	})
}

func TestTagOverrideAfterARestore(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		a := agenttest.Start(t, agenttest.Name("host"))
		call := func(method, path, body string) string {
			t.Helper()
			status, response, err := a.Do(t.Context(), method, path, strings.NewReader(body))
			if err != nil || status != 200 {
				t.Fatalf("%s %s: got %d %s, %v", method, path, status, response, err)
			}
			return response
		}
		expectAfterSyncs := func(tag string) {
			t.Helper()
			time.Sleep(3 * time.Minute)
			if got := call("GET", "/v1/catalog/service/db", ""); !strings.Contains(got, tag) {
				t.Errorf("got %s, want the tag %s", got, tag)
			}
		}
		call("PUT", integration.RegisterPath, taggedInstance("replica"))
		backup := call("GET", "/v1/snapshot", "")
		call("PUT", integration.RegisterPath, taggedInstance("primary"))
		call("PUT", "/v1/snapshot?discard-registrations=true", backup)
		expectAfterSyncs("primary")

		other := strings.Replace(taggedInstance("fenced"), "Name", "Service", 1)
		call("PUT", "/v1/catalog/register", `{"Node": "host", "SkipNodeUpdate": true, "Service": `+other+"}")
		call("PUT", integration.RegisterPath, taggedInstance("primary"))
		expectAfterSyncs("fenced")
	})
}
