package commands

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"
	"github.com/miekg/dns"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

// outcome is a command line with its documented exit code. The output must contain text, which shows
// that the command exits with that code for the intended reason.
type outcome struct {
	line string
	code int
	text string
}

// check runs the command until its output contains the text, because the agents can need a moment
// to notice a situation. That run must exit with the documented code. A wrong code is never a reason
// to repeat the command, or a code that is wrong only sometimes would pass.
func (want outcome) check(t *testing.T, placeholders *strings.Replacer) {
	t.Helper()
	agenttest.Eventually(t, fmt.Sprintf("\"muster %s\" prints %q", want.line, want.text), func() error {
		got := runLine("", strings.Fields(placeholders.Replace(want.line))...)
		output := got.Out + got.Err
		if !strings.Contains(output, want.text) {
			return fmt.Errorf("it exits with %d and prints:\n%s", got.Code, output)
		}
		if got.Code != want.code {
			t.Errorf("\"muster %s\" exits with %d, want %d; it prints:\n%s", want.line, got.Code, want.code, output)
		}
		return nil
	})
}

// Scripts depend on the meanings of exit codes, so every release keeps them. The manual documents them
// in cli-reference.md, in diagnostics.md and in the help of each command.
//
// The codes after a signal need a real process. Package e2e tests them in TestE2ESignals,
// TestE2EMonitorAndLeave and TestE2EEveryCommandInterrupted, and a lost lock in TestE2ELockIsLost.
// Packages catalogcmd and migratecmd test the codes for a refused registration and for a DNS token
// that cannot read any service. Package clustercmd uses a mock agent to test a report of
// "muster doctor" without notes, because a real agent adds a note if its machine is overloaded.
func TestExitCodes(t *testing.T) {
	for _, test := range []struct {
		situation string
		// prepare creates the situation. It returns pairs of a placeholder and its replacement in the
		// command lines. "@" stands for the flags that select the agent.
		prepare  func(t *testing.T) []string
		outcomes []outcome // in the order in which they run
	}{
		{"no agent", withoutAgent, []outcome{
			{"version", 0, "Muster"},
			{"nonsense", 127, "nonsense"},
			{"kv set", 1, "set"},
			{"kv get -nonsense", 1, "-nonsense"},
			{"kv get @ a", 1, "No agent"},
			{"health @", 1, "No agent"},
			{"status @", 1, "No agent"},
			{"why @ web", 1, "No agent"},
			{"doctor @", 2, "No agent"},
			{"acl explain @ operator read", 2, "No agent"},
			{"watch @ -type=key -key=a true", 1, "No agent"},
		}},
		{"configuration files", withFiles, []outcome{
			{"validate VALID", 0, "is valid"},
			{"validate -strict VALID", 0, "is valid"},
			{"validate WARNING", 0, "absent.pem"},
			{"validate -strict WARNING", 2, "absent.pem"},
			{"validate BROKEN", 1, "nonsense"},
			{"validate -strict BROKEN", 2, "nonsense"},
			{"validate DIR/absent.hcl", 1, "absent.hcl"},
			{"validate -strict DIR/absent.hcl", 2, "absent.hcl"},
			{"tls bootstrap -servers=a=192.0.2.1 DIR/cluster", 0, ""},
			{"setup host -check -root=DIR/used DIR/cluster/a", 3, "Raft state"},
			{"setup host -check -root=DIR/used -keep-data DIR/cluster/a", 0, ""},
		}},
		{"healthy service", withService("passing"), []outcome{
			{"health @", 0, ""},
			{"health @ -leader", 0, ""},
			{"status @", 0, "2 of 2 instances available"},
			{"why @ web", 0, "is available"},
			{"why @ unknown", 2, "unknown"},
			{"doctor @", 0, "errors: 0, warnings: 0, notes:"}, // the held lock causes a note
			{"dns @ web.service.consul", 0, "1 record"},
			{"dns @ unknown.service.consul", 1, "NXDOMAIN"},
			{"members @", 0, "alive"},
			{"members @ -status=failed", 2, ""},
			{"catalog nodes @ -service=unknown", 0, "No "},
			{"catalog services @ -node-meta=a=b", 0, "No "},
			{"catalog instances @ unknown", 0, "is unknown"},
			{"catalog instances @ -tag=absent web", 0, "No instance"},
			{"force-leave @ n1", 0, "Warning"},
			{"operator autopilot wait @ -timeout=0 n1", 1, "quorum"},
			{"watch @ -type=key -key=a", 0, "null"},
			{"watch @ -type=key -key=a false", 1, "exit code 1"},
		}},
		{"commands that run a program", withService("passing"), []outcome{
			{"lock @ a true", 0, ""},
			{"lock @ a false", 2, ""},
			{"lock @ -child-exit-code=false a false", 0, ""},
			{"lock @ -child-exit-code a true", 0, ""},
			{"lock @ -child-exit-code a false", 2, ""},
			{"lock @ -timeout=10ms held true", 1, "timed out"},
			{"exec @ -wait=500ms true", 0, "1 / 1"},
			{"exec @ -wait=500ms false", 2, "exit code 1"},
			{"exec @ -wait=500ms -timeout=1s sleep 60", 2, "0 / 1"},
			{"exec @ -wait=10ms -node=unknown true", 1, "no node"},
		}},
		{"drains", withService("passing"), []outcome{
			{"consumers @ -wait=10s -idle=1ms -grace=0s web", 0, ""},
			{"watch @ -type=service -service=web", 0, "web"}, // a client that does not ask again
			{"drain @ -force -wait=100ms -grace=0s -id=web", 2, "behind"},
			{"consumers @ -wait=100ms -grace=0s web", 2, "behind"},
			{"drain @ -force -wait=10s -idle=1ms -grace=0s -id=web", 0, ""},
			{"why @ web", 1, "drain"},
			{"undrain @ -id=web", 0, ""},
			{"services register @ -name=web -id=web-2", 0, ""},
			{"drain @ -force -id=web-2", 0, "Drained"},
			{"undrain @ -wait=1m -id=web-2", 0, "Ended the drain"},
		}},
		{"states that are no failures", withService("warning"), []outcome{
			{"status @", 0, "has a warning"},
			{"services register @ -name=web -id=web-2", 0, ""},
			{"drain @ -force -id=web-2", 0, "Drained"},
			{"status @", 0, "drained"},
			{"services register @ -name=web -id=web-3", 0, ""},
			{"maint @ -enable -service=web-3", 0, ""},
			{"status @", 0, "maintenance"},
		}},
		{"failed service", withService("critical"), []outcome{
			{"status @", 2, "Service web is down"},
			{"why @ web", 1, "unavailable"},
			{"doctor @", 2, "ERROR"},
			{"drain @ -force -id=web", 0, ""},
			{"undrain @ -wait=100ms -id=web", 2, "critical"},
		}},
		{"failed instance beside a healthy one", withService("critical"), []outcome{
			{"services register @ -name=web -id=web-2", 0, ""},
			{"status @", 2, "2 of 3 instances available"}, // the total includes the service consul
			{"why @ web", 0, "1 of 2"},
		}},
		{"instance before its first check result", withStartingInstance, []outcome{
			{"status @", 0, "is starting"},
		}},
		{"last instance removed after a failure", withRemovedService("critical"), []outcome{
			{"status @", 2, "clients still look it up"},
		}},
		{"last instance removed while healthy", withRemovedService("passing"), []outcome{
			{"status @", 0, "clients still look it up"},
		}},
		{"data loss", withDataLoss, []outcome{
			{"status @", 2, "The servers have lost data. This agent holds 1 instance"},
			{"why @ web", 0, "no instances remain registered"},
		}},
		{"failed agent", withFailedClient, []outcome{
			{"status @", 2, "Down: c1"},
		}},
		{"one server with a data directory", withServers(1, 0), []outcome{
			{"doctor @", 1, "few-servers"},
			{"doctor @ -skip=few-servers", 0, "errors: 0, warnings: 0, notes:"},
		}},
		{"three servers", withServers(3, 0), []outcome{
			{"operator autopilot wait @ s2", 0, "It is safe to stop s2"},
		}},
		{"no quorum", withServers(3, 2), []outcome{
			{"health @ -leader", 1, "no known leader"},
			{"health @", 0, ""},
			{"status @", 2, "There is no leader"},
			{"doctor @", 2, "ERROR"},
		}},
		{"no server", withoutServers, []outcome{
			{"health @ -leader", 1, "is not healthy"},
			{"health @", 0, ""},
			{"status @", 1, "cannot read the status"},
			{"why @ web", 1, "cannot explain"},
		}},
		{"ACLs", withACLs, []outcome{
			{"acl explain @ -token=SECRET operator read", 0, "allowed"},
			{"acl explain @ operator read", 1, "denied"},
			{"acl explain @ -token=SECRET nonsense read", 2, "nonsense"},
			{"status @", 1, "ACLs hide all services"},
			{"doctor @", 2, "operator:read"},
			{"doctor @ -token=OPERATOR", 1, "errors: 0, warnings: 0, not checked:"},
			{"status @ -token=READER", 0, "not examined"},
		}},
		{"migration", withMigration, []outcome{
			{"migrate consul @ -verify", 2, "create key a"},
			{"migrate consul @ -undo", 1, "-undo"},
			{"migrate consul @", 0, "create key a"},
			{"migrate consul @ -verify", 0, "0 create"},
		}},
	} {
		t.Run(test.situation, func(t *testing.T) {
			t.Parallel()
			placeholders := strings.NewReplacer(test.prepare(t)...)
			for _, want := range test.outcomes {
				want.check(t, placeholders)
			}
		})
	}
}

