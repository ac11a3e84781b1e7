package discovery_test

import (
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/health/verdict"
)

func verdictAt(t *testing.T, a *agenttest.Agent) verdict.Result {
	t.Helper()
	var overview struct{ Verdict verdict.Result }
	if err := a.GetJSON(t.Context(), "/v1/health/overview?verdict", &overview); err != nil {
		t.Fatal(err)
	}
	return overview.Verdict
}

// awaitVerdict polls the verdict, the agent's summary of the cluster's health, once a second until
// it has the given level and contains text. If each is not nil, it is called with every verdict.
func awaitVerdict(t *testing.T, a *agenttest.Agent, within time.Duration, level verdict.Level, text string, each func(verdict.Result)) {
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

func TestLookupsOfRemovedNamesAreAWarning(t *testing.T) {
	for channel, lookUp := range map[string]func(*testing.T, *agenttest.Agent){
		"DNS": func(_ *testing.T, a *agenttest.Agent) {
			a.Exchange("udp", new(dns.Msg).SetQuestion("primary.db.service.consul.", dns.TypeA))
		},
		"HTTP": func(t *testing.T, a *agenttest.Agent) {
			_, _, _ = a.Do(t.Context(), "GET", "/v1/health/service/db?tag=v1&tag=primary", nil)
		},
		"a filter": func(t *testing.T, a *agenttest.Agent) {
			_, _, _ = a.Do(t.Context(), "GET", "/v1/health/service/db?filter="+url.QueryEscape(`"primary" in Service.Tags`), nil)
		},
		"a blocking query with a filter": func(t *testing.T, a *agenttest.Agent) {
			_, _, _ = a.Do(t.Context(), "GET", "/v1/catalog/service/db?index=999999&wait=100ms&filter="+url.QueryEscape(`ServiceTags contains primary`), nil)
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
				keepLookingUp := func(v verdict.Result) {
					lookUp(t, client)
					if v.Level == verdict.Error {
						t.Fatalf("got %+v", v)
					}
				}
				server.Put(t, "/v1/agent/service/deregister/primary", "")
				lookUp(t, client)
				within := 20 * time.Second
				if strings.Contains(channel, "blocking") {
					within += time.Minute // a watch has that long to end
				}
				awaitVerdict(t, client, within, verdict.Warning, `tag "primary"`, keepLookingUp)
				server.Put(t, "/v1/agent/service/deregister/replica", "")
				awaitVerdict(t, client, within, verdict.Warning, "Service db has lost its last instance", keepLookingUp)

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
		awaitVerdict(t, c.Clients[0], 0, verdict.OK, "", nil)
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
		awaitVerdict(t, server, time.Minute, verdict.Warning, "Service billing has lost its last instance", func(verdict.Result) {
			client.Exchange("udp", new(dns.Msg).SetQuestion("billing.service.consul.", dns.TypeA))
		})
	})
}

func TestServiceThatComesAndGoes(t *testing.T) {
	for _, polled := range []bool{true, false} {
		t.Run(fmt.Sprint(polled), func(t *testing.T) {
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
				awaitVerdict(t, a, 0, verdict.OK, "", nil)
				if notes := fmt.Sprint(recentDiagnosis(t, a, "").Notes); strings.Contains(notes, "lost its last instance 3 times") != polled {
					t.Errorf("got the notes %s", notes)
				}
			})
		})
	}
}

func TestStreamWithAFilterCountsAsALookupOfItsTag(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		a := agenttest.Start(t)
		for _, tag := range []string{"primary", "replica"} {
			a.Put(t, integration.RegisterPath, fmt.Sprintf(`{"Name": "db", "ID": %q, "Tags": [%[1]q]}`, tag))
		}
		stream, err := integration.OpenStream(t.Context(), a, "health=db&filter="+url.QueryEscape(`"primary" in Service.Tags`), "", "")
		if err != nil {
			t.Fatal(err)
		}
		defer stream.Body.Close()
		awaitVerdict(t, a, time.Minute, verdict.OK, "", nil)
		a.Put(t, "/v1/agent/service/deregister/primary", "")
		awaitVerdict(t, a, 80*time.Second, verdict.Warning, `tag "primary"`, nil)
	})
}

