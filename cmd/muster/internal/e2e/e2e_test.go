package e2e

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
	"github.com/muster-sd/muster/internal/testenv"
)

// An instance is in DNS only while its check passes. Registrations and check results survive a
// restart of the agent.
func TestE2EServiceLife(t *testing.T) {
	t.Parallel()
	s := proctest.NewConfig(t, "")
	p := startServer(t, s)
	registerInstances(t, p, 8080, 8081)
	name := "web.service.consul."

	expectPorts(t, p, name)
	passes(t, p, "web-8080", api.HealthPassing)
	expectPorts(t, p, name, 8080)
	passes(t, p, "web-8081", api.HealthPassing)
	expectPorts(t, p, name, 8080, 8081)
	expectAddress(t, p, name, netip.MustParseAddr("127.0.0.1"))
	passes(t, p, "web-8080", api.HealthCritical)
	expectPorts(t, p, name, 8081)

	if _, err := p.Client.KV().Put(&api.KVPair{Key: "greeting", Value: []byte("hello")}, nil); err != nil {
		t.Fatal(err)
	}
	if code := p.Stop(t, syscall.SIGTERM); code != 1 {
		t.Errorf("a server that is terminated exits with %d, want 1", code)
	}

	p = startServer(t, s)
	pair, _, err := p.Client.KV().Get("greeting", nil)
	if err != nil || pair == nil || string(pair.Value) != "hello" {
		t.Fatalf("the key after a restart: %v, %v", pair, err)
	}
	expectPorts(t, p, name, 8081)
	for _, port := range []int{8080, 8081} {
		if err := p.Client.Agent().ServiceDeregister(instanceID(port)); err != nil {
			t.Fatal(err)
		}
	}
	expectPorts(t, p, name)
}

