package e2e

import (
	"context"
	"fmt"
	"math"
	"net/http"
	"os"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/internal/testenv"
)

const (
	// canarySample is the number of requests that measure the canary's share. At a share of 50%,
	// the standard deviation of the result is about one percentage point.
	canarySample = 2000
	// canaryProbe is the number of requests in a small first sample, which shows whether a full
	// sample is worth taking.
	canaryProbe = 50
	// requestInterval is the pause between requests while the test waits for a proxy to pick up a
	// change.
	requestInterval = 5 * time.Millisecond
)

// canaryLoad sends requests throughout a test, and fails the test if any request fails.
type canaryLoad struct {
	samples chan int // asks for this many requests at full speed
	counts  chan int // how many of them reached the canary
}

// startCanaryLoad calls send repeatedly until the test ends. send must make n requests, and return
// how many of them reached the canary instance.
func startCanaryLoad(t *testing.T, send func(n int) (int, error)) *canaryLoad {
	l := &canaryLoad{make(chan int, 1), make(chan int, 1)}
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() {
		defer close(l.counts)
		for t.Context().Err() == nil {
			size := 1
			select {
			case size = <-l.samples:
			case <-time.After(requestInterval):
			}
			n, err := send(size)
			if err != nil && t.Context().Err() == nil {
				t.Errorf("a request failed: %v", err)
				return
			} else if size > 1 {
				l.counts <- n
			}
		}
	})
	return l
}

// reach sends samples of requests until the canary's share of a sample is within two percentage
// points of percent. If percent is zero, the canary must get no request.
func (l *canaryLoad) reach(t *testing.T, percent float64) {
	t.Helper()
	share := func(requests int) float64 {
		l.samples <- requests
		n, running := <-l.counts
		if !running {
			t.FailNow()
		}
		return 100 * float64(n) / float64(requests)
	}
	began := time.Now()
	eventually(t, recoverLimit, fmt.Sprintf("the canary gets %v%%", percent), func(context.Context) error {
		if got := share(canaryProbe); math.Abs(got-percent) > 20 {
			<-time.After(canaryProbe * requestInterval)
			return fmt.Errorf("it gets about %.0f%%", got)
		}
		got := share(canarySample)
		if math.Abs(got-percent) > min(2, percent) {
			return fmt.Errorf("it gets %.1f%%", got)
		}
		t.Logf("the canary got %.1f%% after %v", got, time.Since(began).Round(10*time.Millisecond))
		return nil
	})
}

// stableGroup is the set of a service's instances other than the canary.
type stableGroup struct {
	agent *proctest.Agent
	// start starts a backend and returns its port.
	start func() int
	size  int
}

