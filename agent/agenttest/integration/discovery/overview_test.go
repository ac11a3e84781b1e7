package discovery_test

import (
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
)

func TestOverviewThroughFailures(t *testing.T) { agenttest.Virtual(t, testOverviewThroughFailures) }

func testOverviewThroughFailures(t *testing.T) {
	const path = "/v1/health/overview"
	c := agenttest.StartCluster(t, 3, 2, integration.DefaultDeny()...)
	a, host := c.Clients[0], c.Clients[1]
	host.Put(t, "/v1/agent/service/register", `{"Name": "web"}`)
	limited := "?token=" + integration.Grant(t, a, 1, `service "web" { policy = "read" } node "`+host.Name+`" { policy = "read" }`)
	integration.ExpectBody(t, a, path, `"Clients":{"Total":2,"Alive":2,"Failed":[]},"Totals":{"Nodes":5,"Services":2,"Instances":4,"Available":4,`)

	time.Sleep(10 * time.Second) // the agents finish their first sync, which would also end the query
	response, err := a.Client().Get(a.URL(path + limited))
	if err != nil {
		t.Fatal(err)
	}
	response.Body.Close()
	woken, began := make(chan string, 1), time.Now()
	go func() {
		_, body, _ := a.Do(t.Context(), http.MethodGet, path+limited+"&wait=10m&index="+response.Header.Get("X-Consul-Index"), nil)
		woken <- body
	}()
	synctest.Wait()
	a.Put(t, "/v1/drains", `{"Node": "`+host.Name+`", "Force": true}`)
	if body := <-woken; !strings.Contains(body, `"Text":"node `+host.Name+` is drained"`) || time.Since(began) > time.Minute {
		t.Errorf("after %v, the blocking query returned %s", time.Since(began), body)
	}

	if err := host.Stop(); err != nil {
		t.Fatal(err)
	}
	integration.ExpectBody(t, a, path+limited, `"Text":"node `+host.Name+` is down"`)

	followers := c.Followers()
	for _, s := range []*agenttest.Agent{c.Leader(), followers[0]} {
		if err := s.Stop(); err != nil {
			t.Fatal(err)
		}
	}
	for _, through := range []*agenttest.Agent{a, followers[1]} {
		for _, want := range []string{`"KnownLeader":false`, `"Servers":{"Total":3,"Alive":1,`, `"Text":"node ` + host.Name + ` is down"`} {
			integration.ExpectBody(t, through, path, want)
		}
	}
	integration.ExpectBody(t, followers[1], path+limited, `"Restricted":true,"Limited":false,"Servers":{"Total":0,"Alive":0,"Failed":[]},"Clients":{"Total":1,"Alive":0,`)
	integration.AwaitResponse(t, followers[1], "GET "+path+"?consistent", http.StatusInternalServerError, "No cluster leader")
}
