package e2e

import (
	"context"
	"fmt"
	"io"
	"math"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
	"github.com/muster-sd/muster/internal/testenv"
)

const (
	// followLimit is how long a load balancer should take to pick up a change on an idle machine.
	// The test only logs this goal, and waits for up to settleLimit.
	followLimit = 5 * time.Second
	// sampleRequests is the number of requests that measure how the load balancer distributes
	// traffic.
	sampleRequests = 1000
	// shareTolerance is the allowed relative difference between an instance's measured share and
	// the share that its weight implies.
	shareTolerance = 0.03
	// probeRequests and probeTolerance are the size and the tolerance of a small sample that costs
	// little CPU time.
	probeRequests, probeTolerance = 100, 0.3
)

// With the sample configuration, HAProxy distributes requests according to the weights that Muster
// reports, and picks up changes without failing a request.
func TestE2EHAProxy(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	withAndWithoutACLs(t, testHAProxy)
}

func testHAProxy(t *testing.T, s *proctest.Config) {
	program := findProgram(t, "haproxy")
	agent := startRecipeServer(t, s)
	light, middle, heavy := newInstance(t, "light"), newInstance(t, "middle"), newInstance(t, "heavy")
	light.register(t, agent, 1)
	middle.register(t, agent, 3)
	heavy.register(t, agent, 6)
	proxy := startHAProxy(t, program, s.Ports.DNS)
	proxy.reaches(t, weights{"light": 1, "middle": 3, "heavy": 6})

	proxy.follows(t, "a changed weight", weights{"light": 6, "middle": 3, "heavy": 6}, func() {
		light.register(t, agent, 6)
	})
	proxy.follows(t, "an instance that fails its check", weights{"light": 6, "middle": 3}, func() {
		heavy.ill.Store(true)
	})
	proxy.follows(t, "an instance that is well again", weights{"light": 6, "middle": 3, "heavy": 6}, func() {
		heavy.ill.Store(false)
	})
	proxy.follows(t, "an instance in maintenance", weights{"light": 6, "heavy": 6}, func() {
		muster(t, agent, "maint", "-enable", "-service=middle", "-reason=new version").
			Check(t, clitest.Want{Out: "Service maintenance is now enabled for \"middle\"\n"})
	})
	proxy.follows(t, "the end of maintenance", weights{"light": 6, "middle": 3, "heavy": 6}, func() {
		muster(t, agent, "maint", "-disable", "-service=middle").
			Check(t, clitest.Want{Out: "Service maintenance is now disabled for \"middle\"\n"})
	})
	proxy.follows(t, "an instance that is removed", weights{"middle": 3, "heavy": 6}, func() {
		muster(t, agent, "services", "deregister", "-id=light").Check(t, clitest.Want{Out: "Deregistered service: light\n"})
	})
	agent.Kill(t)
	proxy.keeps(t, weights{"middle": 3, "heavy": 6})
	// Requests may fail after this restart, because the agent treats its instances as critical
	// until their checks have run once.
	startServer(t, s)
	proxy.reaches(t, weights{"middle": 3, "heavy": 6})
}

// instance is a web server that answers with its name.
type instance struct {
	name string
	port int
	ill  atomic.Bool // its health check fails, but it still serves requests
	stop func()
}

func newInstance(t *testing.T, name string) *instance {
	t.Helper()
	i := &instance{name: name}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/health" && i.ill.Load() {
			http.Error(w, "ill", http.StatusServiceUnavailable)
			return
		}
		_, _ = io.WriteString(w, name)
	}))
	t.Cleanup(server.Close)
	i.stop = server.Close
	address, err := url.Parse(server.URL)
	if err != nil {
		t.Fatal(err)
	}
	if i.port, err = strconv.Atoi(address.Port()); err != nil {
		t.Fatal(err)
	}
	return i
}

// register registers the instance with the agent, or updates its weight.
func (i *instance) register(t *testing.T, agent *proctest.Agent, weight int) {
	t.Helper()
	err := agent.Client.Agent().ServiceRegister(&api.AgentServiceRegistration{
		ID: i.name, Name: "web", Address: "127.0.0.1", Port: i.port,
		Weights: &api.AgentWeights{Passing: weight, Warning: 1},
		Check: &api.AgentServiceCheck{
			HTTP:     fmt.Sprintf("http://127.0.0.1:%d/health", i.port),
			Interval: "1s", Timeout: "30s", Status: api.HealthPassing,
		},
	})
	if err != nil {
		t.Fatal(err)
	}
}

// weights maps instance names to their weights.
type weights map[string]int

// haproxy is a running HAProxy.
type haproxy struct {
	address string
	client  *http.Client
}

