package ui_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
)

func quoteCommands(t *testing.T, b *browser) {
	a := agenttest.Start(t, withUI())
	a.Put(t, "/v1/agent/service/register", `{"Name": "web", "ID": "web <1>"}`)
	a.Put(t, "/v1/agent/service/maintenance/web%20%3C1%3E?enable=true", "")
	b.visit(t, a.URL("/ui/#/services/web"))
	b.until(`one('.why', "muster maint -disable -service='web <1>'")`)
}

func readLongID(t *testing.T, b *browser) {
	a := agenttest.Start(t, withUI(), agenttest.HCL(`shared_node = "apps"`))
	b.visit(t, a.URL("/ui/#/nodes/apps"))
	b.until(`one('[aria-label=Members]')`)
	a.Put(t, "/v1/agent/service/register", fmt.Sprintf(`{"Name": "web", "ID": %q, "Address": "10.0.0.9", "Port": 80}`, strings.Repeat("0123456789abcdef", 6)))
	b.open("#/services/web?filter=apps")
	for _, width := range []int{390, 1200} {
		b.resize(width)
		b.until(`one('.instance .where', 'apps') && one('.instance .name').scrollWidth <= one('.instance .name').clientWidth`)
	}
	b.until(`one('.rows a', 'web') && all('.rows a').length === 1`)
	b.review("long-id")
}

func readACLFacts(t *testing.T, b *browser) {
	a := agenttest.Start(t, append(integration.DefaultDeny(), withUI())...)
	a.Put(t, "/v1/acl/policy", `{"Name": "regional", "Datacenters": ["dc1", "dc2"]}`)
	a.Put(t, "/v1/acl/token", `{"Description": "only here", "Local": true}`)
	b.visit(t, a.URL("/ui/#/access"))
	b.until(`one('h1', 'not logged in') && one('.list', 'acl:read') && !one('.problem')`)
	b.review("login")
	b.logIn(integration.ManagementToken)
	b.click(".rows a", "only here")
	b.until(`one('.facts', 'Scopelocal')`)
	b.review("token")
	b.open("#/access/policies")
	b.click(".rows a", "regional")
	b.until(`one('.facts', 'Datacentersdc1, dc2')`)

	b.open("#/access/tokens?new")
	b.fill("[placeholder*=duration]", "7d")
	b.click("button", "Create")
	b.until(`one('.facts', 'Expires') && one('.facts', 'Scopeglobal')`)
	token := getJSON[struct{ CreateTime, ExpirationTime time.Time }](t, a, "/v1/acl/token/"+text(b.eval(`one('.facts code').textContent`)))
	if ttl := token.ExpirationTime.Sub(token.CreateTime).Round(time.Minute); ttl != 7*24*time.Hour {
		t.Errorf("the token expires after %v", ttl)
	}
}