// TestE2ERunningChecks tests checks that the agent runs itself. One check targets the agent's own
// port, and another targets a port that the test closes.
func TestE2ERunningChecks(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	p := startServer(t, proctest.NewConfig(t, ""))
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	port := listener.Addr().(*net.TCPAddr).Port
	err = p.Client.Agent().ServiceRegister(&api.AgentServiceRegistration{
		Name: "db", Address: "127.0.0.1", Port: port,
		Checks: api.AgentServiceChecks{
			{TCP: listener.Addr().String(), Interval: "1s", Timeout: "1s"},
			{HTTP: fmt.Sprintf("http://%s/v1/status/leader", p.Address()), Interval: "1s", Timeout: "1s"},
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	expectPorts(t, p, "db.service.consul.", uint16(port))
	listener.Close()
	expectPorts(t, p, "db.service.consul.")
}

func instanceID(port int) string { return "web-" + strconv.Itoa(port) }

// registerInstances registers an instance of the service web for each port, each with a TTL check.
func registerInstances(t *testing.T, p *proctest.Agent, ports ...int) {
	t.Helper()
	for _, port := range ports {
		err := p.Client.Agent().ServiceRegister(&api.AgentServiceRegistration{
			ID: instanceID(port), Name: "web", Address: "127.0.0.1", Port: port,
			Check: &api.AgentServiceCheck{TTL: "1h"},
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}

// passes sets the status of an instance's TTL check.
func passes(t *testing.T, p *proctest.Agent, id, status string) {
	t.Helper()
	if err := p.Client.Agent().UpdateTTL("service:"+id, "", status); err != nil {
		t.Fatal(err)
	}
}

// TestE2ECommands runs the binary's CLI commands against a running agent.
func TestE2ECommands(t *testing.T) {
	t.Parallel()
	p := startServer(t, proctest.NewConfig(t, ""))
	for _, step := range []struct {
		line string
		want clitest.Want
	}{
		{"kv put app/limit 100", clitest.Want{Out: "Success! Data written to: app/limit\n"}},
		{"kv get app/limit", clitest.Want{Out: "100\n"}},
		{"kv put -cas app/limit 200", clitest.Want{Err: "it already exists", Code: 1}},
		{"kv get -keys", clitest.Want{Out: "app/\n"}},
		{"kv get -recurse app", clitest.Want{Out: "app/limit:100\n"}},
		{"kv get nope", clitest.Want{Err: "key not found: nope", Code: 1}},
		{"kv delete -recurse app/", clitest.Want{Out: "Success! Deleted keys with prefix: app/\n"}},
		{"kv delete app/limit", clitest.Want{Out: "Success! Deleted key: app/limit\n"}},
		{"services register -name=web -port=80 -tag=v1", clitest.Want{Out: "Registered service: web\n"}},
		{"services deregister -id=web", clitest.Want{Out: "Deregistered service: web\n"}},
		{"services deregister -id=web", clitest.Want{Err: "web", Code: 1}},
		{"catalog datacenters", clitest.Want{Out: "dc1\n"}},
		{"members -status=failed", clitest.Want{Code: 2}},
	} {
		t.Run(step.line, func(t *testing.T) {
			muster(t, p, strings.Fields(step.line)...).Check(t, step.want)
		})
	}
	for line, want := range map[string]string{
		"members":          "n1    127.0.0.1:" + strconv.Itoa(p.Ports.LAN) + "  alive   server  1.21.4",
		"catalog nodes":    "127.0.0.1  dc1",
		"catalog services": "consul",
		"health -leader":   "The leader is 127.0.0.1:" + strconv.Itoa(p.Ports.Server),
	} {
		if got := muster(t, p, strings.Fields(line)...); got.Code != 0 || !strings.Contains(got.Out, want) {
			t.Errorf("%s: exit code %d, %s%s want %q in it", line, got.Code, got.Out, got.Err, want)
		}
	}
}

func TestE2ESignals(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	for _, test := range []struct {
		name   string
		extra  string
		signal syscall.Signal
		code   int
	}{
		{"server, terminated", "", syscall.SIGTERM, 1},
		{"server, interrupted", "", syscall.SIGINT, 1},
		{"server that leaves, terminated", "leave_on_terminate = true", syscall.SIGTERM, 0},
		{"server that leaves, interrupted", "skip_leave_on_interrupt = false", syscall.SIGINT, 0},
	} {
		t.Run(test.name, func(t *testing.T) {
			s := proctest.NewConfig(t, test.extra)
			pidFile := filepath.Join(s.Dir, "pid")
			p := startServer(t, s, "-pid-file="+pidFile)
			if pid, err := os.ReadFile(pidFile); err != nil || string(pid) != strconv.Itoa(p.Pid()) {
				t.Errorf("the pid file holds %q (%v), want %d", pid, err, p.Pid())
			}
			p.Signal(t, metricsSignal(t))
			eventually(t, settleLimit, "the metrics are on standard error", func(context.Context) error {
				if !strings.Contains(p.Stderr.String(), ".runtime.num_goroutines': ") {
					return fmt.Errorf("they are not")
				}
				return nil
			})
			if code := p.Stop(t, test.signal); code != test.code {
				t.Errorf("exit code = %d, want %d", code, test.code)
			}
			if _, err := os.Stat(pidFile); !os.IsNotExist(err) {
				t.Errorf("the pid file is still there: %v", err)
			}
		})
	}
}

// SIGHUP applies a changed configuration file. An invalid file changes nothing.
func TestE2EReload(t *testing.T) {
	t.Parallel()
	s := proctest.NewConfig(t, "")
	p := startServer(t, s)
	hangup := func(extra string) {
		t.Helper()
		s.HCL = extra
		s.Write(t)
		p.Signal(t, syscall.SIGHUP)
	}
	hangup(`service { name = "web" port = 80 }`)
	expectPorts(t, p, "web.service.consul.", 80)
	hangup(`nonsense = 1`)
	eventually(t, settleLimit, "the log tells of the broken file", func(context.Context) error {
		if !strings.Contains(p.Stdout.String(), "Failed to reload configuration") {
			return fmt.Errorf("it does not")
		}
		return nil
	})
	expectPorts(t, p, "web.service.consul.", 80)
	hangup("")
	expectPorts(t, p, "web.service.consul.")
}

// An agent that cannot start prints the reason to standard error, and exits with code 1.
func TestE2EStartErrors(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	takenPort := taken.Addr().(*net.TCPAddr).Port
	other := startServer(t, proctest.NewConfig(t, ""))
	for _, test := range []struct {
		name  string
		flags []string
		want  string // contained in standard error
	}{
		{"unknown key", []string{"-hcl=nonsense = 1"}, "nonsense"},
		{"missing file", []string{"-config-file=/nonexistent.hcl"}, "==> "},
		{"taken port", []string{"-http-port=" + strconv.Itoa(takenPort)}, strconv.Itoa(takenPort)},
		{"taken data", []string{"-data-dir=" + other.DataDir()}, "==> "},
		{"pid file in a missing folder", []string{"-pid-file=/nonexistent/pid"}, "==> cannot write the pid file"},
		{"argument", []string{"-dev", "now"}, "too many arguments"},
		{"unknown flag", []string{"-nope"}, "-nope"},
	} {
		t.Run(test.name, func(t *testing.T) {
			p := launch(t, proctest.NewConfig(t, ""), test.flags...)
			if code := p.Wait(t); code != 1 {
				t.Errorf("exit code = %d, want 1", code)
			}
			if !strings.Contains(p.Stderr.String(), test.want) {
				t.Errorf("standard error = %q, want %q in it", p.Stderr, test.want)
			}
		})
	}
}
