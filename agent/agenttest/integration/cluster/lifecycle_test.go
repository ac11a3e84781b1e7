package cluster_test

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent"
	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/agent/process/datadir"
	"github.com/muster-sd/muster/agent/transport/listen"
	"github.com/muster-sd/muster/internal/version"
)

// eventually requests a path until wanted accepts the response. Every request after the first is a
// blocking query.
func eventually(t *testing.T, a *agenttest.Agent, path string, wanted func(integration.Response) bool) integration.Response {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	query := ""
	for {
		got, err := integration.Try(ctx, a.Client(), "GET", a.URL(path)+query, "")
		if err != nil {
			t.Fatalf("%s: %v", path, err)
		}
		if wanted(got) {
			return got
		}
		query = "?wait=1s&index=" + got.Header.Get("X-Consul-Index")
	}
}

func TestTheAgentStandsInItsCatalog(t *testing.T) {
	agenttest.Virtual(t, testTheAgentStandsInItsCatalog)
}

func testTheAgentStandsInItsCatalog(t *testing.T) {
	a := agenttest.Start(t, agenttest.Name("Alpha"), agenttest.HCL(`
		advertise_addr_wan = "192.0.2.7"
		tagged_addresses { special = "192.0.2.8" }
		node_meta { rack = "r1" }`))
	got := integration.Do(t, "GET", a.URL("/v1/catalog/node/alpha"), "")
	var detail struct {
		Node struct {
			ID, Node, Address, Datacenter string
			TaggedAddresses, Meta         map[string]string
		}
		Services map[string]struct {
			Service string
			Port    int
			Meta    map[string]string
		}
	}
	if err := json.Unmarshal([]byte(got.Body), &detail); err != nil {
		t.Fatal(err)
	}
	n := detail.Node
	if n.ID != a.NodeID() || n.Node != "Alpha" || n.Address != "127.0.0.1" || n.Datacenter != "dc1" {
		t.Errorf("the node is %+v", n)
	}
	if want := map[string]string{"lan": "127.0.0.1", "lan_ipv4": "127.0.0.1", "wan": "192.0.2.7", "wan_ipv4": "192.0.2.7", "special": "192.0.2.8"}; !maps.Equal(n.TaggedAddresses, want) {
		t.Errorf("the addresses are %v, want %v", n.TaggedAddresses, want)
	}
	if want := map[string]string{"rack": "r1", "consul-network-segment": "", "consul-version": version.Consul}; !maps.Equal(n.Meta, want) {
		t.Errorf("the metadata is %v, want %v", n.Meta, want)
	}
	_, port, _ := net.SplitHostPort(a.ServerAddr())
	server := detail.Services["consul"]
	if strconv.Itoa(server.Port) != port || server.Meta["version"] != version.Consul || server.Meta["raft_version"] != "3" {
		t.Errorf("the service that stands for the server is %+v", server)
	}
}

func TestLeaveEndsTheAgentAndKeepsItsData(t *testing.T) {
	agenttest.Virtual(t, testLeaveEndsTheAgentAndKeepsItsData)
}

func testLeaveEndsTheAgentAndKeepsItsData(t *testing.T) {
	a := agenttest.Start(t, agenttest.OnDisk(t.TempDir()))
	integration.Do(t, "PUT", a.URL("/v1/kv/key"), "1")
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if err := a.Leave(ended); err != nil && !errors.Is(err, context.Canceled) {
		t.Errorf("with a context that has ended: %v", err)
	}
	if err := a.Leave(t.Context()); err != nil {
		t.Error(err)
	}
	if err := a.Wait(); err != nil {
		t.Error(err)
	}
	if err := a.Leave(t.Context()); err != nil {
		t.Errorf("again: %v", err)
	}
	a.Restart()
	if got := integration.Do(t, "GET", a.URL("/v1/kv/key?raw"), ""); got.Body != "1" {
		t.Errorf("after the return: %+v", got)
	}
}

func isClosed(l net.Listener) bool {
	c, err := net.Dial("tcp", l.Addr().String())
	if err == nil {
		_ = c.Close()
	}
	return err != nil
}

