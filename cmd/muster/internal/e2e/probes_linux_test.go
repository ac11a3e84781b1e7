package e2e

import (
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"
	"golang.org/x/sys/unix"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
)

const probingOff = `check_probe_cidrs = []`

// container is a network namespace behind a veth pair, with the addresses 172.18.0.2 to 172.18.0.254 and fd00:18::2.
type container struct{ calls chan func() }

// newContainer creates a container. That changes the network namespace of the test's own process,
// so newContainer skips the test unless it runs as root, in a namespace whose only active interface
// is loopback.
func newContainer(t testing.TB) *container {
	t.Helper()
	interfaces, err := net.Interfaces()
	isLinked := slices.ContainsFunc(interfaces, func(i net.Interface) bool { return i.Flags&(net.FlagUp|net.FlagLoopback) == net.FlagUp })
	if os.Getuid() != 0 || err != nil || isLinked {
		t.Skip(`requires root, and a network namespace from "unshare --net"`)
	}
	c := &container{calls: make(chan func())}
	go func() {
		runtime.LockOSThread() // for good, so that the thread ends with the goroutine
		for call := range c.calls {
			call()
		}
	}()
	t.Cleanup(func() { close(c.calls) })
	var thread int
	c.do(t, func() error { thread = unix.Gettid(); return unix.Unshare(unix.CLONE_NEWNET) })
	err = runScript(fmt.Sprintf(`ip link set lo up; ip link add probes0 type veth peer eth0 netns %d
		ip address add 172.18.0.1/24 dev probes0; ip address add fd00:18::1/64 dev probes0 nodad; ip link set probes0 up`, thread))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = runScript("ip link delete probes0") })
	c.run(t, `ip link set lo up; ip address add fd00:18::2/64 dev eth0 nodad; ip link set eth0 up; sysctl -qw net.ipv4.conf.eth0.promote_secondaries=1
		for n in $(seq 2 254); do echo address add 172.18.0.$n/24 dev eth0; done | ip -batch -`)
	return c
}

func runScript(script string) error {
	if out, err := exec.Command("sh", "-ec", script).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", script, err, out)
	}
	return nil
}

// do calls f in the container's network namespace. Sockets and processes that f creates belong to
// that namespace.
func (c *container) do(t testing.TB, f func() error) {
	t.Helper()
	done := make(chan error)
	c.calls <- func() { done <- f() }
	if err := <-done; err != nil {
		t.Fatal(err)
	}
}

func (c *container) run(t testing.TB, script string) {
	t.Helper()
	c.do(t, func() error { return runScript(script) })
}

// containerApp passes HTTP, TCP, gRPC and H2PING checks without TLS.
type containerApp struct {
	*net.TCPListener
	stalled sync.Mutex
}

func (c *container) serve(t testing.TB, port int) *containerApp {
	t.Helper()
	app := new(containerApp)
	c.do(t, func() (err error) {
		app.TCPListener, err = net.ListenTCP("tcp", &net.TCPAddr{Port: port})
		return err
	})
	server := &http.Server{Protocols: new(http.Protocols), Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost {
			w.Header().Set("Content-Type", "application/grpc")
			w.Header().Set(http.TrailerPrefix+"Grpc-Status", "0")
			_, _ = w.Write([]byte{0, 0, 0, 0, 2, 8, 1}) // SERVING
		}
	})}
	server.Protocols.SetHTTP1(true)
	server.Protocols.SetUnencryptedHTTP2(true)
	go func() { _ = server.Serve(app) }()
	t.Cleanup(func() { server.Close() })
	return app
}

func (a *containerApp) Accept() (net.Conn, error) {
	conn, err := a.TCPListener.Accept()
	a.stalled.Lock()
	defer a.stalled.Unlock()
	return conn, err
}

