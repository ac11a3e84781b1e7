package e2e

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
)

var frameworksFlag = flag.Bool("frameworks", false, "run Spring Cloud, Envoy and grpc-java, which .ci/install fetches; requires root")

const (
	// jvmStartLimit allows for three JVMs that start together on a busy machine.
	jvmStartLimit = 5 * time.Minute
	// settingLimit is how long a Spring application may take to see a changed setting. It is well
	// below the 55 seconds for which Spring's blocking query waits, so the change must have woken
	// that query.
	settingLimit = 20 * time.Second
	// callPause is the pause between two calls of a client outside a sample.
	callPause = 50 * time.Millisecond
)

// frameworks is a cluster with default-deny ACLs, whose client agent serves the real programs.
type frameworks struct {
	*proctest.Cluster
	agent *proctest.Agent
	xds   string
	// springs and callers map the names of programs to their URLs. A program in callers responds to
	// GET /web by calling the service web.
	springs, callers map[string]string
	running          map[string]*instance
	loads            map[string]*canaryLoad
	requests         atomic.Int64
}

// Spring Cloud, Envoy and grpc-java run with the sample configurations, and lose no request.
func TestFrameworks(t *testing.T) {
	if !*frameworksFlag {
		t.Skip("it needs Spring Cloud, Envoy and grpc-java: give -frameworks")
	}
	f := startFrameworks(t)
	for _, step := range []struct {
		name string
		run  func(*testing.T)
	}{
		{"changed setting", f.changeSetting},
		{"canary and rollback", f.rollBackCanary},
		{"rolling deployment", func(step *testing.T) { f.deploy(step, t) }},
		{"last instance", f.removeLastInstance},
		{"rejected service", f.rejectService},
		{"rejected registration", f.rejectRegistration},
		{"loss of all servers", func(step *testing.T) { f.loseServers(step, t) }},
	} {
		if !t.Run(step.name, step.run) || t.Failed() {
			return
		}
	}
	t.Logf("%d requests were sent", f.requests.Load())
}

func startFrameworks(t *testing.T) *frameworks {
	c := proctest.NewCluster(t, 3, 1, `discovery_fallback_max_stale = "72h"
		acl { enabled = true default_policy = "deny" tokens { initial_management = "root" agent = "root" } }`)
	f := &frameworks{Cluster: c, agent: c.Clients[0], xds: openPort(t, c, "xds")[3], running: map[string]*instance{}, loads: map[string]*canaryLoad{}}
	for _, a := range c.Agents() {
		a.Token = "root"
	}
	c.Start(t)
	for _, id := range []string{"web-1", "web-2", "web-3"} {
		f.startWeb(t, id, "old")
	}
	setTraffic(t, f.agent, "-weight-meta=weight")
	f.must(t, "kv put config/shop/greeting first")
	f.springs = map[string]string{"Boot 3.5": startSpring(t, "spring-boot-3", f.agent), "Boot 4": startSpring(t, "spring-boot-4", f.agent)}
	f.callers = map[string]string{
		"Boot 3.5": f.springs["Boot 3.5"], "Boot 4": f.springs["Boot 4"], "grpc-java": startGRPCJava(t, f.xds, f.agent.Token),
		// Turn off Envoy's panic mode. Envoy then fails requests whenever it has to health-check
		// replaced hosts, so the test notices such a replacement.
		"Envoy": startEnvoy(t, f.xds, f.agent.Token, "type: EDS\n", "type: EDS\n      common_lb_config: {healthy_panic_threshold: {value: 0}}\n"),
	}
	for name, url := range f.callers {
		awaitText(t, jvmStartLimit, url+"/web", "web-")
		f.loads[name] = startCanaryLoad(t, func(n int) (toCanary int, err error) {
			if n == 1 {
				<-time.After(callPause)
			}
			for range n {
				got, err := getText(t.Context(), url+"/web")
				if f.requests.Add(1); err != nil {
					return 0, fmt.Errorf("%s: %w", name, err)
				} else if strings.HasPrefix(got, "canary") {
					toCanary++
				}
			}
			return toCanary, nil
		})
	}
	f.awaitHealthySprings(t)
	return f
}

