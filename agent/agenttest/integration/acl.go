package integration

import (
	"fmt"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
)

// ManagementToken is the management token of agents that are started with DefaultDeny.
const ManagementToken = "11111111-2222-4333-8444-000000000000"

// UUID returns a fixed UUID for each number.
func UUID(n int) string { return fmt.Sprintf("11111111-2222-4333-8444-%012d", n) }

// DefaultDeny returns the options for default-deny ACLs. The test's requests carry ManagementToken.
func DefaultDeny() []agenttest.Option {
	return []agenttest.Option{agenttest.Token(ManagementToken), agenttest.HCL(`
		acl { enabled = true, default_policy = "deny", tokens { initial_management = "` + ManagementToken + `", agent = "` + ManagementToken + `" } }`)}
}

// Grant creates a token whose accessor and secret are UUID(n), or replaces its rules if it exists.
func Grant(t testing.TB, a *agenttest.Agent, n int, rules string) (secret string) {
	t.Helper()
	const auth = "?token=" + ManagementToken
	name := fmt.Sprintf("policy-%d", n)
	policy := fmt.Sprintf(`{"Name": %q, "Rules": %q}`, name, rules)
	var existing struct{ ID string }
	if err := a.GetJSON(t.Context(), "/v1/acl/policy/name/"+name+auth, &existing); err == nil {
		a.Put(t, "/v1/acl/policy/"+existing.ID+auth, policy)
		return UUID(n)
	}
	a.Put(t, "/v1/acl/policy"+auth, policy)
	a.Put(t, "/v1/acl/token"+auth, fmt.Sprintf(`{"AccessorID": %q, "SecretID": %[1]q, "Policies": [{"Name": %q}]}`, UUID(n), name))
	return UUID(n)
}
