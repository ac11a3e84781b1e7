package catalogcmd

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/miekg/dns"

	"github.com/muster-sd/muster/agent/agenttest"
)

// awaitWhy waits until an agent's explanation of a service contains the texts in want, and its DNS
// answer has the given number of records.
func awaitWhy(t *testing.T, a *agenttest.Agent, path string, records int, want ...string) {
	t.Helper()
	agenttest.Eventually(t, "why "+path, func() error {
		status, body, err := a.Do(t.Context(), http.MethodGet, "/v1/catalog/why/"+path, nil)
		if err != nil || status != http.StatusOK {
			return fmt.Errorf("%d %s %v", status, body, err)
		}
		got := whyText(t, body, 1)
		for _, w := range want {
			if !strings.Contains(got, w) {
				return fmt.Errorf("no %q in\n%s", w, got)
			}
		}
		service, _, _ := strings.Cut(path, "?")
		reply, err := a.Exchange("tcp", new(dns.Msg).SetQuestion(service+".service.consul.", dns.TypeSRV))
		if err != nil || len(reply.Answer) != records {
			return fmt.Errorf("DNS returns %v, %v; want %d records", reply, err, records)
		}
		return nil
	})
}

func TestWhyNamesFaultyTokens(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		acls := agenttest.HCL(fmt.Sprintf(`acl { enabled = true default_policy = "deny" tokens { initial_management = %[1]q agent = %[1]q } }`, management))
		c := agenttest.StartCluster(t, 1, 0, agenttest.Token(management), acls)
		server, a := c.Leader(), c.AddClient("app", agenttest.Token(management), acls)
		serial := 0
		token := func(rules string) (secret string) {
			serial++
			return tokenWith(t, server, fmt.Sprint("policy", serial), rules)
		}
		remove := func(secret string) {
			var self struct{ AccessorID string }
			if err := server.GetJSON(t.Context(), "/v1/acl/token/self?token="+secret, &self); err != nil {
				t.Fatal(err)
			}
			if status, body, err := server.Do(t.Context(), http.MethodDelete, "/v1/acl/token/"+self.AccessorID, nil); status != http.StatusOK {
				t.Fatal(status, body, err)
			}
		}
		set := func(kind, secret string) string {
			a.Put(t, "/v1/agent/token/"+kind, `{"Token":"`+secret+`"}`)
			return secret
		}
		register := func() (secret string) {
			secret = token(`service "web" { policy = "write" }`)
			a.Put(t, "/v1/agent/service/register?token="+secret, `{"Name":"web","Port":80,"Check":{"TTL":"24h","Status":"passing"}}`)
			return secret
		}
		const healthy, readWeb = "web: all 2 instances are available.\n", `service "web" { policy = "read" } `
		own := register()
		server.Put(t, "/v1/catalog/register", `{"Node":"ext","Address":"192.0.2.1","Service":{"Service":"web","Port":80}}`)

		awaitWhy(t, a, "web", 0, "all 2 instances are available, but the DNS of agent app omits them.", "2 instances are available, but NOT IN DNS: ",
			`is not set, and the anonymous token lacks service:read on "web"`, "builtin/dns")
		set("dns", token(readWeb+`node "app" { policy = "read" }`))
		awaitWhy(t, a, "web", 1, "omits 1 of them.", "web on ext (192.0.2.1:80) is available, but NOT IN DNS.", `token of agent app lacks node:read on "ext"`)
		reader := set("dns", token(readWeb+`node_prefix "" { policy = "read" }`))
		awaitWhy(t, a, "web", 2, healthy)
		remove(reader)
		awaitWhy(t, a, "web", 0, "omits them.", "the DNS token of agent app does not exist or has expired")
		set("dns", management)

		remove(own)
		awaitWhy(t, a, "web", 2, "but agent app cannot sync 1 of them.", "is available, but NOT SYNCING.", "its ACL token does not exist", "-service-identity=web")
		var local struct{ Local struct{ Obstacle *struct{} } }
		if err := a.GetJSON(t.Context(), "/v1/agent/why/service/web", &local); err != nil || local.Local.Obstacle == nil {
			t.Errorf("the explanation of the local instance has no obstacle: %v", err)
		}
		own = register()
		awaitWhy(t, a, "web", 2, healthy)

		node := set("agent", token(`node "app" { policy = "write" }`))
		awaitWhy(t, a, "web", 2, healthy)
		remove(node)
		awaitWhy(t, a, "web", 2, "NOT SYNCING", "the agent token of app does not exist", "-node-identity=app:dc1")
		set("agent", token(`node "app" { policy = "read" }`))
		awaitWhy(t, a, "web", 2, "NOT SYNCING", `the agent token of app lacks node:write on "app"`)

		// Setting a new agent token starts a full anti-entropy sync. The token allows the agent
		// neither to correct the wrong catalog entry below nor to remove it.
		remove(own)
		server.Put(t, "/v1/catalog/register", `{"Node":"app","SkipNodeUpdate":true,"Service":{"Service":"web","Port":81}}`)
		set("agent", token(readWeb+`node "app" { policy = "read" }`))
		awaitWhy(t, a, "web", 2, ":81) is available, but NOT SYNCING.", "the servers rejected its registration", "-service-identity=web")
	})
}

func TestWhyNamesAStatusThatIsNotSynced(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := agenttest.StartCluster(t, 2, 0)
		a, other := c.Leader(), c.Followers()[0]
		a.Put(t, "/v1/agent/service/register", `{"Name":"web","Port":80,"Check":{"CheckID":"up","TTL":"24h","Status":"passing"}}`)
		a.Put(t, "/v1/agent/service/register", `{"Name":"typo","Address":"192.0.2.1:80"}`)
		awaitWhy(t, a, "typo", 0, "the only instance is available, but the DNS of agent "+a.Name+" omits it.")
		a.Put(t, "/v1/agent/service/register", `{"Name":"my.app"}`)
		awaitWhy(t, a, "my.app", 1, "the only instance is available.\n", "has a dot")
		awaitWhy(t, a, "web", 1, "web: the only instance is available.\n")
		c.Net.Part([]string{a.Name}, []string{other.Name})
		a.Put(t, "/v1/agent/check/fail/up", "")
		awaitWhy(t, a, "web?stale", 1, "cannot sync it.", "check up is critical at the agent, which has not synced that status")
		c.Net.Heal()
		awaitWhy(t, a, "web", 0, "web: the only instance is unavailable.\n")
	})
}