// failFast shortens the time for which an agent retries a request that no leader answers.
const failFast = `performance { rpc_hold_timeout = "100ms" }`

func at(a *agenttest.Agent) []string { return []string{"@", "-http-addr=" + a.HTTP} }

func stop(t *testing.T, agents ...*agenttest.Agent) {
	for _, a := range agents {
		if err := a.Stop(); err != nil {
			t.Fatal(err)
		}
	}
}

func withoutAgent(t *testing.T) []string {
	return []string{"@", fmt.Sprint("-http-addr=127.0.0.1:", agenttest.Ports(t, 1)[0])}
}

func withFiles(t *testing.T) []string {
	dir := t.TempDir()
	if err := os.MkdirAll(filepath.Join(dir, "used/var/lib/muster/raft"), 0o700); err != nil {
		t.Fatal(err)
	}
	valid := fmt.Sprintf("data_dir = %q\nbind_addr = \"127.0.0.1\"\n", dir)
	return []string{
		"DIR", dir,
		"VALID", clitest.WriteFile(t, "agent.hcl", valid),
		"WARNING", clitest.WriteFile(t, "agent.hcl", valid+`tls { defaults { ca_file = "absent.pem" } }`),
		"BROKEN", clitest.WriteFile(t, "agent.hcl", valid+"nonsense = true"),
	}
}

