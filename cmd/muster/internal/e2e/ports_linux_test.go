package e2e

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"
	"github.com/miekg/dns"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/internal/testenv"
)

// startListener starts a process that holds a listening socket, which is all that a TCP check needs.
func startListener(t testing.TB, port int) *proctest.Process {
	t.Helper()
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: port})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	socket, err := l.File()
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()
	command := exec.Command("sleep", "3600")
	command.ExtraFiles = []*os.File{socket}
	return proctest.Start(t, command)
}

// registerListener starts a listener, and registers it as a service of its own with a TCP check.
func registerListener(t testing.TB, at *proctest.Agent, interval string) (app *proctest.Process, port int, name string) {
	t.Helper()
	port = agenttest.Ports(t, 1)[0]
	app = startListener(t, port)
	service := fmt.Sprint("app-", port)
	check := &api.AgentServiceCheck{TCP: fmt.Sprint("localhost:", port), Interval: interval}
	if err := at.Client.Agent().ServiceRegister(&api.AgentServiceRegistration{Name: service, Port: port, Check: check}); err != nil {
		t.Fatal(err)
	}
	return app, port, service + ".service.consul."
}

// When an application crashes or restarts, another agent's DNS reflects the change. The check's
// interval is an hour, so only the agent's watching of the listening port can have detected it.
func TestCrashLeavesDNSOfAnotherAgent(t *testing.T) {
	t.Parallel()
	binary(t)
	c := startFastCluster(t, 1, 2, "")
	app, port, name := registerListener(t, c.Clients[0], "1h")
	expectPorts(t, c.Clients[1], name, uint16(port))
	app.Kill(t)
	expectPorts(t, c.Clients[1], name)
	startListener(t, port)
	expectPorts(t, c.Clients[1], name, uint16(port))
}

// reloadable is a web server whose response is the number of its configuration.
type reloadable struct {
	configure func(file, address string, number int) string
	start     func(t *testing.T, file string, old *proctest.Process) *proctest.Process
}

func reloadableNginx(listenFlags string) reloadable {
	return reloadable{
		configure: func(file, address string, number int) string {
			// With reuseport, a reload that removes workers closes their sockets.
			text := fmt.Sprintf("daemon off; worker_processes %d; pid nginx.pid; error_log stderr; events {}\nhttp { access_log off;\n", 1+number%2*2)
			for _, kind := range []string{"client_body", "proxy", "fastcgi", "uwsgi", "scgi"} {
				text += kind + "_temp_path " + filepath.Dir(file) + ";\n"
			}
			return text + fmt.Sprintf("server { listen %s %s; return 200 %d; } }\n", address, listenFlags, number)
		},
		start: func(t *testing.T, file string, old *proctest.Process) *proctest.Process {
			if old != nil {
				old.Signal(t, syscall.SIGHUP)
				return old
			}
			return startInGroup(t, "nginx", "-p", filepath.Dir(file), "-c", file)
		},
	}
}

// reloadableHAProxy returns HAProxy as a reloadable server. If master is set, a master process
// passes the sockets to the new process. Otherwise the new process binds new sockets with
// SO_REUSEPORT.
func reloadableHAProxy(master bool) reloadable {
	return reloadable{
		configure: func(_, address string, number int) string {
			return fmt.Sprintf("global\n maxconn 100\nfrontend web\n mode http\n timeout client 5s\n bind %s shards by-thread\n"+
				" http-request return status 200 content-type text/plain string %d\n", address, number)
		},
		start: func(t *testing.T, file string, old *proctest.Process) *proctest.Process {
			switch {
			case master && old != nil:
				reloads := func() int { return strings.Count(old.Output(), "Reloading HAProxy") }
				before := reloads()
				eventually(t, settleLimit, "the master reloads", func(context.Context) error {
					if reloads() > before {
						return nil
					}
					old.Signal(t, syscall.SIGUSR2) // it is ignored until the last reload is complete
					return errors.New(old.Output())
				})
				return old
			case master:
				return startInGroup(t, "haproxy", "-W", "-db", "-f", file)
			case old != nil:
				return startInGroup(t, "haproxy", "-db", "-f", file, "-sf", fmt.Sprint(old.Pid()))
			}
			return startInGroup(t, "haproxy", "-db", "-f", file)
		},
	}
}

func startInGroup(t *testing.T, program string, arguments ...string) *proctest.Process {
	command := exec.Command(findProgram(t, program), arguments...)
	command.SysProcAttr = ownProcessGroup(t)
	return proctest.Start(t, command)
}

func TestE2EHandover(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	binary(t)
	for name, server := range map[string]reloadable{
		"nginx": reloadableNginx(""), "nginx with reuseport": reloadableNginx("reuseport"),
		"HAProxy with a master": reloadableHAProxy(true), "HAProxy with -sf": reloadableHAProxy(false),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testHandover(t, server)
		})
	}
}