func TestLookupsOfATagWhoseInstancesAreOutOfService(t *testing.T) {
	overDNS := func(t *testing.T, a *agenttest.Agent, tag string) {
		integration.Lookup(t, a, tag+".db.service.consul.")
	}
	overHTTP := func(t *testing.T, a *agenttest.Agent, tag string) {
		integration.ExpectBody(t, a, "/v1/health/service/db?passing&tag="+tag, "[")
	}
	const drain, maintenance = "/v1/drains", "/v1/agent/service/maintenance/primary?enable=true"
	for name, c := range map[string]struct {
		path, tag string
		lookUp    func(*testing.T, *agenttest.Agent, string)
		want      verdict.Level
	}{
		"a drain":                {drain, "primary", overDNS, verdict.Warning},
		"a drain, over HTTP":     {drain, "primary", overHTTP, verdict.Warning},
		"maintenance mode":       {maintenance, "primary", overDNS, verdict.Warning},
		"a tag that others have": {drain, "v1", overHTTP, verdict.Planned},
		"another tag":            {drain, "replica", overHTTP, verdict.Planned},
	} {
		t.Run(name, func(t *testing.T) {
			agenttest.Virtual(t, func(t *testing.T) {
				cluster := agenttest.StartCluster(t, 1, 1, append(integration.DefaultDeny(), agenttest.HCL(`acl { tokens { dns = "`+integration.ManagementToken+`" } }`))...)
				server, client := cluster.Servers[0], cluster.Clients[0]
				for _, tag := range []string{"primary", "replica"} {
					server.Put(t, integration.RegisterPath, fmt.Sprintf(`{"Name": "db", "ID": %q, "Tags": [%[1]q, "v1"]}`, tag))
				}
				awaitVerdict(t, client, time.Minute, verdict.OK, "", nil)
				server.Put(t, c.path, fmt.Sprintf(`{"Node": %q, "Service": "db", "ServiceID": "primary", "Force": true}`, server.Name))
				time.Sleep(time.Second)
				c.lookUp(t, client, c.tag)
				time.Sleep(35 * time.Second)
				awaitVerdict(t, client, 0, c.want, "", nil)
				for i, rules := range []string{`node_prefix "" { policy = "read" }`, `service "db" { policy = "read" }`,
					fmt.Sprintf(`service "db" { policy = "read" } node %q { policy = "read" }`, client.Name)} {
					token := integration.Grant(t, server, 1+i, `operator = "read" `+rules)
					if d := recentDiagnosis(t, client, "&token="+token); strings.Contains(fmt.Sprint(d), "primary") {
						t.Errorf("with only %s: got %+v", rules, d)
					}
				}
				time.Sleep(2 * time.Minute) // the clients have stopped
				awaitVerdict(t, client, 0, verdict.Planned, "", nil)
			})
		})
	}
}

func TestLookupsBeforeADrainAreNoWarning(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		a := agenttest.Start(t)
		for _, tag := range []string{"blue", "green"} {
			a.Put(t, integration.RegisterPath, fmt.Sprintf(`{"Name": "web", "ID": %q, "Tags": [%[1]q]}`, tag))
		}
		time.Sleep(time.Second)
		integration.Lookup(t, a, "blue.web.service.consul.")
		time.Sleep(time.Second)
		a.Put(t, "/v1/drains", fmt.Sprintf(`{"Node": %q, "Service": "web", "ServiceID": "blue", "Force": true}`, a.Name))
		awaitVerdict(t, a, 0, verdict.Planned, "", nil)
		integration.ExpectBody(t, a, "/v1/operator/doctor?recent", "have not stopped looking it up")
		time.Sleep(35 * time.Second)
		awaitVerdict(t, a, 0, verdict.Planned, "", nil)
		integration.Lookup(t, a, "blue.web.service.consul.")
		awaitVerdict(t, a, time.Minute, verdict.Warning, "clients still look it up", nil)
	})
}