// withService starts a server with one instance of the service web, whose check has the given status.
// A session holds the lock "held".
func withService(status string) func(*testing.T) []string {
	return func(t *testing.T) []string {
		a := agenttest.Start(t, agenttest.HCL("disable_remote_exec = false"))
		a.Put(t, "/v1/agent/service/register", `{"Name":"web","Port":80,"Check":{"TTL":"1h","Status":"passing"}}`)
		reportStatus(t, a, status)
		_, session, err := a.Do(t.Context(), http.MethodPut, "/v1/session/create", strings.NewReader(`{"NodeChecks":[]}`))
		if err != nil {
			t.Fatal(err)
		}
		a.Put(t, fmt.Sprintf("/v1/kv/held/.lock?flags=%d&acquire=%s", api.LockFlagValue, clitest.DecodeJSON[struct{ ID string }](t, session).ID), "")
		return at(a)
	}
}

// reportStatus updates the check of the service web, and waits until the catalog has the result.
func reportStatus(t *testing.T, a *agenttest.Agent, status string) {
	a.Put(t, "/v1/agent/check/update/service:web", `{"Status":"`+status+`","Output":"reported"}`)
	agenttest.Eventually(t, "the catalog has the check's result", func() error {
		_, body, err := a.Do(t.Context(), http.MethodGet, "/v1/health/checks/web", nil)
		if err == nil && !strings.Contains(body, `"reported"`) {
			return fmt.Errorf("the checks are %s", body)
		}
		return err
	})
}

// withStartingInstance starts a server with two instances of the service web. One is healthy, and
// the check of the other has no result yet.
func withStartingInstance(t *testing.T) []string {
	a := agenttest.Start(t)
	a.Put(t, "/v1/agent/service/register", `{"Name":"web","Port":80}`)
	a.Put(t, "/v1/agent/service/register", `{"Name":"web","ID":"web-2","Port":81,"Check":{"TTL":"1h"}}`)
	return at(a)
}