func TestAPartThatFailsEndsTheAgent(t *testing.T) {
	for _, c := range []struct {
		name string
		fail func(l listen.Sockets) error
		want string
	}{
		{"HTTP", func(l listen.Sockets) error { return l.HTTP[0].Close() }, "the HTTP server on 127.0.0.1:"},
		{"DNS by UDP", func(l listen.Sockets) error { return l.DNSPackets[0].Close() }, "the DNS server failed"},
		{"DNS by TCP", func(l listen.Sockets) error { return l.DNSStreams[0].Close() }, "the DNS server failed"},
		{"the server port", func(l listen.Sockets) error { return l.Server.Close() }, "the server port failed"},
	} {
		t.Run(c.name, func(t *testing.T) {
			o := integration.AgentOptions(t, "")
			a, err := agent.New(o)
			if err != nil {
				t.Fatal(err)
			}
			ended := make(chan error, 1)
			go func() { ended <- a.Run(context.Background()) }()
			integration.Do(t, "GET", "http://"+o.Listeners.HTTP[0].Addr().String()+"/v1/kv/a", "") // wait until the agent serves requests
			if err := c.fail(o.Listeners); err != nil {
				t.Fatal(err)
			}
			select {
			case err := <-ended:
				if err == nil || !strings.Contains(err.Error(), c.want) {
					t.Errorf("got %v, want %q", err, c.want)
				}
			case <-time.After(30 * time.Second):
				t.Fatal("the agent runs on")
			}
			for _, l := range append(append(o.Listeners.HTTP, o.Listeners.DNSStreams...), o.Listeners.Server) {
				if !isClosed(l) {
					t.Errorf("%s is still open", l.Addr())
				}
			}
		})
	}
}

// An error about the data directory must say where data_dir was set. A client agent that is given a
// server's data directory must report that.
func TestDataDirectoryIsNamed(t *testing.T) {
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	below := filepath.Join(file, "data")
	_, err := agent.New(integration.AgentOptions(t, "data_dir = "+strconv.Quote(below)))
	if err == nil || !strings.HasPrefix(err.Error(), "-hcl fragment 3:1:12: data_dir = "+strconv.Quote(below)+": ") {
		t.Errorf("a folder that cannot be made: %v", err)
	}

	dir := t.TempDir()
	const server = "server = true\nbootstrap_expect = 1"
	for _, c := range []struct {
		hcl  string
		lost bool // whether the directory with the server's state is lost
		said string
	}{
		{hcl: ""},
		{hcl: server},
		{hcl: server},
		{hcl: "", said: datadir.PhraseServersData},
		{hcl: "", lost: true},
		{hcl: server, lost: true, said: datadir.PhraseServersLost},
		{hcl: server},
	} {
		if c.lost {
			if err := os.RemoveAll(filepath.Join(dir, "raft")); err != nil {
				t.Fatal(err)
			}
		}
		log := &agenttest.Buffer{}
		o := integration.AgentOptions(t, "data_dir = "+strconv.Quote(dir)+"\n"+c.hcl)
		o.Logger = slog.New(slog.NewTextHandler(log, nil))
		a, err := agent.New(o)
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if err := a.Run(ctx); err != nil {
			t.Error(err)
		}
		for _, phrase := range []string{datadir.PhraseServersData, datadir.PhraseServersLost} {
			if said := strings.Contains(log.String(), phrase); said != (phrase == c.said) {
				t.Errorf("%q: the log says %q: %v, want %q", c.hcl, phrase, said, c.said)
			}
		}
	}
}

