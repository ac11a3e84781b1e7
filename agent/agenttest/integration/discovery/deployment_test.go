package discovery_test

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/api/client"
)

// expectFindings polls /v1/drain-checks for three seconds, as a client would that has been waiting
// from the time since. It compares the last response with want.
func expectFindings(t *testing.T, a *agenttest.Agent, target string, since time.Time, want string) {
	t.Helper()
	var got client.DrainChecks
	for range 6 {
		time.Sleep(500 * time.Millisecond)
		got = client.DrainChecks{}
		if err := a.GetJSON(t.Context(), fmt.Sprintf("/v1/drain-checks?%s&max-age=%v", target, time.Since(since)), &got); err != nil {
			t.Fatal(err)
		}
	}
	if fmt.Sprint(got.Agent, " ", got.Checks) != want {
		t.Errorf("%s: got %v, want %s", target, got, want)
	}
}

func TestRecheck(t *testing.T) {
	for _, node := range []string{"c1", "apps"} {
		t.Run(node, func(t *testing.T) { agenttest.Virtual(t, func(t *testing.T) { testRecheck(t, node) }) })
	}
}

func testRecheck(t *testing.T, node string) {
	c := agenttest.StartCluster(t, 3, 0, agenttest.HCL(`shared_node = "apps"`))
	caller, host := c.AddClient("c1", agenttest.HCL(`shared_node = ""`)), c.Followers()[0]
	if node == "c1" {
		caller, host = host, caller
	}
	var status atomic.Int32
	status.Store(http.StatusOK)
	url := agenttest.ServeHTTP(t, "app", http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(int(status.Load())) }))
	host.Put(t, "/v1/agent/service/register", fmt.Sprintf(`{"Name": "web", "Address": "192.0.2.1", "Checks": [
		{"CheckID": "http", "HTTP": %q, "Interval": "5m", "FailuresBeforeCritical": 99}, {"CheckID": "ttl", "TTL": "1h"}]}`, url))
	host.Put(t, "/v1/agent/check/pass/ttl", "")
	integration.ExpectBody(t, caller, "/v1/health/service/web?passing", "192.0.2.1")

	status.Store(http.StatusInternalServerError)
	target, since := "service=web&id=web&node="+node, time.Now()
	expectFindings(t, caller, target, since, "responded map[http:failed ttl:pending]")
	status.Store(http.StatusOK)
	host.Put(t, "/v1/agent/check/pass/ttl", "")
	expectFindings(t, caller, target, since, "responded map[http:passed ttl:passed]")
	expectFindings(t, caller, "service=db&id=web&node="+node, since, "silent map[]")
	if node == "apps" {
		return
	}
	host.Put(t, "/v1/agent/service/register", `{"Name": "proxy", "Checks": [{"CheckID": "alias", "AliasService": "web"}, {"CheckID": "remote", "AliasNode": "s1"}]}`)
	expectFindings(t, caller, "node=c1", time.Now(), "responded map[alias:pending http:passed remote:unverifiable ttl:pending]")
	c.Net.Part([]string{"c1"}, []string{"s1", "s2", "s3"})
	expectFindings(t, caller, target, since, "silent map[]")
}

func TestRecheckACLs(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		s := agenttest.StartCluster(t, 1, 0, integration.DefaultDeny()...).Servers[0]
		setWeb(t, s, 1, "passing")
		for _, c := range []struct {
			node, service, query string
			want                 int
		}{
			{"write", "deny", "", http.StatusForbidden},
			{"write", "read", "", http.StatusOK},
			{"read", "write", "", http.StatusForbidden},
			{"read", "write", "&service=web&id=web-1", http.StatusOK},
			{"deny", "write", "&service=web&id=web-1", http.StatusForbidden},
			{"write", "read", "&service=web&id=web-1", http.StatusForbidden},
		} {
			token := integration.Grant(t, s, 1, fmt.Sprintf(`node "host" { policy = %q } service "web" { policy = %q }`, c.node, c.service))
			if got, body, err := s.Do(t.Context(), http.MethodGet, "/v1/drain-checks?max-age=1s&node=host&token="+token+c.query, nil); got != c.want {
				t.Errorf("%+v: got %d %s, %v", c, got, body, err)
			}
		}
	})
}

