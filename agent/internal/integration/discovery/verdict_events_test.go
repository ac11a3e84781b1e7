package discovery_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/health/verdict"
)

func verdictAt(t *testing.T, a *agenttest.Agent) verdict.Verdict {
	t.Helper()
	var overview struct{ Verdict verdict.Verdict }
	if err := a.GetJSON(t.Context(), "/v1/health/overview?verdict", &overview); err != nil {
		t.Fatal(err)
	}
	return overview.Verdict
}

// awaitVerdict calls each, which may be nil, and asks for the verdict once a second until it has a level and a text.
func awaitVerdict(t *testing.T, a *agenttest.Agent, within time.Duration, level verdict.Level, text string, each func(verdict.Verdict)) {
	t.Helper()
	for end := time.Now().Add(within); ; time.Sleep(time.Second) {
		v := verdictAt(t, a)
		if each != nil {
			each(v)
		}
		if v.Level == level && strings.Contains(fmt.Sprint(v), text) {
			return
		}
		if time.Now().After(end) {
			t.Fatalf("no verdict %s with %q within %v: %+v", level, text, within, v)
		}
	}
}

func TestLookupsOfRemovedNamesPreventAnAllClear(t *testing.T) {
	for channel, lookUp := range map[string]func(*testing.T, *agenttest.Agent){
		"DNS": func(_ *testing.T, a *agenttest.Agent) {
			a.Exchange("udp", new(dns.Msg).SetQuestion("primary.db.service.consul.", dns.TypeA))
		},
		"HTTP": func(t *testing.T, a *agenttest.Agent) {
			_, _, _ = a.Do(t.Context(), "GET", "/v1/health/service/db?tag=v1&tag=primary", nil)
		},
		"a prepared query": func(_ *testing.T, a *agenttest.Agent) {
			a.Exchange("udp", new(dns.Msg).SetQuestion("writer.query.consul.", dns.TypeA))
		},
	} {
		t.Run(channel, func(t *testing.T) {
			agenttest.Virtual(t, func(t *testing.T) {
				c := agenttest.StartCluster(t, 1, 1)
				server, client := c.Servers[0], c.Clients[0]
				for _, tag := range []string{"primary", "replica"} {
					server.Put(t, "/v1/agent/service/register", fmt.Sprintf(`{"Name": "db", "ID": %q, "Tags": [%[1]q, "v1"]}`, tag))
				}
				if status, body, err := server.Do(t.Context(), "POST", "/v1/query", strings.NewReader(`{"Name": "writer", "Service": {"Service": "db", "Tags": ["primary"]}}`)); status != 200 {
					t.Fatal(body, err)
				}
				awaitVerdict(t, client, time.Minute, verdict.OK, "", nil)
				time.Sleep(10 * time.Millisecond) // removals are dated in milliseconds
				neverWell := func(v verdict.Verdict) {
					if lookUp(t, client); v.Level == verdict.OK {
						t.Fatalf("got %+v", v)
					}
				}
				server.Put(t, "/v1/agent/service/deregister/primary", "")
				lookUp(t, client)
				awaitVerdict(t, client, 20*time.Second, verdict.Warning, `tag "primary"`, neverWell)
				server.Put(t, "/v1/agent/service/deregister/replica", "")
				awaitVerdict(t, client, 20*time.Second, verdict.Error, "Service db has lost its last instance", neverWell)

				time.Sleep(2 * time.Minute) // the clients have stopped
				awaitVerdict(t, client, 0, verdict.OK, "", nil)
			})
		})
	}
}

func TestFinishedJobEndsWithAnAllClear(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := agenttest.StartCluster(t, 1, 1)
		awaitVerdict(t, c.Clients[0], time.Minute, verdict.OK, "", nil)
		c.Clients[0].Put(t, "/v1/agent/service/register", `{"Name": "job"}`)
		time.Sleep(time.Second)
		c.Clients[0].Put(t, "/v1/agent/service/deregister/job", "")
		awaitVerdict(t, c.Clients[0], 0, verdict.Incomplete, "job", nil)
		awaitVerdict(t, c.Clients[0], 5*time.Second, verdict.OK, "", nil)
	})
}

func TestSilentHostsAreAnError(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := agenttest.StartCluster(t, 1, 3)
		server := c.Servers[0]
		awaitVerdict(t, server, time.Minute, verdict.OK, "", nil)
		c.Net.Part([]string{server.Name}, []string{"c1", "c2", "c3"})
		awaitVerdict(t, server, time.Minute, verdict.Error, "node-failed", nil)
		c.Net.Heal()
		awaitVerdict(t, server, 3*time.Minute, verdict.OK, "", nil)
	})
}

func TestRestartedServerRemembersRemovals(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := agenttest.StartCluster(t, 1, 1, agenttest.HCL(`raft_snapshot_threshold = 1, raft_snapshot_interval = "5s", raft_trailing_logs = 1`))
		server, client := c.Servers[0], c.Clients[0]
		client.Put(t, "/v1/agent/service/register", `{"Name": "billing"}`)
		time.Sleep(time.Second)
		client.Put(t, "/v1/agent/service/deregister/billing", "")
		time.Sleep(20 * time.Second) // a snapshot covers the removal
		server.Restart()
		awaitVerdict(t, server, time.Minute, verdict.Error, "Service billing has lost its last instance", func(verdict.Verdict) {
			client.Exchange("udp", new(dns.Msg).SetQuestion("billing.service.consul.", dns.TypeA))
		})
	})
}

func TestServiceThatComesAndGoes(t *testing.T) {
	for polled, want := range map[bool]verdict.Level{true: verdict.Warning, false: verdict.OK} {
		t.Run(string(want), func(t *testing.T) {
			agenttest.Virtual(t, func(t *testing.T) {
				a := agenttest.Start(t)
				for range 3 {
					a.Put(t, "/v1/agent/service/register", `{"Name": "app"}`)
					time.Sleep(2 * time.Second)
					a.Put(t, "/v1/agent/service/deregister/app", "")
					if time.Sleep(4 * time.Second); polled {
						a.Exchange("udp", new(dns.Msg).SetQuestion("app.service.consul.", dns.TypeA))
					}
				}
				a.Put(t, "/v1/agent/service/register", `{"Name": "app"}`)
				awaitVerdict(t, a, 0, want, "", nil)
			})
		})
	}
}
