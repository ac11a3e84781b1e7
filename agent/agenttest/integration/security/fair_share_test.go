package security_test

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/agent/config"
)

// One client sends requests in a tight loop, through the same agent and from the same address as
// another service. The rate limit must reject the looping client first.
func TestLoopIsLimitedFirst(t *testing.T) {
	const (
		onServer = `limits { request_limits { mode = "enforcing" read_rate = 10 write_rate = 10 } }`
		onClient = `limits { rpc_rate = 10 rpc_max_burst = 10 }`
	)
	// # stands for a number that is new in each request.
	for name, c := range map[string]struct {
		limit, method, path, body string
		acls                      bool
	}{
		"writes":                      {onServer, "PUT", "/v1/kv/#", "", false},
		"invented services":           {onServer, "GET", "/v1/health/service/s#?stale&token=#", "", false},
		"invented instances":          {onServer, "PUT", "/v1/catalog/deregister", `{"Node": "c1", "ServiceID": "#"}`, false},
		"invented tokens":             {onServer, "GET", "/v1/health/service/web?stale&token=#", "", true},
		"registrations":               {onServer, "PUT", "/v1/agent/service/register", `{"Name": "batch", "ID": "batch#"}`, false},
		"node checks":                 {onServer, "PUT", "/v1/agent/check/register", `{"Name": "c", "Notes": "#", "TTL": "1h", "Status": "passing"}`, false},
		"new services":                {onServer, "PUT", "/v1/agent/service/register", `{"Name": "batch#"}`, false},
		"invented sessions":           {onServer, "PUT", "/v1/session/renew/" + integration.UUID(1), "", false},
		"writes at a client":          {onClient, "PUT", "/v1/kv/#", "", false},
		"invented tokens at a client": {onClient, "PUT", "/v1/catalog/deregister?token=#", `{"Node": "c1"}`, true},
	} {
		t.Run(name, func(t *testing.T) {
			agenttest.Virtual(t, func(t *testing.T) {
				log := new(agenttest.Buffer)
				options := []agenttest.Option{agenttest.Log(log)}
				if c.acls {
					options = append(integration.DefaultDeny(), agenttest.HCL(`acl { tokens { dns = "`+integration.ManagementToken+`" } }`))
				}
				cluster := agenttest.StartCluster(t, 1, 1, options...)
				a := cluster.Clients[0]
				for n := range 3 {
					a.Put(t, "/v1/agent/service/register", integration.WebInstance(n+1, `"TTL": "1h", "Status": "passing"`))
				}
				session := strings.Split(integration.AwaitResponse(t, a, "PUT /v1/session/create", 200, "ID"), `"`)[3]
				reloadWith(t, map[string]*agenttest.Agent{onServer: cluster.Servers[0], onClient: a}[c.limit], c.limit)
				var limited atomic.Bool
				go func() {
					for n := 0; t.Context().Err() == nil; n++ {
						fill := strings.NewReplacer("#", fmt.Sprint(n)).Replace
						if _, body, _ := a.Do(t.Context(), c.method, fill(c.path), strings.NewReader(fill(c.body))); strings.Contains(body, "rate limit") {
							limited.Store(true)
						}
						select {
						case <-time.After(13 * time.Millisecond):
						case <-t.Context().Done():
						}
					}
				}()
				time.Sleep(2 * time.Second)
				for i, path := range []string{"check/fail/service:web-1", "service/deregister/web-2", "service/deregister/web-3"} {
					for range 20 {
						a.Put(t, "/v1/session/renew/"+session, "")
					}
					a.Put(t, "/v1/agent/"+path, "")
					time.Sleep(500 * time.Millisecond)
					for _, at := range cluster.Agents() {
						reply, err := at.Exchange("tcp", new(dns.Msg).SetQuestion("web.service.consul.", dns.TypeA))
						if err != nil || reply.Rcode == dns.RcodeServerFailure || len(reply.Answer) != 2-i {
							t.Fatalf("DNS at %s after %s: %v, %v", at.Name, path, reply, err)
						}
					}
				}
				if !limited.Load() && !strings.Contains(log.String(), "rate limit exceeded") {
					t.Error("the loop was not limited")
				}
			})
		})
	}
}