func TestClientWarnsAboutARecoveryFile(t *testing.T) {
	dir, log := t.TempDir(), new(agenttest.Buffer)
	if err := os.WriteFile(filepath.Join(dir, datadir.RecoveryFile), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	_, stop := integration.RunClient(t, integration.ClientOptions(t, dir, log, ""))
	if stop(); !strings.Contains(log.String(), "ignores the snapshot") {
		t.Errorf("the log has no warning:\n%s", log.String())
	}
}

func TestANewThatFailsUndoesEverything(t *testing.T) {
	for _, c := range []struct {
		name, hcl, want string
		before          func(t *testing.T, dir string)
	}{
		{name: "a data directory of another program", want: "belongs to Vault", before: func(t *testing.T, dir string) {
			if err := os.WriteFile(filepath.Join(dir, "vault.db"), nil, 0o600); err != nil {
				t.Fatal(err)
			}
		}},
		{name: "a definition that cannot be accepted", hcl: `check { name = "lonely" service_id = "nobody" ttl = "9s" }`, want: `"nobody" does not exist`},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			if c.before != nil {
				c.before(t, dir)
			}
			hcl := "server = true\nbootstrap_expect = 1\ndata_dir = " + strconv.Quote(dir)
			o := integration.AgentOptions(t, hcl+"\n"+c.hcl)
			if a, err := agent.New(o); err == nil || !strings.Contains(err.Error(), c.want) {
				t.Fatalf("got %v, %v, want %q", a, err, c.want)
			}
			for _, l := range append(append(o.Listeners.HTTP, o.Listeners.DNSStreams...), o.Listeners.Server) {
				if !isClosed(l) {
					t.Errorf("%s is still open", l.Addr())
				}
			}
			if _, err := o.Listeners.DNSPackets[0].WriteTo(nil, o.Listeners.DNSPackets[0].LocalAddr()); !errors.Is(err, net.ErrClosed) {
				t.Errorf("the DNS socket is still open: %v", err)
			}
			if c.before != nil {
				return
			}
			again := integration.AgentOptions(t, hcl)
			a, err := agent.New(again)
			if err != nil {
				t.Fatalf("the data directory was not let go of: %v", err)
			}
			ctx, cancel := context.WithCancel(t.Context())
			cancel()
			if err := a.Run(ctx); err != nil {
				t.Error(err)
			}
		})
	}
}

func TestARunThatIsToldToEndBeforeItBegan(t *testing.T) {
	a, err := agent.New(integration.AgentOptions(t, ""))
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := a.Run(ctx); err != nil {
		t.Error(err)
	}
}

func TestDataOfAnotherServerIsRefused(t *testing.T) {
	dir := t.TempDir()
	a := agenttest.Start(t, agenttest.OnDisk(dir))
	if err := a.Stop(); err != nil {
		t.Fatal(err)
	}
	const other = "bbbbbbbb-0000-4000-8000-000000000002"
	o := integration.AgentOptions(t, "server = true\nbootstrap_expect = 1\nnode_id = \""+other+"\"\ndata_dir = "+strconv.Quote(dir))
	if _, err := agent.New(o); err == nil || !strings.Contains(err.Error(), a.NodeID()) || !strings.Contains(err.Error(), other) {
		t.Errorf("got %v", err)
	}
	id := a.NodeID()
	a.Restart() // the refusal has left no trace
	if a.NodeID() != id {
		t.Errorf("the node's ID went from %s to %s", id, a.NodeID())
	}
}

func TestReload(t *testing.T) { agenttest.Virtual(t, testReload) }

