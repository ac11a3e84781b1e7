package discovery_test

import (
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/internal/integration"
)

func TestEmptySelectionsPreventAnAllClear(t *testing.T) {
	const (
		empty   = "selection-empty"
		primary = `{"Node": "ext", "Address": "192.0.2.1", "NodeMeta": {"rack": "a"},
			"Service": {"Service": "db", "Port": 1, "Tags": ["a", "b", "own"], "Meta": {"role": "primary"}}}`
	)
	filter := func(text string) string { return "filter=" + url.QueryEscape(text) }
	for name, tt := range map[string]struct{ lookup, want string }{
		"metadata":         {"/v1/health/service/db?passing&" + filter(`Service.Meta.role == primary`), empty},
		"the catalog":      {"/v1/catalog/service/db?" + filter(`ServiceMeta.role == primary or "c" in ServiceTags`), empty},
		"node metadata":    {"/v1/health/service/db?node-meta=rack:a", empty},
		"two tags":         {"/v1/health/service/db?tag=a&tag=b", empty},
		"a blocking query": {"/v1/health/service/db?index=999999&wait=100ms&" + filter(`Service.Meta.role == primary`), empty},
		"a prepared query": {"/v1/query/writer/execute", empty},
		"DNS":              {"writer.query.consul.", empty},
		"a lost tag":       {"/v1/health/service/db?tag=a&tag=own", "tag-missing"},
		"another match":    {"/v1/health/service/db?" + filter(`"a" in Service.Tags`), ""},
		"never a match":    {"/v1/health/service/db?" + filter(`Service.Meta.role == typo`), ""},
		"checks":           {"/v1/health/service/db?" + filter(`Checks is empty`), ""},
	} {
		t.Run(name, func(t *testing.T) {
			agenttest.Virtual(t, func(t *testing.T) {
				c := agenttest.StartCluster(t, 1, 1)
				server, client := c.Servers[0], c.Clients[0]
				server.Put(t, "/v1/catalog/register", primary)
				server.Put(t, integration.RegisterPath, `{"Name": "db", "ID": "a", "Tags": ["a"]}`)
				server.Put(t, integration.RegisterPath, `{"Name": "db", "ID": "b", "Tags": ["b"]}`)
				query := `{"Name": "writer", "Service": {"Service": "db", "ServiceMeta": {"role": "primary"}}}`
				if status, body, err := server.Do(t.Context(), "POST", "/v1/query", strings.NewReader(query)); status != 200 {
					t.Fatal(body, err)
				}
				expect := func(lookups int, want string) {
					t.Helper()
					for range lookups {
						time.Sleep(35 * time.Second)
						if strings.HasPrefix(tt.lookup, "/") {
							integration.AwaitResponse(t, client, "GET "+tt.lookup, 200, "")
							continue
						}
						for _, kind := range []uint16{dns.TypeAAAA, dns.TypeA} { // the empty answer must not hide the other
							client.Exchange("udp", new(dns.Msg).SetQuestion(tt.lookup, kind))
						}
					}
					if got := urgentKinds(recentDiagnosis(t, client, "")); got != want {
						t.Fatalf("got the findings %q, want %q", got, want)
					}
				}
				expect(1, "")
				server.Put(t, "/v1/catalog/deregister", `{"Node": "ext"}`)
				expect(3, tt.want)
				server.Put(t, "/v1/catalog/register", primary)
				expect(1, "")
			})
		})
	}
}

func TestEmptySelectionsRespectPermissions(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		a := agenttest.StartCluster(t, 1, 0, integration.DefaultDeny()...).Servers[0]
		root := "token=" + integration.ManagementToken
		for _, role := range []string{"confidential", "other", "other"} {
			a.Put(t, "/v1/catalog/register?"+root, `{"Node": "ext", "Address": "192.0.2.1", "Service": {"Service": "billing", "Meta": {"role": "`+role+`"}}}`)
			integration.AwaitResponse(t, a, "GET /v1/health/service/billing?filter="+url.QueryEscape("Service.Meta.role == confidential")+"&"+root, 200, "")
			time.Sleep(15 * time.Second)
		}
		const operator = `operator = "read" node_prefix "" { policy = "read" } agent_prefix "" { policy = "read" } `
		for _, tt := range []struct {
			token           string
			service, filter bool
		}{
			{integration.ManagementToken, true, true},
			{integration.Grant(t, a, 1, operator+`service "billing" { policy = "read" }`), true, false},
			{integration.Grant(t, a, 2, operator), false, false},
		} {
			got := fmt.Sprint(recentDiagnosis(t, a, "&token="+tt.token))
			for text, want := range map[string]bool{"billing": tt.service, "muster why billing": tt.service, "confidential": tt.filter} {
				if strings.Contains(got, text) != want {
					t.Errorf("want %q shown: %v; got %s", text, want, got)
				}
			}
		}
	})
}