func TestHostWaitsForItsOwnDrain(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		s := agenttest.StartCluster(t, 1, 0, integration.DefaultDeny()...).Servers[0]
		reader := integration.Grant(t, s, 1, `service "web" { policy = "read" } node_prefix "" { policy = "read" }`)
		host := integration.Grant(t, s, 2, `node "host" { policy = "write" } node_prefix "" { policy = "read" } service "web" { policy = "read" }`)
		setWeb(t, s, 1, "passing")
		watchAs(t, s, "shop", "/v1/health/service/web?token="+reader)
		s.Put(t, "/v1/drains", `{"Node": "host", "Force": true}`)
		r := consumersAt(t, s, api.Config{Token: host}, client.ConsumerOptions{Node: "host", Wait: time.Minute})
		if expectConsumers(t, r, true); !r.Redacted || r.Agents != 0 {
			t.Errorf("got %+v", r)
		}
		for _, request := range []string{"web?node=host", "web?wait=1s", "web?wait=1s&node=s1", "consul?wait=1s&node=host"} {
			if status, body, err := s.Do(t.Context(), http.MethodGet, "/v1/consumers/"+request+"&token="+host, nil); status != http.StatusForbidden {
				t.Errorf("%s: got %d %s, %v", request, status, body, err)
			}
		}
	})
}

func TestWaitWithReadersOfTheCatalog(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		s := agenttest.StartCluster(t, 1, 0).Servers[0]
		startWeb(t, s)
		watchAs(t, s, "blind", "/v1/catalog/service/web?")
		watchAs(t, s, "quiet", "/v1/catalog/services?")
		if _, err := readAs(t.Context(), s, "quiet", "/v1/health/service/web"); err != nil {
			t.Fatal(err)
		}
		s.Put(t, "/v1/drains", `{"Service": "web", "ServiceID": "web-1"}`)
		expectConsumers(t, waitFor(t, s, "web-1", 2*consumerIdle), true, "ignores-health s1 HTTP blind", "idle s1 HTTP quiet")
		s.Put(t, "/v1/catalog/deregister", `{"Node": "host", "ServiceID": "web-1"}`)
		expectConsumers(t, waitFor(t, s, "web-1", 2*consumerIdle), true, "current s1 HTTP blind", "idle s1 HTTP quiet")
	})
}

func TestAgentLogsThatItsNodeIsDrained(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := agenttest.StartCluster(t, 1, 0)
		c.Servers[0].Put(t, "/v1/drains", `{"Node": "APP", "Force": true}`)
		var log agenttest.Buffer
		c.AddClient("app", agenttest.Log(&log))
		c.Eventually("the agent logs the drain", func() error {
			if !strings.Contains(log.String(), "this node is drained") {
				return errors.New(log.String())
			}
			return nil
		})
	})
}

func TestCleanStopIsNoCrash(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := agenttest.StartCluster(t, 3, 1)
		leader := c.Leader()
		for _, a := range []*agenttest.Agent{c.Clients[0], c.Followers()[0]} {
			for _, step := range []struct {
				announced bool
				away      time.Duration
				failed    bool
			}{{true, 3 * time.Second, false}, {false, 1500 * time.Millisecond, true}, {true, 15 * time.Second, true}} {
				integration.ExpectBody(t, leader, "/v1/health/node/"+a.Name, `"passing"`)
				time.Sleep(3 * time.Second) // for the keepalive call
				if step.announced {
					a.AnnounceStop()
				}
				if err := a.Stop(); err != nil {
					t.Fatal(err)
				}
				time.Sleep(step.away)
				if _, body, err := leader.Do(t.Context(), http.MethodGet, "/v1/health/node/"+a.Name, nil); err != nil || strings.Contains(body, `"critical"`) != step.failed {
					t.Errorf("%s, %+v: got %s, %v", a.Name, step, body, err)
				}
				a.Rerun()
			}
		}
	})
}