// withRemovedService deregisters the only instance of the service web, after its check has reported
// the given status as its first result. A client keeps looking the service up until the test ends.
func withRemovedService(status string) func(*testing.T) []string {
	return func(t *testing.T) []string {
		a := agenttest.Start(t)
		a.Put(t, "/v1/agent/service/register", `{"Name":"web","Port":80,"Check":{"TTL":"1h"}}`)
		reportStatus(t, a, status)
		a.Put(t, "/v1/agent/service/deregister/web", "")
		var client sync.WaitGroup
		t.Cleanup(client.Wait)
		client.Go(func() {
			for ticks := time.Tick(100 * time.Millisecond); t.Context().Err() == nil; <-ticks {
				_ = resolveWeb(a) // the service is gone, so every lookup fails
			}
		})
		return at(a)
	}
}

// withDataLoss erases the data of the only server. The commands use a client agent that has cached
// an instance of the service web. No agent owns that instance, so nothing registers it again.
func withDataLoss(t *testing.T) []string {
	c := agenttest.StartCluster(t, 1, 1)
	server, client := c.Servers[0], c.Clients[0]
	server.Put(t, "/v1/catalog/register", `{"Node":"external","Address":"127.0.0.2","Service":{"Service":"web"}}`)
	agenttest.Eventually(t, "the client agent resolves web", func() error { return resolveWeb(client) })
	stop(t, server)
	server.Wipe()
	server.JoinVia(client)
	server.Rerun()
	return at(client)
}

func resolveWeb(a *agenttest.Agent) error {
	reply, err := a.Exchange("udp", new(dns.Msg).SetQuestion("web.service.consul.", dns.TypeA))
	if err == nil && len(reply.Answer) == 0 {
		return fmt.Errorf("the reply has no records: %v", reply)
	}
	return err
}

func withFailedClient(t *testing.T) []string {
	c := agenttest.StartCluster(t, 1, 1)
	stop(t, c.Clients...)
	return at(c.Servers[0])
}

// withServers starts count servers, and stops some of them. The commands use a running one.
func withServers(count, stopped int) func(*testing.T) []string {
	return func(t *testing.T) []string {
		c := agenttest.StartCluster(t, count, 0, agenttest.HCL(failFast))
		stop(t, c.Servers[:stopped]...)
		return at(c.Servers[count-1])
	}
}

func withoutServers(t *testing.T) []string {
	c := agenttest.StartCluster(t, 1, 0)
	client := c.AddClient("c1", agenttest.HCL(failFast))
	agenttest.Eventually(t, "the client has joined", func() error { return client.WriteKey(t.Context(), "a", "1") })
	stop(t, c.Servers...)
	return at(client)
}

func withACLs(t *testing.T) []string {
	const secret = "11111111-0000-4000-8000-000000000001"
	a := agenttest.Start(t, agenttest.Token(secret), agenttest.HCL(fmt.Sprintf(
		`acl { enabled = true default_policy = "deny" tokens { initial_management = %[1]q agent = %[1]q } }`, secret)))
	createToken := func(name, secret, rules string) string {
		a.Put(t, "/v1/acl/policy", fmt.Sprintf(`{"Name":%q,"Rules":%q}`, name, rules))
		a.Put(t, "/v1/acl/token", fmt.Sprintf(`{"SecretID":%q,"Policies":[{"Name":%q}]}`, secret, name))
		return secret
	}
	operator := createToken("operator", "11111111-0000-4000-8000-000000000002", `operator = "read"`)
	reader := createToken("reader", "11111111-0000-4000-8000-000000000003",
		`service_prefix "" { policy = "read" } node_prefix "" { policy = "read" }`)
	return append(at(a), "SECRET", secret, "OPERATOR", operator, "READER", reader)
}

// withMigration starts two clusters. The first takes the place of Consul, and has one key.
func withMigration(t *testing.T) []string {
	source := agenttest.Start(t, agenttest.Name("old"))
	target := agenttest.Start(t, agenttest.Name("new"), agenttest.HCL(`encrypt = "MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY="`))
	source.Put(t, "/v1/kv/a", "1")
	return []string{"@", "-from=" + source.HTTP + " -http-addr=" + target.HTTP}
}
