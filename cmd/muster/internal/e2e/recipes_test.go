package e2e

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
)

const (
	recipeManagementToken = "7d0c1f52-3b8e-4a61-9c47-0e5a2d6b8f13"
	recipeDNSToken        = "c41e9a07-65d2-4f38-b1a9-8d3f7c20e654"
)

// withAndWithoutACLs runs a test of a recipe twice, in parallel. The test passes c to startRecipeServer.
func withAndWithoutACLs(t *testing.T, test func(t *testing.T, c *proctest.Config)) {
	t.Run("no ACLs", func(t *testing.T) {
		t.Parallel()
		test(t, proctest.NewConfig(t, ""))
	})
	t.Run("default deny", func(t *testing.T) {
		t.Parallel()
		test(t, defaultDenyConfig(t))
	})
}

// defaultDenyConfig returns a server that, like those of the secure cluster, has a DNS token and no default token.
func defaultDenyConfig(t *testing.T) *proctest.Config {
	c := proctest.NewConfig(t, fmt.Sprintf(`discovery_max_stale = "72h"
acl { enabled = true default_policy = "deny" tokens { initial_management = %[1]q agent = %[1]q dns = %[2]q } }`,
		recipeManagementToken, recipeDNSToken))
	c.Token = recipeManagementToken
	return c
}

// startRecipeServer starts a server and, if it has ACLs, creates its DNS token.
func startRecipeServer(t *testing.T, c *proctest.Config, flags ...string) *proctest.Agent {
	t.Helper()
	agent := startServer(t, c, flags...)
	if c.Token != "" {
		eventually(t, settleLimit, "the DNS token is created", func(context.Context) error {
			_, _, err := agent.Client.ACL().TokenCreate(&api.ACLToken{
				SecretID: recipeDNSToken, TemplatedPolicies: []*api.ACLTemplatedPolicy{{TemplateName: "builtin/dns"}},
			}, nil)
			return err
		})
	}
	return agent
}

// runOnWorkstation runs the first code block of a manual section in the agent's directory, where
// cluster/cli.env selects the agent and its management token.
func runOnWorkstation(t *testing.T, agent *proctest.Agent, page, section string) {
	t.Helper()
	command := exec.Command("sh", "-ec", `mkdir -p cluster
echo "export MUSTER_HTTP_ADDR=$1 MUSTER_HTTP_TOKEN=$2" >>cluster/cli.env
muster() { "$0" "$@"; }
`+manualSample(t, page, section), binary(t), agent.Address(), agent.Token)
	command.Dir = agent.Dir
	if result := resultOf(t, command); result.Code != 0 || result.Err != "" {
		t.Fatalf("%s, section %q: %+v", page, section, result)
	}
}

// loadBalancerTokenFile creates the manual's token for load balancers and returns its file, or "" without ACLs.
func loadBalancerTokenFile(t *testing.T, agent *proctest.Agent) string {
	t.Helper()
	if agent.Token == "" {
		return ""
	}
	runOnWorkstation(t, agent, "load-balancing.md", "Access control (ACLs)")
	return filepath.Join(agent.Dir, "load-balancer.token")
}

// startTraefik runs the manual's configuration of the catalog and KV providers, and returns the proxy's address.
func startTraefik(t *testing.T, program string, agent *proctest.Agent) string {
	t.Helper()
	address := fmt.Sprintf("127.0.0.1:%d", proctest.FreePorts(t).HTTP)
	sample := strings.ReplaceAll(manualSample(t, "load-balancing.md", "Traefik"), "127.0.0.1:8500", agent.Address())
	runProgram(t, "env", sample+`
entryPoints: {web: {address: "`+address+`"}}
global: {checkNewVersion: false, sendAnonymousUsage: false}
`, "CONSUL_HTTP_TOKEN_FILE="+loadBalancerTokenFile(t, agent), program, "--configFile=")
	return address
}