func (f *frameworks) must(t *testing.T, command string) {
	t.Helper()
	if r := muster(t, f.agent, strings.Fields(command)...); r.Code != 0 {
		t.Fatalf("%s: %+v", command, r)
	}
}

func (f *frameworks) register(t *testing.T, r *api.AgentServiceRegistration) {
	t.Helper()
	r.Address = "127.0.0.1"
	if err := f.agent.Client.Agent().ServiceRegister(r); err != nil {
		t.Fatal(err)
	}
}

// startWeb starts an instance with its version as a tag. It runs until t ends.
func (f *frameworks) startWeb(t *testing.T, id, version string) {
	in := newDualInstance(t, id+" "+version)
	f.running[id] = in
	f.register(t, &api.AgentServiceRegistration{
		ID: id, Name: "web", Port: in.port, Tags: []string{version},
		Check: &api.AgentServiceCheck{HTTP: fmt.Sprintf("http://127.0.0.1:%d/health", in.port), Interval: "5s", Timeout: "30s"},
	})
}

func awaitText(t *testing.T, limit time.Duration, url, want string) {
	t.Helper()
	eventually(t, limit, url+" responds with "+want, func(ctx context.Context) error {
		got, err := getText(ctx, url)
		if err == nil && !strings.Contains(got, want) {
			err = fmt.Errorf("got %q", got)
		}
		return err
	})
}

func (f *frameworks) awaitHealthySprings(t *testing.T) {
	t.Helper()
	eventually(t, recoverLimit, "the Spring applications are registered and healthy", func(ctx context.Context) error {
		var entries []api.ServiceEntry
		if err := f.agent.Get(ctx, "/v1/health/service/shop?passing&consistent", &entries); err != nil || len(entries) != len(f.springs) {
			return fmt.Errorf("got %d instances, %v", len(entries), err)
		}
		return nil
	})
}

func (f *frameworks) changeSetting(t *testing.T) {
	for _, value := range []string{"second", "third", "fourth"} {
		f.must(t, "kv put config/shop/greeting "+value)
		began := time.Now()
		for _, url := range f.springs {
			awaitText(t, settingLimit, url+"/greeting", value)
		}
		t.Logf("both applications had the %s value after %v", value, time.Since(began).Round(10*time.Millisecond))
	}
}

func (f *frameworks) rollBackCanary(t *testing.T) {
	for _, percent := range []float64{10, 0} {
		if setTraffic(t, f.agent, fmt.Sprint("-tag=canary -percent=", percent)); percent > 0 {
			f.startWeb(t, "canary", "canary")
		}
		for name, load := range f.loads {
			t.Log(name)
			load.reach(t, percent)
		}
	}
	f.must(t, "services deregister -id=canary")
}

// deploy replaces the instances of web with the rolling deployment script. The new instances run
// until the test owner ends.
func (f *frameworks) deploy(t, owner *testing.T) {
	replaced := 0
	output, err := tryWithHosts(t, f.agent, `MUSTER_HTTP_TOKEN=root "$SCRIPTS/rolling-deploy.sh" -idle=10s -grace=2s web host`, func(request []string) {
		f.running[request[1]].stop()
		f.startWeb(owner, request[1], "new")
		replaced++
	})
	if err != nil || replaced != 3 || strings.Contains(output, "ignore health") {
		t.Fatalf("the script replaced %d instances: %v", replaced, err)
	}
	for _, url := range f.callers {
		awaitText(t, settleLimit, url+"/web", "new")
	}
}

