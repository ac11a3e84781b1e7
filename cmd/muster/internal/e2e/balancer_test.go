package e2e

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/agent/certs/certstest"
	"github.com/muster-sd/muster/api/client"
	"github.com/muster-sd/muster/internal/testenv"
)

// A Go program that uses the client-side load balancer sends a canary its share of the traffic. No
// request fails during a deployment, a crash of an instance, or a failure of the program's agent or
// of the servers.
func TestE2EBalancer(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	requireOnPath(t, "curl")
	findProgram(t, "jq")
	t.Run("plain", func(t *testing.T) {
		t.Parallel()
		c := proctest.NewCluster(t, 1, 2, "")
		c.Start(t)
		testBalancer(t, c, &api.Config{Address: c.Clients[0].Address()})
	})
	t.Run("ACLs and TLS", func(t *testing.T) {
		t.Parallel()
		ca, port := certstest.NewAuthority(t, "ca"), agenttest.Ports(t, 1)[0]
		agent, program := ca.Issue(t, "agent"), ca.Issue(t, "program")
		c := proctest.NewCluster(t, 1, 2, fmt.Sprintf(
			`acl { enabled = true default_policy = "deny" tokens { initial_management = %[1]q agent = %[1]q } }`, recipeManagementToken))
		c.Clients[0].HCL = fmt.Sprintf(`ports { https = %d } tls { https { ca_file = %q cert_file = %q key_file = %q verify_incoming = true } }`,
			port, ca.Cert, agent.Cert, agent.Key)
		for _, a := range c.Agents() {
			a.Token = recipeManagementToken
		}
		c.Start(t)
		acl := c.Servers[0].Client.ACL()
		_, _, err := acl.PolicyCreate(&api.ACLPolicy{Name: "caller", Rules: `service "web" { policy = "read" } node_prefix "" { policy = "read" }`}, nil)
		if err != nil {
			t.Fatal(err)
		}
		token, _, err := acl.TokenCreate(&api.ACLToken{Policies: []*api.ACLLink{{Name: "caller"}}}, nil)
		if err != nil {
			t.Fatal(err)
		}
		testBalancer(t, c, &api.Config{
			Address: fmt.Sprint("https://127.0.0.1:", port), Token: token.SecretID,
			TLSConfig: api.TLSConfig{CAFile: ca.Cert, CertFile: program.Cert, KeyFile: program.Key},
		})
	})
}

// startWebInstance starts and registers an instance whose response is its ID.
func startWebInstance(t *testing.T, host *proctest.Agent, id string) *httptest.Server {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, id) }))
	t.Cleanup(server.Close)
	port := server.Listener.Addr().(*net.TCPAddr).Port
	mustRun(t, host, fmt.Sprintf("services register -name=web -id=%s -tag=%[1]s -address=127.0.0.1 -port=%d -check-http=/health", id, port))
	return server
}

func mustRun(t *testing.T, at *proctest.Agent, line string) string {
	t.Helper()
	r := muster(t, at, strings.Fields(line)...)
	if r.Code != 0 {
		t.Fatalf("%s: %+v", line, r)
	}
	return r.Out
}

// balancedCaller sends requests through a balancer.
type balancedCaller struct {
	http *http.Client
	// repeatable allows net/http to repeat a request, as after a crash of its connection.
	repeatable atomic.Bool
}

// count sends the given number of requests, and returns how many each instance answered, by ID.
func (c *balancedCaller) count(requests int) (map[string]int, error) {
	counts := map[string]int{}
	for range requests {
		request, _ := http.NewRequest(http.MethodPost, "http://web.service.consul/orders", strings.NewReader("order"))
		if c.repeatable.Load() {
			request.Method = http.MethodGet
		}
		response, err := c.http.Do(request)
		if err != nil {
			return nil, err
		}
		id, err := io.ReadAll(response.Body)
		response.Body.Close()
		if err != nil {
			return nil, err
		}
		counts[string(id)]++
	}
	return counts, nil
}

// await waits until exactly the given number of instances get requests.
func (c *balancedCaller) await(t *testing.T, instances int) {
	t.Helper()
	eventually(t, recoverLimit, fmt.Sprint(instances, " instances get requests"), func(context.Context) error {
		counts, err := c.count(200)
		if err != nil && !errors.Is(err, client.ErrNoInstances) {
			t.Fatal(err)
		}
		if len(counts) != instances {
			return fmt.Errorf("got %v, %v", counts, err)
		}
		return nil
	})
}