func (g *stableGroup) scale(t *testing.T, size int) {
	t.Helper()
	for ; g.size < size; g.size++ {
		err := g.agent.Client.Agent().ServiceRegister(&api.AgentServiceRegistration{
			Name: "web", ID: fmt.Sprint("stable-", g.size), Port: g.start(), Weights: &api.AgentWeights{Passing: 10, Warning: 1},
			Check: &api.AgentServiceCheck{TTL: "1h", Status: api.HealthPassing},
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}

// follow verifies that the canary keeps 5% of the traffic while the group grows and one of its
// instances has a warning. Before each change, follow sets the canary's share to 50%, so that a
// client that has not seen the change cannot pass. Finally, follow drains the canary, which takes
// it out of service.
func (g *stableGroup) follow(t *testing.T, load *canaryLoad) {
	t.Helper()
	for _, size := range []int{g.size, 20} {
		setTraffic(t, g.agent, "-tag=canary -percent=50")
		load.reach(t, 50)
		g.scale(t, size)
		if err := g.agent.Client.Agent().UpdateTTL("service:stable-0", "", api.HealthWarning); err != nil {
			t.Fatal(err)
		}
		setTraffic(t, g.agent, "-tag=canary -percent=5")
		load.reach(t, 5)
	}
	setTraffic(t, g.agent, "-tag=canary -percent=0")
	load.reach(t, 0)
}

// Each proxy, configured as the manual describes, sends a canary its share of the traffic and stops
// using a drained instance. No request fails.
func TestE2ECanary(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	run := func(name string, test func(*testing.T, *proctest.Config)) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withAndWithoutACLs(t, test)
		})
	}
	run("traefik catalog", followCanaryInCatalog)
	for name, start := range map[string]func(*testing.T, string, *proctest.Agent) *haproxy{
		"haproxy": func(t *testing.T, program string, agent *proctest.Agent) *haproxy {
			return startHAProxy(t, program, agent.Ports.DNS)
		},
		"nginx":   startWeightedNginx,
		"traefik": startWeightedTraefik,
	} {
		run(name, func(t *testing.T, c *proctest.Config) {
			program, agent := findProgram(t, name), startRecipeServer(t, c)
			registrations := []*api.AgentServiceRegistration{
				{ID: "canary", Port: newInstance(t, "canary").port, Tags: []string{"canary"}},
			}
			if name != "haproxy" { // the scripts must omit it
				registrations = append(registrations, &api.AgentServiceRegistration{ID: "odd", Address: "1.2.3.4\n{{ x }};", Port: 1})
			}
			for _, r := range registrations {
				r.Name = "web"
				if err := agent.Client.Agent().ServiceRegister(r); err != nil {
					t.Fatal(err)
				}
			}
			stable := &stableGroup{agent: agent, start: func() int { return newInstance(t, "stable").port }}
			stable.scale(t, 2)
			setTraffic(t, agent, "-tag=canary -percent=5")
			proxy := start(t, program, agent)
			_ = agent.Client.Agent().ServiceDeregister("odd") // it would have a share
			t.Cleanup(proxy.client.CloseIdleConnections)
			eventually(t, settleLimit, "the proxy answers", func(ctx context.Context) error {
				_, err := proxy.request(ctx)
				return err
			})
			load := startCanaryLoad(t, func(n int) (toCanary int, err error) {
				for range n {
					name, err := proxy.request(t.Context())
					if err != nil {
						return 0, err
					} else if name == "canary" {
						toCanary++
					}
				}
				return toCanary, nil
			})
			load.reach(t, 5)
			stable.follow(t, load)
		})
	}
}

func startWeightedNginx(t *testing.T, program string, agent *proctest.Agent) *haproxy {
	return startNginxWithReload(t, program, agent, "")
}

// startNginxWithReload runs nginx with the sample template for three instances, and without retries.
// The shell commands in before precede each reload, with the name of nginx's PID file in $PID.
func startNginxWithReload(t *testing.T, program string, agent *proctest.Agent, before string) *haproxy {
	dir, address := t.TempDir(), "127.0.0.1:"+strconv.Itoa(proctest.FreePorts(t).HTTP)
	keepFile(t, agent, "nginx", dir+"/web.conf", 3, fmt.Sprintf("PID=%q; ", dir+"/nginx.pid")+before+signalOnceRunning("HUP", dir+"/nginx.pid"))
	text := "daemon off;\npid nginx.pid;\nerror_log stderr;\nevents {}\nhttp {\naccess_log off;\nproxy_next_upstream off;\ninclude " + dir + "/web.conf;\n"
	for _, kind := range []string{"client_body", "proxy", "fastcgi", "uwsgi", "scgi"} {
		text += kind + "_temp_path " + dir + "/" + kind + ";\n"
	}
	sample := replaceOnce(t, manualSample(t, "load-balancing.md", "nginx with weights"), "listen 80;", "listen "+address+";")
	runProgram(t, program, text+sample+"}\n", "-p", dir, "-c", "")
	return &haproxy{address: address, client: &http.Client{Timeout: settleLimit}}
}

func startWeightedTraefik(t *testing.T, program string, agent *proctest.Agent) *haproxy {
	dir, address := t.TempDir(), "127.0.0.1:"+strconv.Itoa(proctest.FreePorts(t).HTTP)
	keepFile(t, agent, "traefik", dir+"/web.yml", 3, "")
	if err := os.WriteFile(dir+"/routers.yml", []byte(manualSample(t, "load-balancing.md", "Traefik with a generated file")), 0o600); err != nil {
		t.Fatal(err)
	}
	runProgram(t, program, fmt.Sprintf(`providers: {file: {directory: %q}}
entryPoints: {web: {address: %q}}
global: {checkNewVersion: false, sendAnonymousUsage: false}
`, dir, address), "--configFile=")
	return &haproxy{address: address, client: &http.Client{Timeout: settleLimit}}
}