// Anti-entropy sync must soon retry a rate-limited registration. Until that succeeds, the catalog
// must keep the instance that the registration replaces.
func TestLimitedSyncKeepsItsOrder(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := &integration.Balanced{Cluster: agenttest.StartCluster(t, 1, 0), T: t}
		reloadWith(t, c.Leader(), `limits { request_limits { mode = "enforcing" write_rate = 1 } }`)
		time.Sleep(5 * time.Second)
		for n := range 4 {
			c.Put("/v1/agent/service/register", integration.WebInstance(n+1, `"TTL": "1h", "Status": "passing"`))
		}
		c.Resolves(2) // the first counts for an unknown service
		c.Put("/v1/agent/service/deregister/web-1", "")
		c.Resolves(2)
		time.Sleep(10 * time.Second)
		c.Resolves(3)
	})
}

// A failed instance keeps its check until the registration that renames it is accepted.
func TestLimitedSyncKeepsChecks(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := &integration.Balanced{Cluster: agenttest.StartCluster(t, 1, 0), T: t}
		c.Put("/v1/agent/service/register", integration.WebInstance(1, `"TTL": "1h"`))
		reloadWith(t, c.Leader(), `limits { request_limits { mode = "enforcing" write_rate = 1 } }`)
		time.Sleep(5 * time.Second)
		c.Put("/v1/agent/service/register", `{"Name": "first"}`)
		c.Put("/v1/agent/service/register?replace-existing-checks=true", `{"Name": "second", "ID": "web-1"}`)
		c.Expect("GET /v1/catalog/service/web", "", 200, "web-1")
		c.Resolves(0)
	})
}

func TestWatchesFromOneAddress(t *testing.T) {
	for name, c := range map[string]struct {
		hcl              string
		watches, refused int
	}{
		"agent":               {"", 2010, 11},
		"member":              {integration.SharedApps, 2010, 0},
		"member with a limit": {integration.SharedApps + "\nlimits { http_max_conns_per_client = 200 }", 210, 11},
	} {
		t.Run(name, func(t *testing.T) {
			if files := config.FileLimit(); files > 0 && files < uint64(2*c.watches) {
				t.Skipf("the limit of %d open files is too low", files)
			}
			agenttest.Virtual(t, func(t *testing.T) {
				a := agenttest.StartCluster(t, 1, 0, agenttest.HCL(c.hcl)).Leader()
				time.Sleep(5 * time.Second)
				a.Put(t, "/v1/agent/service/register", integration.WebInstance(1, `"TTL": "1h"`))
				client := &http.Client{Transport: &http.Transport{DialContext: a.Dial, DisableKeepAlives: true}}
				time.Sleep(time.Second)
				var refused atomic.Int64
				for range c.watches {
					go func() {
						got, _ := integration.Try(t.Context(), client, "GET", a.URL("/v1/health/service/db?index=999999"), "")
						if got.Code == http.StatusTooManyRequests && strings.Contains(got.Body, "limits.http_max_conns_per_client") {
							refused.Add(1)
						}
					}()
				}
				time.Sleep(time.Second)
				for _, r := range [][2]string{{"PUT", "/v1/agent/check/pass/service:web-1"}, {"GET", "/v1/agent/ready"}, {"GET", "/v1/health/service/web"}} {
					if got, err := integration.Try(t.Context(), client, r[0], a.URL(r[1]), ""); got.Code != http.StatusOK {
						t.Errorf("%s: %v, %v", r, got, err)
					}
				}
				if time.Sleep(time.Second); int(refused.Load()) != c.refused { // the last request displaces one
					t.Errorf("%d watches got status 429, want %d", refused.Load(), c.refused)
				}
			})
		})
	}
}