func TestNewServerLearnsEarlierRemovals(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := agenttest.StartCluster(t, 1, 0, agenttest.HCL(`raft_snapshot_threshold = 1, raft_snapshot_interval = "5s", raft_trailing_logs = 1`))
		old := c.Servers[0]
		old.Put(t, "/v1/catalog/register", `{"Node": "host", "Address": "192.0.2.1", "Service": {"Service": "billing"}}`)
		old.Put(t, "/v1/catalog/deregister", `{"Node": "host"}`)
		for i := range 4 { // a snapshot replaces the log entry
			old.Put(t, fmt.Sprint("/v1/kv/", i), "")
			time.Sleep(8 * time.Second)
		}
		added := c.AddServer("added")
		time.Sleep(5 * time.Second)
		integration.Lookup(t, added, "billing.service.consul.")
		time.Sleep(15 * time.Second) // the gauges are read periodically
		for path, want := range map[string]string{
			"/v1/health/overview?stale":           `"Removed":[{"Service":"billing"`,
			"/v1/operator/doctor":                 "Service billing has lost its last instance",
			"/v1/agent/metrics?format=prometheus": "\nmuster_services_vanished 1\n",
		} {
			if _, body, err := added.Do(t.Context(), "GET", path, nil); !strings.Contains(body, want) {
				t.Errorf("%s lacks %q: got %.1000s, %v", path, want, body, err)
			}
		}
	})
}

func TestFailureToSaveRemovalsIsLoggedOnce(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		dir, log := t.TempDir(), new(agenttest.Buffer)
		a := agenttest.Start(t, agenttest.OnDisk(dir), agenttest.Log(log))
		file := filepath.Join(dir, "removed-services")
		if err := os.Mkdir(file, 0o700); err != nil {
			t.Fatal(err)
		}
		a.Put(t, "/v1/catalog/register", `{"Node": "host", "Address": "192.0.2.1", "Service": {"Service": "billing"}}`)
		a.Put(t, "/v1/catalog/deregister", `{"Node": "host"}`)
		time.Sleep(2 * time.Minute)
		if n := strings.Count(log.String(), "cannot save the removed services"); n != 1 {
			t.Errorf("the failure was logged %d times", n)
		}
		if err := os.Remove(file); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		if text, err := os.ReadFile(file); !strings.Contains(string(text), "billing") {
			t.Errorf("after the repair: got %q, %v", text, err)
		}
	})
}

func TestGaugeFollowsOnlyPassingOfClientAgents(t *testing.T) {
	for onlyPassing, want := range map[bool]string{true: "1", false: "0"} {
		t.Run(want, func(t *testing.T) {
			agenttest.Virtual(t, func(t *testing.T) {
				c := agenttest.StartCluster(t, 1, 0)
				server, client := c.Servers[0], c.AddClient("app", agenttest.HCL(fmt.Sprintf(`dns_config { only_passing = %t }`, onlyPassing)))
				expect := func(wait time.Duration, want string) {
					t.Helper()
					time.Sleep(wait)
					if _, text, err := server.Do(t.Context(), "GET", "/v1/agent/metrics?format=prometheus", nil); !strings.Contains(text, "\nmuster_services_unavailable "+want+"\n") {
						t.Errorf("the gauge is not %s: %v", want, err)
					}
				}
				server.Put(t, integration.RegisterPath, `{"Name": "web", "Check": {"TTL": "1h", "Status": "warning"}}`)
				expect(45*time.Second, want)
				integration.Reload(t, client, `dns_config { only_passing = false }`)
				expect(2*time.Minute, "0")
			})
		})
	}
}

func TestVerdictAtAServerThatHasLostItsData(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := agenttest.StartCluster(t, 1, 1)
		server, client := c.Servers[0], c.Clients[0]
		server.Put(t, "/v1/catalog/register", `{"Node": "host", "Address": "192.0.2.1", "Service": {"Service": "billing"}}`)
		integration.Lookup(t, client, "billing.service.consul.")
		stopAgents(t, server)
		server.Wipe()
		server.JoinVia(client)
		server.Rerun()
		integration.ExpectBody(t, client, "/v1/agent/discovery-cache", "billing")
		awaitVerdict(t, server, 0, verdict.Error, "The servers have lost data", nil)
	})
}