// stall accepts no connection for a time, with a full backlog.
func (a *containerApp) stall(address string, length time.Duration) {
	setBacklog := func(n int) {
		if raw, err := a.SyscallConn(); err == nil {
			_ = raw.Control(func(fd uintptr) { _ = unix.Listen(int(fd), n) })
		}
	}
	a.stalled.Lock()
	defer a.stalled.Unlock()
	setBacklog(0)
	defer setBacklog(unix.SOMAXCONN)
	end := time.After(length)
	for range 2 { // one for the waiting Accept, and one for the backlog
		if conn, err := net.DialTimeout("tcp", address, length); err == nil {
			defer conn.Close()
		}
	}
	<-end
}

// checkFields is a check definition as JSON fields. The API client's struct is not used, because it
// cannot disable TLS for an H2PING check.
type checkFields map[string]any

func registerCheck(t testing.TB, at *proctest.Agent, service string, check checkFields) (name string) {
	t.Helper()
	if _, err := at.Client.Raw().Write("/v1/agent/service/register", map[string]any{"Name": service, "Port": 80, "Check": check}, nil, nil); err != nil {
		t.Fatal(err)
	}
	name = service + ".service.consul."
	expectPorts(t, at, name, 80)
	return name
}

// The agent detects the crash of an application in a container. The checks' interval is an hour, so
// only the agent's probes of the ports can have detected it.
func TestE2EContainerCrash(t *testing.T) {
	binary(t)
	c := newContainer(t)
	app := c.serve(t, 80)
	probing, other := startServer(t, proctest.NewConfig(t, "")), startServer(t, proctest.NewConfig(t, probingOff))
	var names []string
	for service, check := range map[string]checkFields{
		"http": {"HTTP": "http://172.18.0.2/"}, "tcp": {"TCP": "172.18.0.3:80"}, "grpc": {"GRPC": "172.18.0.4:80"},
		"h2ping": {"H2PING": "172.18.0.5:80", "H2PingUseTLS": false}, "six": {"HTTP": "http://[fd00:18::2]/"},
	} {
		check["Interval"] = "1h"
		names = append(names, registerCheck(t, probing, service, check))
	}
	unprobed := registerCheck(t, other, "tcp", checkFields{"TCP": "172.18.0.3:80", "Interval": "1h"})
	for range 2 {
		app.Close()
		for _, name := range names {
			expectPorts(t, probing, name)
		}
		expectPorts(t, other, unprobed, 80)
		app = c.serve(t, 80)
		for _, name := range names {
			expectPorts(t, probing, name, 80)
		}
	}

	removed := registerCheck(t, probing, "removed", checkFields{"TCP": "172.18.0.6:80", "Interval": "1h", "Timeout": "2s"})
	c.run(t, "ip address delete 172.18.0.6/24 dev eth0")
	expectPorts(t, probing, removed)
	c.run(t, "ip address add 172.18.0.6/24 dev eth0")
	expectPorts(t, probing, removed, 80)
}

// BenchmarkContainerCrash is like BenchmarkCrash for an application in another network namespace.
func BenchmarkContainerCrash(b *testing.B) {
	const interval = 10 * time.Second
	c, cluster := newContainer(b), proctest.NewCluster(b, 3, 2, "")
	cluster.Start(b)
	host, other := cluster.Clients[0], cluster.Clients[1]
	var left, returned, removed []time.Duration
	for n := 2; b.Loop(); n++ {
		app, address := c.serve(b, n), fmt.Sprint("172.18.0.", n)
		name := registerCheck(b, host, fmt.Sprint("app-", n), checkFields{"HTTP": fmt.Sprintf("http://%s:%d/", address, n), "Interval": interval.String(), "Timeout": "1s"})
		expectPorts(b, other, name, 80)
		left = append(left, timeUntilAnswers(b, other, name, 0, func() { app.Close() }))
		returned = append(returned, timeUntilAnswers(b, other, name, 1, func() { c.serve(b, n) }))
		removed = append(removed, timeUntilAnswers(b, other, name, 0, func() { c.run(b, "ip address delete "+address+"/24 dev eth0") }))
	}
	reportDelays(b, interval, map[string][]time.Duration{"leave": left, "return": returned, "removal": removed})
}