func testBalancer(t *testing.T, c *proctest.Cluster, config *api.Config) {
	server, own, host := c.Servers[0], c.Clients[0], c.Clients[1]
	instances := map[string]*httptest.Server{}
	for _, id := range []string{"a", "b", "canary"} {
		instances[id] = startWebInstance(t, host, id)
	}
	agent, err := client.New(config)
	if err != nil {
		t.Fatal(err)
	}
	balancer := agent.Balancer(client.BalancerOptions{})
	t.Cleanup(balancer.Close)
	caller := &balancedCaller{http: &http.Client{Transport: balancer.Transport(nil), Timeout: settleLimit}}
	caller.await(t, 3)
	load := startCanaryLoad(t, func(n int) (int, error) {
		counts, err := caller.count(n)
		return counts["canary"], err
	})
	mustRun(t, server, "traffic set -tag=canary -percent=10 web")
	load.reach(t, 10)
	if out := mustRun(t, server, "consumers web"); !strings.Contains(out, "(balancer)") {
		t.Errorf("the program is not among the consumers:\n%s", out)
	}

	replaced := 0
	// Use a short -idle. The agents have only just started, and a wait is confirmed only once their
	// records of clients cover that time.
	runWithHosts(t, server, `"$SCRIPTS/rolling-deploy.sh" -idle=1s -grace=10ms web host`, func(request []string) {
		id := request[1]
		if counts, err := caller.count(200); err != nil || counts[id] > 0 {
			t.Errorf("after the drain of %s was confirmed, the requests went to %v, %v", id, counts, err)
		}
		instances[id].Close()
		instances[id] = startWebInstance(t, host, id)
		replaced++
	})
	if replaced != len(instances) {
		t.Errorf("the script replaced %d instances", replaced)
	}

	// The script can finish before the balancer has received the list with the last undrained
	// instance. Wait for that list, because the balancer gets no updates once its agent is killed.
	caller.await(t, 3)
	own.Kill(t)
	caller.await(t, 3)
	own.Start(t)
	instances["c"] = startWebInstance(t, host, "c")
	caller.await(t, 4)

	caller.repeatable.Store(true)
	caller.await(t, 4)
	crash := func(id string) {
		instances[id].Listener.Close()
		instances[id].CloseClientConnections()
	}
	crash("a")
	caller.await(t, 3)

	server.Stop(t, syscall.SIGKILL)
	crash("b") // no agent can tell the program
	caller.await(t, 2)
	late := agent.Balancer(client.BalancerOptions{})
	defer late.Close()
	eventually(t, recoverLimit, "a new balancer gets the agent's cached list", func(ctx context.Context) error {
		_, err := late.Pick(ctx, "web")
		return err
	})
	own.Kill(t)
	caller.await(t, 2)
}

// The manual's program builds in a module of its own, and calls an instance.
func TestE2EBalancerExample(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	agent := startServer(t, proctest.NewConfig(t, ""))
	startWebInstance(t, agent, "web-1")
	source, err := filepath.Abs(sourceTop)
	if err != nil {
		t.Fatal(err)
	}
	const module = "github.com/muster-sd/muster"
	dir := t.TempDir()
	for name, text := range map[string]string{
		"main.go": manualSample(t, "load-balancing.md", "Go programs"),
		"go.sum":  readPage(t, source+"/go.sum"),
		"go.mod": replaceOnce(t, readPage(t, source+"/go.mod"), "module "+module,
			fmt.Sprintf("module example.com/caller\nrequire %s v0.0.0\nreplace %[1]s => %q", module, source)),
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	program := proctest.Build(t, "caller", dir, ".")
	eventually(t, settleLimit, "the program calls the instance", func(ctx context.Context) error {
		command := exec.CommandContext(ctx, program)
		command.Env = append(os.Environ(), "CONSUL_HTTP_ADDR="+agent.Address())
		if out, err := command.CombinedOutput(); err != nil || string(out) != "web-1" {
			return fmt.Errorf("got %q, %v", out, err)
		}
		return nil
	})
}
