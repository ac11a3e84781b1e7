package e2e

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/internal/testenv"
)

var deploymentsFlag = flag.Bool("deployments", false, "run deployments, reboots and restarts behind real load balancers, for about seven minutes")

const deployScript = `"$SCRIPTS/rolling-deploy.sh" web host`

// No request fails during deployments, although the load balancers pick up changes slowly and never
// retry. An instance that is broken or still starting fails every request, so the test also shows
// that such an instance gets no traffic.
func TestDeploymentsLoseNoRequest(t *testing.T) {
	if !*deploymentsFlag {
		t.Skip("requires -deployments")
	}
	f := startWebFleet(t)
	lb := f.Clients[0]
	load := startRollingLoad(t, startSlowHAProxy(t, findProgram(t, "haproxy"), lb), startPollingTraefik(t, findProgram(t, "traefik"), lb))
	lock := f.holdLock(t, f.Clients[2], "client")
	for _, phase := range []struct {
		name string
		run  func(*testing.T)
	}{
		{"slow starts", func(t *testing.T) { f.deploy(t, "v2", 8*time.Second, "web-1 web-2 web-3") }},
		{"a broken release", func(t *testing.T) { f.deploy(t, "broken", time.Hour, "web-1") }},
		{"its rollback", func(t *testing.T) { f.deploy(t, "v2", 0, "web-1 web-2 web-3") }},
		{"a reboot", f.reboot},
		{"scale-in", f.scaleIn},
		{"a restart of all client agents", f.restartClients},
		{"rolling restarts of the servers", f.restartServers},
		{"a last drain, which both load balancers follow", f.drainLast},
	} {
		began := time.Now()
		phase.run(t)
		lock()
		if t.Logf("%s: %v, %d requests so far", phase.name, time.Since(began).Round(time.Second), load.requests.Load()); t.Failed() {
			return
		}
	}
	if !load.returned[0].Load() || !load.returned[1].Load() {
		t.Error("a load balancer has not used the rebooted host")
	}
}

// webRelease is the program that runs on an instance's port. It fails all requests until it is ready.
type webRelease struct {
	version string
	ready   time.Time
}

// webFleet is a cluster with the client agents lb, app-1 to app-3, and spare.
type webFleet struct {
	*proctest.Cluster
	dir, deployToken string
	releases         map[string]*atomic.Pointer[webRelease] // by instance ID
	// restartSignal and stopSignal are those of the systemd unit.
	restartSignal, stopSignal syscall.Signal
}

func startWebFleet(t *testing.T) *webFleet {
	requireOnPath(t, "curl")
	findProgram(t, "jq")
	f := &webFleet{Cluster: proctest.NewCluster(t, 3, 5, ""), dir: filepath.Join(t.TempDir(), "cluster"), releases: map[string]*atomic.Pointer[webRelease]{}}
	names := []string{"lb", "app-1", "app-2", "app-3", "spare"}
	if r := runMuster(t, "tls", "bootstrap", "-acl", "-servers=s1,s2,s3", "-clients="+strings.Join(names, ","), f.dir); r.Code != 0 {
		t.Fatalf("%+v", r)
	}
	for i, a := range f.Clients {
		a.Name = names[i]
	}
	signals := map[string]syscall.Signal{"SIGINT": syscall.SIGINT, "SIGTERM": syscall.SIGTERM}
	f.restartSignal, f.stopSignal = signals[unitValues(t, "RestartKillSignal")[0]], signals[unitValues(t, "KillSignal")[0]]
	root := strings.TrimSpace(readPage(t, filepath.Join(f.dir, "root.token")))
	for _, a := range f.Agents() {
		a.Token, a.Env, a.Flags = root, unitValues(t, "Environment"), []string{"-config-file=" + filepath.Join(f.dir, a.Name, "acl.hcl")}
	}
	for _, s := range f.Servers {
		s.HCL = fmt.Sprintf(`acl { tokens { initial_management = %q } } autopilot { server_stabilization_time = "10s" }`, root)
		s.Start(t)
	}
	f.deployToken = f.grant(t, "deploy", `service "web" { policy = "write" } node_prefix "" { policy = "read" }`)
	reader := f.grant(t, "discovery", `service_prefix "" { policy = "read" } node_prefix "" { policy = "read" }`)
	for i, a := range f.Clients {
		if a.HCL = fmt.Sprintf(`acl { tokens { default = %q } }`, reader); strings.HasPrefix(a.Name, "app-") {
			a.HCL = f.serve(t, fmt.Sprint("web-", i))
		}
		a.Start(t)
	}
	f.AwaitHealthy(t)
	eventually(t, settleLimit, "all instances pass", func(context.Context) error {
		if entries, _, err := f.Servers[0].Client.Health().Service("web", "", true, nil); len(entries) != len(f.releases) {
			return fmt.Errorf("%d do: %v", len(entries), err)
		}
		return nil
	})
	return f
}