func TestEmptyServersThatTakeOverAgentsPreventAnAllClear(t *testing.T) {
	for name, end := range map[string]func(t *testing.T, server *agenttest.Agent, backup string){
		"a restore": func(t *testing.T, server *agenttest.Agent, backup string) { server.Put(t, "/v1/snapshot", backup) },
		"an hour":   func(*testing.T, *agenttest.Agent, string) { time.Sleep(50 * time.Minute) },
	} {
		t.Run(name, func(t *testing.T) {
			agenttest.Virtual(t, func(t *testing.T) {
				c := agenttest.StartCluster(t, 1, 1)
				server := c.Servers[0]
				server.Put(t, "/v1/kv/setting", "1")
				backup := integration.AwaitResponse(t, server, "GET /v1/snapshot", 200, "")
				awaitVerdict(t, server, time.Minute, verdict.OK, "", nil)
				stopAgents(t, server)
				server.Wipe()
				server.JoinVia(c.Clients[0])
				server.Rerun()
				time.Sleep(10 * time.Minute)
				awaitVerdict(t, server, 0, verdict.Error, "have formed a new cluster", nil)
				end(t, server, backup)
				awaitVerdict(t, server, 2*time.Minute, verdict.OK, "", nil)
			})
		})
	}
}

func TestNewClusterIsNoAllClearAfterAStartFromASnapshot(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := agenttest.StartCluster(t, 1, 1, agenttest.HCL(`raft_snapshot_threshold = 1, raft_snapshot_interval = "5s", raft_trailing_logs = 1`))
		server := c.Servers[0]
		awaitVerdict(t, server, time.Minute, verdict.OK, "", nil)
		stopAgents(t, server)
		server.Wipe()
		server.JoinVia(c.Clients[0])
		server.Rerun()
		time.Sleep(5 * time.Minute)
		stopAgents(t, server)
		server.Rerun()
		time.Sleep(5 * time.Minute)
		awaitVerdict(t, server, 0, verdict.Incomplete, "have come from another cluster: c1", nil)
		time.Sleep(50 * time.Minute)
		awaitVerdict(t, server, 2*time.Minute, verdict.OK, "", nil)
	})
}

func TestAgentsThatMoveToAnEstablishedOrTheirFirstClusterAreNoWarning(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		other := agenttest.StartCluster(t, 1, 0).Servers[0]
		time.Sleep(time.Hour)
		stopAgents(t, other)
		other.Rerun() // the age of the data counts, not that of the process
		c := agenttest.StartCluster(t, 1, 1)
		first, client := c.Servers[0], c.Clients[0]
		move := func(to *agenttest.Agent) {
			t.Helper()
			time.Sleep(time.Minute)
			client.Put(t, "/v1/agent/join/"+to.GossipAddr(), "")
			time.Sleep(time.Minute)
			integration.ExpectBody(t, to, "/v1/health/node/"+client.Name, `"passing"`)
			if kinds := urgentKinds(recentDiagnosis(t, to, "")); strings.Contains(kinds, "new-cluster") {
				t.Errorf("at %s: got %s", to.Name, kinds)
			}
		}
		stopAgents(t, first)
		move(other)
		stopAgents(t, other)
		first.Rerun()
		move(first)
	})
}

func TestCrashLoopIsNoFinishedJob(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		a := agenttest.Start(t)
		run := func(check string, want verdict.Level) {
			t.Helper()
			a.Put(t, integration.RegisterPath, `{"Name": "web"`+check+`}`)
			time.Sleep(42 * time.Second)
			a.Put(t, "/v1/agent/service/deregister/web", "")
			time.Sleep(10 * time.Second)
			awaitVerdict(t, a, 0, want, "", nil)
		}
		for _, want := range []verdict.Level{verdict.OK, verdict.OK, verdict.Warning} {
			run(`, "Check": {"TTL": "1h"}`, want) // it ends before its first result
		}
		time.Sleep(5 * time.Minute) // its supervisor backs off
		run(`, "Check": {"TTL": "1h"}`, verdict.Warning)
		run("", verdict.OK) // an instance without checks is available
	})
}

func TestPeriodicJobIsNoCrashLoop(t *testing.T) {
	for _, period := range []time.Duration{time.Minute, 5 * time.Minute} {
		t.Run(period.String(), func(t *testing.T) {
			agenttest.Virtual(t, func(t *testing.T) {
				a := agenttest.Start(t)
				for _, run := range []time.Duration{20 * time.Second, time.Second, time.Second, time.Second} {
					a.Put(t, integration.RegisterPath, `{"Name": "report", "Check": {"TTL": "30s"}}`)
					time.Sleep(run)
					a.Put(t, "/v1/agent/service/deregister/report", "")
					time.Sleep(period - run)
					awaitVerdict(t, a, 0, verdict.OK, "", nil)
				}
			})
		})
	}
}
