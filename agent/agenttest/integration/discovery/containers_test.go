package discovery_test

import (
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/agent/local/containers/dockertest"
	"github.com/muster-sd/muster/internal/backoff"
)

const dockerServices = "docker_services = true"

// useEngine serves a mock Docker engine, and points DOCKER_HOST at it.
func useEngine(t testing.TB, engine http.Handler) {
	server := httptest.NewServer(engine)
	t.Cleanup(server.Close)
	t.Setenv("DOCKER_HOST", server.URL)
	for _, name := range []string{"DOCKER_TLS", "DOCKER_TLS_VERIFY", "DOCKER_CERT_PATH", "DOCKER_API_VERSION"} {
		t.Setenv(name, "")
	}
}

// runContainer starts a container with an HTTP server, and returns its port.
func runContainer(t *testing.T, engine *dockertest.Engine, name, health string, labels ...string) int {
	app := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	t.Cleanup(app.Close)
	port := app.Listener.Addr().(*net.TCPAddr).Port
	engine.Create(name, append(labels, fmt.Sprint("muster.port=", port))...)
	engine.SetHealth(name, health)
	engine.Start(name, "127.0.0.1")
	return port
}

func TestContainerLabels(t *testing.T) {
	var engine dockertest.Engine
	var log agenttest.Buffer
	useEngine(t, &engine)
	stable := runContainer(t, &engine, "stable", "healthy", "muster.service=web", "muster.weight=9", "muster.check-http=/")
	a := agenttest.Start(t, agenttest.HCL(dockerServices), agenttest.OnDisk(t.TempDir()), agenttest.Log(&log))
	expect := func(want integration.PortWeights) {
		t.Helper()
		integration.ExpectWeights(t, a, want, "web.service.consul.", "/v1/health/service/web?passing")
	}
	canary := runContainer(t, &engine, "canary", "starting", "muster.service=web")
	expect(integration.PortWeights{stable: 9})
	integration.ExpectBody(t, a, "/v1/health/overview", `"starting"`)
	engine.SetHealth("canary", "healthy")
	expect(integration.PortWeights{stable: 9, canary: 1})

	runContainer(t, &engine, "typo", "", "muster.servce=web")
	integration.ExpectBody(t, a, "/v1/operator/doctor", "cannot apply a container's labels: container typo is not registered")
	integration.ExpectBody(t, a, "/v1/operator/doctor", `"docker-label"`) // "muster why" looks for this kind
	integration.ExpectBody(t, a, "/v1/agent/metrics?format=prometheus", "\nmuster_docker_unreachable 0")
	runContainer(t, &engine, "dotted", "", "muster.service=a.b")
	integration.ExpectBody(t, a, "/v1/operator/doctor", "labels. The containers include dotted, typo.")

	engine.Exit("canary", 137) // its port stays open, as at a reused address
	integration.ExpectBody(t, a, "/v1/health/checks/web", "exited with code 137")
	engine.LiveRestore()
	a.Restart()
	integration.ExpectBody(t, a, "/v1/agent/checks", "exited with code 137")
	expect(integration.PortWeights{stable: 9})

	engine.Create("heir", "muster.service=web", "muster.weight=2", fmt.Sprint("muster.port=", canary))
	engine.Start("heir", "127.0.0.1")
	expect(integration.PortWeights{stable: 9, canary: 2})
	if got := integration.AwaitResponse(t, a, "GET /v1/operator/doctor", http.StatusOK, "typo"); strings.Contains(got, "duplicate") {
		t.Errorf("a reused address counts as a duplicate: %s", got)
	}

	engine.Remove("canary")
	engine.Stop("heir")
	engine.Stop("stable")
	integration.ExpectWeights(t, a, nil, "/v1/health/service/web")
	if strings.Contains(log.String(), dockertest.Secret) {
		t.Error("the log has a container's environment")
	}
}

// A restart of Docker also restarts a server that runs in a container. The other containers can
// then get each other's addresses, for which this test uses ports.
func TestOnlyServerNeverListsAContainerAtItsFormerAddress(t *testing.T) {
	var engine dockertest.Engine
	useEngine(t, &engine)
	former := runContainer(t, &engine, "web", "", "muster.service=web")
	a := agenttest.StartCluster(t, 1, 0, agenttest.HCL(dockerServices)).Servers[0]
	const path = "/v1/health/service/web?stale"
	integration.ExpectWeights(t, a, integration.PortWeights{former: 1}, path+"&passing")
	if err := a.Stop(); err != nil {
		t.Fatal(err)
	}
	engine.Remove("web")
	current := runContainer(t, &engine, "web", "", "muster.service=web")

	first, client, url := make(chan string, 1), a.Client(), a.URL(path)
	go func() {
		for backoff.Sleep(t.Context(), time.Millisecond) {
			if r, err := integration.Try(t.Context(), client, http.MethodGet, url, ""); err == nil && r.Code == http.StatusOK {
				first <- r.Body
				return
			}
		}
	}()
	a.Restart()
	var entries []api.ServiceEntry
	if err := json.Unmarshal([]byte(<-first), &entries); err != nil || len(entries) != 1 {
		t.Fatalf("the first answer has %d instances: %v", len(entries), err)
	}
	if got := entries[0].Service.Port; got != current {
		t.Errorf("the first answer has the port %d, want %d; the former port is %d", got, current, former)
	}
}

func TestForbiddenEngine(t *testing.T) {
	var requests atomic.Int32
	useEngine(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		requests.Add(1)
		http.Error(w, "denied", http.StatusForbidden)
	}))
	agenttest.Start(t)
	if got := requests.Load(); got > 0 {
		t.Fatalf("the engine got %d requests without docker_services", got)
	}
	a := agenttest.Start(t, agenttest.HCL(dockerServices))
	integration.ExpectBody(t, a, "/v1/operator/doctor", "GET /events: 403: denied")
	integration.ExpectBody(t, a, "/v1/operator/doctor", "group_add")
	integration.ExpectBody(t, a, "/v1/operator/doctor", "restart Muster's container")
	integration.ExpectBody(t, a, "/v1/agent/metrics?format=prometheus", "\nmuster_docker_unreachable 1")
}

func TestContainerToken(t *testing.T) {
	var engine dockertest.Engine
	useEngine(t, &engine)
	port := runContainer(t, &engine, "web", "", "muster.service=web")
	a := agenttest.Start(t, append(integration.DefaultDeny(), agenttest.HCL(dockerServices))...)
	integration.ExpectBody(t, a, "/v1/operator/doctor", "labelled containers, set it as acl.tokens.config_file_service_registration")
	token := integration.Grant(t, a, 1, `service "web" { policy = "write" }`)
	a.Put(t, "/v1/agent/token/config_file_service_registration", fmt.Sprintf(`{"Token": %q}`, token))
	integration.ExpectWeights(t, a, integration.PortWeights{port: 1}, "/v1/health/service/web?passing")
}