func unitValues(t *testing.T, key string) (values []string) {
	for _, m := range regexp.MustCompile(`(?m)^`+key+`=(.*)`).FindAllStringSubmatch(readPage(t, sourceTop+"/configs/muster.service"), -1) {
		values = append(values, m[1])
	}
	return values
}

func (f *webFleet) grant(t *testing.T, name, rules string) string {
	acl := f.Leader(t).Client.ACL()
	if _, _, err := acl.PolicyCreate(&api.ACLPolicy{Name: name, Rules: rules}, nil); err != nil {
		t.Fatal(err)
	}
	token, _, err := acl.TokenCreate(&api.ACLToken{Policies: []*api.ACLTokenPolicyLink{{Name: name}}}, nil)
	if err != nil {
		t.Fatal(err)
	}
	return token.SecretID
}

// serve starts an instance, and returns its definition.
func (f *webFleet) serve(t *testing.T, id string) string {
	current := new(atomic.Pointer[webRelease])
	f.releases[id] = current
	f.install(id, "v1", 0)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		release := current.Load()
		if !time.Now().Before(release.ready) {
			fmt.Fprint(w, id, " ", release.version)
			return
		}
		if r.URL.Path != "/health" {
			t.Errorf("%s got a request while its release %s was not ready", id, release.version)
		}
		w.WriteHeader(http.StatusServiceUnavailable)
	}))
	t.Cleanup(server.Close)
	return fmt.Sprintf(`services { name = "web" id = %q address = "127.0.0.1" port = %d token = %q
		check { http = "%s/health" interval = "10s" failures_before_critical = 3 } }`, id, server.Listener.Addr().(*net.TCPAddr).Port, f.deployToken, server.URL)
}

func (f *webFleet) install(id, version string, start time.Duration) {
	f.releases[id].Store(&webRelease{version, time.Now().Add(start)})
}

func usingToken(token, script string) string {
	return "export MUSTER_HTTP_TOKEN=" + token + "\n" + script
}

// holdLock runs "muster lock" at an agent. The function that it returns verifies that the first session still has the lock.
func (f *webFleet) holdLock(t *testing.T, a *proctest.Agent, prefix string) (verify func()) {
	command := exec.Command(binary(t), "lock", "-http-addr="+a.Address(), "-token="+a.Token, prefix, "while kill -0 $PPID; do sleep 1; done")
	holder := proctest.Start(t, command)
	var first string
	verify = func() {
		var pair *api.KVPair
		eventually(t, settleLimit, "the lock can be read", func(context.Context) (err error) {
			if pair, _, err = a.Client.KV().Get(prefix+"/.lock", nil); pair == nil {
				return errors.Join(err, errors.New(holder.Output()))
			}
			return nil
		})
		if first == "" {
			first = pair.Session
		}
		if pair.Session != first || !holder.Running() {
			t.Fatalf("the lock at %s was lost: %s", a.Name, holder.Output())
		}
	}
	verify()
	return verify
}

func (f *webFleet) deploy(t *testing.T, version string, start time.Duration, want string) {
	var replaced []string
	_, err := tryWithHosts(t, f.Servers[0], usingToken(f.deployToken, deployScript), func(request []string) {
		f.install(request[1], version, start)
		replaced = append(replaced, request[1])
	})
	if strings.Join(replaced, " ") != want || (err != nil) != (version == "broken") {
		t.Fatalf("the deployment of %s replaced %v, want %s: %v", version, replaced, want, err)
	}
}

// reboot runs the manual's commands with the host's own token.
func (f *webFleet) reboot(t *testing.T) {
	host, token := f.Clients[1], strings.TrimSpace(readPage(t, filepath.Join(f.dir, "agent.tokens/app-1.token")))
	runWithHosts(t, f.Servers[0], usingToken(token, manualSample(t, "deployments.md", "Rebooting a host")), func([]string) {
		f.install("web-1", "off", time.Hour)
		host.Stop(t, f.stopSignal)
	})
	f.install("web-1", "rebooted", 8*time.Second)
	host.Start(t)
	runWithHosts(t, f.Servers[0], usingToken(token, manualSample(t, "deployments.md", "Returning a host")), nil)
}