// removeLastInstance checks that grpc-java stops calling a service whose only instance is
// deregistered. The instance keeps running, so only an update from Muster can make the calls fail.
func (f *frameworks) removeLastInstance(t *testing.T) {
	url, only := f.callers["grpc-java"]+"/solo", &api.AgentServiceRegistration{Name: "solo", Port: newDualInstance(t, "only").port}
	f.register(t, only)
	awaitText(t, settleLimit, url, "only")
	f.must(t, "services deregister -id=solo")
	eventually(t, settleLimit, "grpc-java stops calling the instance", func(ctx context.Context) error {
		if got, _ := getText(ctx, url); !strings.HasPrefix(got, "UNAVAILABLE") {
			return fmt.Errorf("got %q", got)
		}
		return nil
	})
	f.register(t, only)
	awaitText(t, settleLimit, url, "only")
}

// rejectService tests an xDS update that Envoy rejects. It enables zone preference for Envoy's
// local cluster, in which Envoy does not accept priorities.
func (f *frameworks) rejectService(t *testing.T) {
	for _, zone := range []string{"a", "b"} {
		f.register(t, &api.AgentServiceRegistration{
			ID: "edge-" + zone, Name: "edge", Port: newInstance(t, zone).port, Locality: &api.Locality{Region: "r", Zone: zone},
		})
	}
	awaitListed(t, f.agent, "edge", 2)
	f.must(t, "traffic set -prefer-zone edge")
	for range 2 { // the second finds both feeds running, and gets their assignments in one response
		awaitText(t, settleLimit, startEnvoy(t, f.xds, f.agent.Token,
			"  cluster: edge\n", "  cluster: edge\n  locality: {zone: a}\n",
			"static_resources:\n", "cluster_manager: {local_cluster_name: edge}\nstatic_resources:\n",
			"  clusters:\n", "  clusters:\n    - {name: edge, type: EDS, eds_cluster_config: {eds_config: {ads: {}, resource_api_version: V3}}}\n",
		), "web-")
	}
	eventually(t, settleLimit, "the doctor gives Envoy's reason", func(context.Context) error {
		if r := muster(t, f.agent, "doctor"); !strings.Contains(r.Out, "non-zero priority") {
			return errors.New(r.Out + r.Err)
		}
		return nil
	})
}

// Spring Boot 4 keeps running after the agent has rejected its registration.
func (f *frameworks) rejectRegistration(t *testing.T) {
	url := startSpring(t, "spring-boot-4", f.agent, "--spring.application.name=hidden", "--spring.cloud.consul.discovery.acl-token=anonymous")
	awaitText(t, jvmStartLimit, url+"/greeting", "none")
	for agent, want := range map[*proctest.Agent]string{f.agent: "rejected its registration", f.Servers[0]: "rejected the registration"} {
		eventually(t, recoverLimit, "why names the rejection at "+agent.Name, func(context.Context) error {
			if r := muster(t, agent, "why", "hidden"); !strings.Contains(r.Out+r.Err, want) {
				return errors.New(r.Out + r.Err)
			}
			return nil
		})
	}
}

// loseServers checks that the programs keep working during an outage of the servers. The restarted
// servers run until the test owner ends.
func (f *frameworks) loseServers(t, owner *testing.T) {
	// serve lets the programs run for 30 seconds. That spans three lifetimes of Spring's cache, and
	// three runs of its health check.
	serve := func() {
		for tick, end := time.Tick(time.Second), time.Now().Add(30*time.Second); time.Now().Before(end); <-tick {
			checks, err := f.agent.Client.Agent().Checks()
			if err != nil {
				t.Fatal(err)
			}
			for id, check := range checks {
				if check.Status != api.HealthPassing {
					t.Fatalf("the check %s is %s: %s", id, check.Status, check.Output)
				}
			}
		}
	}
	for _, s := range f.Servers {
		s.Kill(t)
	}
	before := f.requests.Load()
	serve()
	t.Logf("%d requests were sent without servers", f.requests.Load()-before)
	if r := muster(t, f.agent, "status"); r.Code == 0 {
		t.Errorf("status does not see the outage: %+v", r)
	}
	for _, s := range f.Servers {
		s.Start(owner)
	}
	f.AwaitHealthy(t)
	serve()
	f.awaitHealthySprings(t)
}