// startHAProxy runs HAProxy with the sample configuration, adapted to this test's ports. The
// process is killed when the test ends.
func startHAProxy(t *testing.T, program string, dnsPort int) *haproxy {
	t.Helper()
	return startHAProxyFor(t, program, dnsPort, sampleSRVName)
}

// sampleSRVName is the name from which the sample configuration takes its servers.
const sampleSRVName = "_web._tcp.weighted.consul"

// startHAProxyFor is like startHAProxy, but takes the servers from the SRV records of another name.
func startHAProxyFor(t *testing.T, program string, dnsPort int, name string) *haproxy {
	t.Helper()
	sample, err := os.ReadFile(sourceTop + "/configs/haproxy.cfg")
	if err != nil {
		t.Fatal(err)
	}
	p := &haproxy{address: fmt.Sprintf("127.0.0.1:%d", proctest.FreePorts(t).HTTP), client: &http.Client{Timeout: settleLimit}}
	text := replaceOnce(t, string(sample), "nameserver local 127.0.0.1:8600", fmt.Sprintf("nameserver local 127.0.0.1:%d", dnsPort))
	text = replaceOnce(t, text, "bind 127.0.0.1:8080", "bind "+p.address)
	text = replaceOnce(t, text, sampleSRVName+" resolvers", name+" resolvers")
	runProgram(t, program, text, "-db", "-f", "")
	t.Cleanup(p.client.CloseIdleConnections)
	return p
}

func replaceOnce(t *testing.T, text, old, replacement string) string {
	t.Helper()
	if n := strings.Count(text, old); n != 1 {
		t.Fatalf("the sample configuration has %q %d times, want once", old, n)
	}
	return strings.Replace(text, old, replacement, 1)
}

// reaches waits until HAProxy distributes requests according to the weights in want.
func (p *haproxy) reaches(t *testing.T, want weights) {
	t.Helper()
	eventually(t, settleLimit, "HAProxy knows every instance", func(context.Context) error {
		_, err := p.check(t.Context(), want) // the timeout does not interrupt a sample
		return err
	})
}

// follows calls change, and waits until HAProxy distributes requests according to want. No request
// may fail meanwhile.
func (p *haproxy) follows(t *testing.T, what string, want weights, change func()) {
	t.Helper()
	change()
	start := time.Now()
	eventually(t, settleLimit, "HAProxy follows "+what, func(context.Context) error {
		failed, err := p.check(t.Context(), want)
		if failed {
			t.Fatalf("a request failed while HAProxy follows %s: %v", what, err)
		}
		return err
	})
	t.Logf("HAProxy followed %s within %s (the goal is %s)", what, time.Since(start).Round(10*time.Millisecond), followLimit)
}

// keeps checks that the distribution of requests still matches want throughout followLimit, the
// time that HAProxy may need to notice a change.
func (p *haproxy) keeps(t *testing.T, want weights) {
	t.Helper()
	for start := time.Now(); time.Since(start) < followLimit; {
		if _, err := p.sample(t.Context(), want, probeRequests, requestInterval, probeTolerance); err != nil {
			t.Fatalf("without the agent: %v", err)
		}
	}
	if _, err := p.check(t.Context(), want); err != nil {
		t.Fatalf("without the agent: %v", err)
	}
}

// check compares the distribution of requests with want. It first sends a small, slow sample, and
// takes a full sample only if the small one is close to the weights.
func (p *haproxy) check(ctx context.Context, want weights) (failed bool, err error) {
	if failed, err := p.sample(ctx, want, probeRequests, requestInterval, probeTolerance); err != nil {
		return failed, err
	}
	return p.sample(ctx, want, sampleRequests, 0, shareTolerance)
}

// sample sends requests, and returns an error if the instances' shares of the responses differ from
// want by more than tolerance. failed reports whether a request failed.
func (p *haproxy) sample(ctx context.Context, want weights, requests int, pause time.Duration, tolerance float64) (failed bool, err error) {
	answered := map[string]int{}
	for range requests {
		time.Sleep(pause)
		name, err := p.request(ctx)
		if err != nil {
			return true, err
		}
		answered[name]++
	}
	sum := 0
	for _, weight := range want {
		sum += weight
	}
	for name := range answered {
		if want[name] == 0 {
			return false, fmt.Errorf("%s answered %d requests, want none", name, answered[name])
		}
	}
	for name, weight := range want {
		expected := float64(requests*weight) / float64(sum)
		if math.Abs(float64(answered[name])-expected) > expected*tolerance {
			return false, fmt.Errorf("%s answered %d of %d requests, want %.0f", name, answered[name], requests, expected)
		}
	}
	return false, nil
}

// request sends one request and returns the name of the instance that answers.
func (p *haproxy) request(ctx context.Context) (string, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+p.address, nil)
	if err != nil {
		return "", err
	}
	response, err := p.client.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("the proxy answers %s", response.Status)
	}
	return string(body), err
}