func testReload(t *testing.T) {
	log := new(agenttest.Buffer)
	a := agenttest.Start(t, agenttest.Log(log), agenttest.HCL(`service { name = "old" port = 1 }`))
	eventually(t, a, "/v1/catalog/services", func(got integration.Response) bool { return strings.Contains(got.Body, `"old"`) })
	if ttl := integration.Lookup(t, a, "n1.node.consul.").Answer[0].Header().Ttl; ttl != 0 {
		t.Errorf("the TTL was %d before", ttl)
	}

	next := []string{
		`service { name = "new" port = 2 }`, `node_meta { rack = "r2" }`, `dns_config { node_ttl = "7s" }`, `log_level = "ERROR"`,
		`domain = "example."`,
	}
	cfg, err := a.Load(next[1:]...)
	if err != nil {
		t.Fatal(err)
	}
	cfg.Services = cfg.Services[:0]
	with, err := a.Load(next[0])
	if err != nil {
		t.Fatal(err)
	}
	cfg.Services = append(cfg.Services, with.Services[len(with.Services)-1])
	report, err := a.Reload(cfg)
	if err != nil {
		t.Fatal(err)
	}
	if len(report.Restart) != 1 || report.Restart[0].Key != "domain" || len(report.Applied) != 4 {
		t.Errorf("the report is %+v", report)
	}
	eventually(t, a, "/v1/catalog/services", func(got integration.Response) bool {
		return strings.Contains(got.Body, `"new"`) && !strings.Contains(got.Body, `"old"`)
	})
	eventually(t, a, "/v1/catalog/node/n1", func(got integration.Response) bool { return strings.Contains(got.Body, `"r2"`) })
	if got := integration.Do(t, "GET", a.URL("/v1/agent/self"), ""); !strings.Contains(got.Body, `"r2"`) {
		t.Errorf("the agent does not tell its new metadata: %s", got.Body)
	}
	if m := integration.Lookup(t, a, "n1.node.consul."); len(m.Answer) != 1 || m.Answer[0].Header().Ttl != 7 {
		t.Errorf("the answer after is %v", m)
	}
	if a.Level() != slog.LevelError {
		t.Errorf("the level is %v", a.Level())
	}
	for _, line := range []string{
		`[WARN]  agent.reload: A setting changed and needs a restart: key=domain change="from \"consul.\" to \"example.\""`,
		`[INFO]  agent.reload: A setting was taken over: key=dns_config.node_ttl change="from unset to 7s"`,
		`[INFO]  agent.reload: A setting was taken over: key=services change="1 added (new), 1 removed (old)"`,
	} {
		if strings.Count(log.String(), line+" detail=") != 1 {
			t.Errorf("the log does not say once: %s\n%s", line, log.String())
		}
	}
}

// goneWithin is how long an isolated agent may take to leave or stop. That takes at most three
// seconds. A leaving server takes five more, because it has recently heard from the other servers
// and waits for them to remove it from Raft.
const goneWithin = 10 * time.Second

// An isolated agent must leave or stop promptly, without waiting long for other agents to respond.
func TestCutOffAgentsEndSoon(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(t *testing.T, a *agenttest.Agent){
		"leave": func(t *testing.T, a *agenttest.Agent) {
			if code, body, err := a.Do(t.Context(), http.MethodPut, "/v1/agent/leave", nil); err != nil || code != http.StatusOK {
				t.Errorf("the leave was answered with %d %q, %v", code, body, err)
			}
		},
		"stop": func(t *testing.T, a *agenttest.Agent) { go func() { _ = a.Stop() }() },
	} {
		test := func(t *testing.T) {
			c := agenttest.StartCluster(t, 3, 1)
			for _, a := range []*agenttest.Agent{c.Clients[0], c.Followers()[0]} {
				var others []string
				for _, o := range c.Agents() {
					if o != a {
						others = append(others, o.Name)
					}
				}
				c.Net.Part([]string{a.Name}, others)
				began := time.Now()
				end(t, a)
				if err := a.Wait(); err != nil {
					t.Error(err)
				}
				took := time.Since(began)
				t.Logf("%s was gone after %s", a.Name, took.Round(time.Millisecond))
				if took > goneWithin {
					t.Errorf("%s was gone only after %s", a.Name, took)
				}
				c.Net.Heal()
			}
		}
		t.Run(name, func(t *testing.T) { agenttest.Virtual(t, test) })
	}
}

func TestDNSAnswersWhileHTTPRequestsFinish(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := agenttest.StartCluster(t, 1, 1)
		for _, a := range []*agenttest.Agent{c.Clients[0], c.Servers[0]} {
			conn, err := a.Dial(t.Context(), "tcp", a.HTTP)
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			_, _ = io.WriteString(conn, "PUT /v1/kv/slow HTTP/1.0\r\nContent-Length: 1\r\n\r\n")
			time.Sleep(time.Second)
			stopped := make(chan error, 1)
			go func() { stopped <- a.Stop() }()
			time.Sleep(2 * time.Second)
			if m := integration.Lookup(t, a, "consul.service.consul."); len(m.Answer) != 1 {
				t.Errorf("%s answers %v", a.Name, m)
			}
			_, _ = io.WriteString(conn, "1")
			if err := <-stopped; err != nil {
				t.Error(err)
			}
		}
	})
}