// BenchmarkProbing compares the CPU time of two idle agents with the same checks, of which one probes their ports.
func BenchmarkProbing(b *testing.B) {
	const addresses = 200
	for _, targets := range []int{10, 50, 20000} {
		b.Run(fmt.Sprint(targets, " targets"), func(b *testing.B) {
			c := newContainer(b)
			var checks strings.Builder
			for n := range targets {
				if n%addresses == 0 {
					c.serve(b, 1+n/addresses)
				}
				fmt.Fprintf(&checks, "check { name = \"%d\" tcp = \"172.18.0.%d:%d\" interval = \"1000h\" }\n", n, 2+n%addresses, 1+n/addresses)
			}
			var agents []*proctest.Agent
			for _, hcl := range []string{"", probingOff} {
				a := startServer(b, proctest.NewConfig(b, checks.String()+hcl))
				agents = append(agents, a)
				for passing := 0; passing < targets; <-time.After(2 * time.Second) {
					list, _, _ := a.Client.Health().State(api.HealthPassing, nil)
					passing = len(list) - 1 // the node's own
				}
			}
			<-time.After(10 * time.Second)
			reportCPU(b, agents[0], agents[1])
		})
	}
}

// BenchmarkProbeFalseAlarms compares the time that healthy instances are critical at an agent that probes them, and at one
// that does not. The loss is 2% in each direction. Each iteration takes a minute.
//
// In a stall, which happens about once in 40 seconds, the application accepts no connection and its
// listen backlog is full. Probes could cause more false alarms, because a failed probe makes the
// agent run the check early, and each extra run can fail. But probes also notice sooner that the
// instance responds again. In the measurements so far, they never increased the time for which an
// instance was critical. Run it as root under "unshare --net", with -benchtime 4x -timeout 30m.
func BenchmarkProbeFalseAlarms(b *testing.B) {
	const apps = 50
	for _, fault := range []struct {
		name, timeout string
		stall         time.Duration
	}{{"loss", "1s", 0}, {"loss", "3s", 0}, {"stalls of 2s", "1s", 2 * time.Second}, {"stalls of 2s", "3s", 2 * time.Second}, {"stalls of 6s", "3s", 6 * time.Second}} {
		b.Run(fault.name+", timeout "+fault.timeout, func(b *testing.B) {
			c := newContainer(b)
			agents := []*proctest.Agent{startServer(b, proctest.NewConfig(b, "")), startServer(b, proctest.NewConfig(b, probingOff))}
			var stalls sync.WaitGroup
			b.Cleanup(stalls.Wait)
			for n := 2; n < 2+apps; n++ {
				app, address := c.serve(b, n), fmt.Sprintf("172.18.0.%d:%[1]d", n)
				for _, a := range agents {
					registerCheck(b, a, fmt.Sprint("app-", n), checkFields{"HTTP": "http://" + address, "Interval": "10s", "Timeout": fault.timeout})
				}
				stalls.Go(func() {
					for fault.stall > 0 {
						select {
						case <-b.Context().Done():
							return
						case <-time.After(20*time.Second + rand.N(40*time.Second)):
							app.stall(address, fault.stall)
						}
					}
				})
			}
			if fault.stall == 0 {
				const drop = `nft 'table inet loss { chain in { type filter hook input priority 0; ip saddr 172.18.0.0/24 numgen random mod 100 < 2 drop; }; }'`
				c.run(b, drop)
				if err := runScript(drop); err != nil {
					b.Fatal(err)
				}
				b.Cleanup(func() { _ = runScript("nft delete table inet loss") })
			}
			var critical [2]int
			samples, tick := 0, time.Tick(100*time.Millisecond)
			for b.Loop() {
				for range 600 {
					<-tick
					samples++
					for i, a := range agents {
						checks, _, err := a.Client.Health().State(api.HealthCritical, nil)
						if err != nil {
							b.Fatal(err)
						}
						critical[i] += len(checks)
					}
				}
			}
			b.ReportMetric(100*float64(critical[0])/float64(samples*apps), "%out-probing")
			b.ReportMetric(100*float64(critical[1])/float64(samples*apps), "%out-off")
		})
	}
}