func (f *webFleet) scaleIn(t *testing.T) {
	spare := f.Clients[4]
	if _, _, err := spare.Client.Health().Service("web", "", true, nil); err != nil {
		t.Fatal(err)
	}
	output, err := tryWithHosts(t, f.Servers[0], usingToken(f.deployToken, `
		muster drain -id=web-3
		muster drain -wait=2m -id=web-3 &
		host leave
		wait $!
		host restart
		muster undrain -wait=2m -id=web-3`), func(request []string) {
		if request[0] == "leave" {
			spare.Stop(t, f.stopSignal)
		} else {
			f.install("web-3", "v3", 2*time.Second)
		}
	})
	if err != nil || !strings.Contains(output, "Not waited for: clients of spare") {
		t.Fatalf("the wait failed, or did not name the host: %v", err)
	}
	f.Clients = f.Clients[:4]
}

// restart restarts agents with the signal that the systemd unit uses. The agents stay down for
// longer than it takes to detect a crash.
func (f *webFleet) restart(t *testing.T, agents ...*proctest.Agent) {
	for _, a := range agents {
		a.Signal(t, f.restartSignal)
	}
	for _, a := range agents {
		a.Wait(t)
		a.Wrapper = []string{"sh", "-c", `sleep 1.2 && exec "$@"`, "sh"}
		a.Start(t)
	}
	f.AwaitHealthy(t)
}

func (f *webFleet) restartClients(t *testing.T) { f.restart(t, f.Clients...) }

// restartServers restarts each server twice: first with a signal, and then after a leave request.
// Each server leaves as soon as the previous one responds again.
func (f *webFleet) restartServers(t *testing.T) {
	for _, s := range f.Servers {
		f.restart(t, s)
	}
	for _, s := range f.Servers {
		if err := s.Client.Agent().Leave(); err != nil {
			t.Fatal(err)
		}
		s.Wait(t)
		if _, err := f.Clients[0].Client.KV().Put(&api.KVPair{Key: s.Name}, nil); err != nil {
			t.Fatalf("a write without %s: %v", s.Name, err)
		}
		s.Start(t)
		s.AwaitLeader(t)
	}
	f.AwaitHealthy(t)
}

func (f *webFleet) drainLast(t *testing.T) {
	runWithHosts(t, f.Servers[0], usingToken(f.deployToken, "muster drain -wait=2m -id=web-2; host; muster undrain -wait=2m -id=web-2"),
		func([]string) { f.install("web-2", "v3", 2*time.Second) })
}

// After a broken release, the script begins with the instances that are drained, gone or failing, even if none is available.
func TestE2ERollingDeploymentOrder(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	requireOnPath(t, "curl")
	findProgram(t, "jq")
	a := startServer(t, proctest.NewConfig(t, ""))
	register := func(id, status string) {
		_, err := a.Client.Catalog().Register(&api.CatalogRegistration{
			Node: "app", Address: "192.0.2.1", Service: &api.AgentService{Service: "web", ID: id},
			Check: &api.AgentCheck{CheckID: id, Name: id, ServiceID: id, Status: status},
		}, nil)
		if err != nil {
			t.Fatal(err)
		}
	}
	// The script runs the real commands, but removes -wait from "muster drain", so that it does not
	// wait for clients.
	const script = `muster() { if [ "$1 $2" = "drain -wait=2m" ]; then shift 2; set -- drain "$@"; fi; command muster "$@"; }
		set -- web host; . "$SCRIPTS/rolling-deploy.sh"`
	expect := func(want ...string) {
		t.Helper()
		var got []string
		runWithHosts(t, a, script, func(request []string) {
			register(request[1], api.HealthPassing)
			got = append(got, request[1])
		})
		if !slices.Equal(got, want) {
			t.Errorf("replaced %v, want %v", got, want)
		}
	}
	if output, err := tryWithHosts(t, a, script, nil); err == nil || !strings.Contains(output, "Found no instance of web") {
		t.Errorf("without instances: got %v", err)
	}
	for _, id := range []string{"a", "b", "c"} {
		register(id, api.HealthCritical)
	}
	runWithHosts(t, a, "muster drain -reason=deployment -id=b; muster drain -reason=deployment -id=c", nil)
	if _, err := a.Client.Catalog().Deregister(&api.CatalogDeregistration{Node: "app", ServiceID: "c"}, nil); err != nil {
		t.Fatal(err)
	}
	expect("b", "c", "a")
	register("b", api.HealthWarning)
	register("c", api.HealthCritical)
	expect("c", "b", "a")
}