func testHandover(t *testing.T, server reloadable) {
	port, file := agenttest.Ports(t, 1)[0], filepath.Join(t.TempDir(), "server.conf")
	address := fmt.Sprint("127.0.0.1:", port)
	var process *proctest.Process
	load := func(number int) {
		if err := os.WriteFile(file, []byte(server.configure(file, address, number)), 0o600); err != nil {
			t.Fatal(err)
		}
		process = server.start(t, file, process)
		awaitBody(t, "http://"+address, fmt.Sprint(number))
	}
	load(0)
	agent := startServer(t, proctest.NewConfig(t, ""))
	check := &api.AgentServiceCheck{HTTP: "http://" + address, Interval: "1h"}
	if err := agent.Client.Agent().ServiceRegister(&api.AgentServiceRegistration{Name: "web", Port: port, Check: check}); err != nil {
		t.Fatal(err)
	}
	expectPorts(t, agent, "web.service.consul.", uint16(port))
	modified := func() uint64 {
		checks, _, err := agent.Client.Health().Checks("web", nil)
		if err != nil || len(checks) != 1 {
			t.Fatal(checks, err)
		}
		return checks[0].ModifyIndex
	}
	before := modified()
	for number := 1; number <= 4; number++ {
		load(number)
		// Crash another listener, and wait until the agent has noticed that. The agent has then
		// also seen the sockets after the reload.
		witness, witnessPort, name := registerListener(t, agent, "1h")
		expectPorts(t, agent, name, uint16(witnessPort))
		witness.Kill(t)
		expectPorts(t, agent, name)
	}
	if modified() != before {
		t.Errorf("the check changed during the reloads:\n%s", agent.Output())
	}
	process.Signal(t, syscall.SIGTERM)
	expectPorts(t, agent, "web.service.consul.")
}

// awaitBody waits until a new connection gets a response.
func awaitBody(t *testing.T, url, want string) {
	t.Helper()
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: settleLimit}
	eventually(t, settleLimit, url+" returns "+want, func(context.Context) error {
		response, err := client.Get(url)
		if err != nil {
			return err
		}
		defer response.Body.Close()
		if body, err := io.ReadAll(response.Body); string(body) != want {
			return fmt.Errorf("got %q, %v", body, err)
		}
		return nil
	})
}

// BenchmarkCrash measures how long a killed application stays in another client agent's DNS, and
// how long a restarted application takes to return. The ratios compare the medians with half the
// check interval, which is the best median that periodic checks alone can achieve.
//
// The cluster has three servers with default settings, and the check's interval is 10 seconds.
func BenchmarkCrash(b *testing.B) {
	const interval = 10 * time.Second
	c := proctest.NewCluster(b, 3, 2, "")
	c.Start(b)
	host, other := c.Clients[0], c.Clients[1]
	var left, returned []time.Duration
	for b.Loop() {
		app, port, name := registerListener(b, host, interval.String())
		expectPorts(b, other, name, uint16(port))
		left = append(left, timeUntilAnswers(b, other, name, 0, func() { app.Kill(b) }))
		returned = append(returned, timeUntilAnswers(b, other, name, 1, func() { startListener(b, port) }))
	}
	reportDelays(b, interval, map[string][]time.Duration{"leave": left, "return": returned})
}

func reportDelays(b *testing.B, interval time.Duration, delays map[string][]time.Duration) {
	for what, times := range delays {
		slices.Sort(times)
		median := times[len(times)/2].Seconds()
		b.ReportMetric(median, what+"-s")
		b.ReportMetric(slices.Max(times).Seconds(), what+"-worst-s")
		b.ReportMetric(median/(interval/2).Seconds(), what+"-ratio")
	}
}

// timeUntilAnswers makes a change at a random time, and returns how long it takes until a name has a number of addresses.
func timeUntilAnswers(b *testing.B, at *proctest.Agent, name string, want int, change func()) time.Duration {
	<-time.After(time.Second + rand.N(time.Second))
	began := time.Now()
	change()
	for time.Since(began) < settleLimit {
		if reply, err := lookupDNS(b.Context(), at, name, dns.TypeA); err == nil && len(reply.Answer) == want {
			return time.Since(began)
		}
		<-time.After(lookOften)
	}
	b.Fatalf("%s does not have %d addresses after %v", name, want, settleLimit)
	return 0
}

// BenchmarkPortWatching compares the CPU time of an idle agent that watches a port with that of one that does not.
func BenchmarkPortWatching(b *testing.B) {
	for _, size := range []struct{ listeners, connections int }{{10, 0}, {1000, 10000}} {
		b.Run(fmt.Sprintf("%d listeners and %d connections", size.listeners, size.connections), func(b *testing.B) {
			openSockets(b, size.listeners, size.connections)
			watching, idle := startServer(b, proctest.NewConfig(b, "")), startServer(b, proctest.NewConfig(b, ""))
			_, port, name := registerListener(b, watching, "1h")
			expectPorts(b, watching, name, uint16(port))
			reportCPU(b, watching, idle)
		})
	}
}

// reportCPU compares the CPU time of two agents, for ten seconds in each iteration.
func reportCPU(b *testing.B, watching, idle *proctest.Agent) {
	began, watchingBefore, idleBefore := time.Now(), spentBy(b, watching.Pid()), spentBy(b, idle.Pid())
	for b.Loop() {
		<-time.After(10 * time.Second)
	}
	percent := func(spent time.Duration) float64 { return 100 * spent.Seconds() / time.Since(began).Seconds() }
	with, without := percent(spentBy(b, watching.Pid())-watchingBefore), percent(spentBy(b, idle.Pid())-idleBefore)
	b.ReportMetric(with-without, "%core")
	b.ReportMetric(with/without, "ratio")
}

// openSockets opens listeners, and connections that wait in their backlogs.
func openSockets(b *testing.B, listeners, connections int) {
	for range listeners {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			b.Fatal(err)
		}
		b.Cleanup(func() { l.Close() })
		for range connections / listeners {
			conn, err := (&net.Dialer{KeepAlive: -1}).Dial("tcp", l.Addr().String())
			if err != nil {
				b.Fatal(err)
			}
			b.Cleanup(func() { conn.Close() })
		}
	}
}
