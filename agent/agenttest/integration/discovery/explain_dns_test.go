package discovery_test

import (
	"fmt"
	"net/url"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/api/apitype"
)

func TestWhyDNS(t *testing.T) {
	a := agenttest.Start(t, agenttest.HCL(`dns_config { udp_answer_limit = 1 service_ttl { "web" = "10s", "d*" = "5s" } soa { min_ttl = 7 } }`))
	for _, service := range []string{
		`"ID":"one","Service":"web","Address":"10.0.0.1","Port":80,"Tags":["v2"]}`,
		`"ID":"same","Service":"web","Address":"10.0.0.1","Port":80}`,
		`"ID":"two","Service":"web","Address":"10.0.0.2","Port":80,"Tags":["v2"],"Weights":{"Passing":3,"Warning":1}}`,
		`"ID":"down","Service":"web","Address":"10.0.0.3","Port":80,"Tags":["v2"]}, "Check":{"CheckID":"up","ServiceID":"down","Status":"critical"}`,
		`"ID":"far","Service":"web","Address":"example.com","Port":80,"Tags":["v2"]}`,
		`"ID":"db","Service":"db","Port":80}, "Check":{"CheckID":"db-up","ServiceID":"db","Status":"critical"}`,
	} {
		a.Put(t, "/v1/catalog/register", `{"Node":"ext","Address":"10.0.0.9","Service":{`+service+`}`)
	}
	for _, c := range []struct {
		name, kind string
		code       string
		answers    int
		ttl, text  string   // text is the expected start of the explanation
		left       []string // instances and reasons, by ID
		limits     string
	}{
		{"web.service.consul", "", "NOERROR", 2, `dns_config.service_ttl of "web"`, "", []string{
			"down: service check up is critical",
			"far: its address is a host name, which is returned as a CNAME only if no active instance has an IP address",
			"same: another instance has the same address"}, "UDP without EDNS: dns_config.udp_answer_limit = 1"},
		{"v2.web.service.consul.", "srv", "NOERROR", 3, `dns_config.service_ttl of "web"`, "", []string{
			"down: service check up is critical", `same: it lacks the tag "v2"`}, "UDP without EDNS: dns_config.udp_answer_limit = 1"},
		{"db.service.consul", "A", "NXDOMAIN", 0, "dns_config.soa.min_ttl", "all instances are excluded", []string{"db: service check db-up is critical"}, ""},
		{"none.service.consul", "A", "NXDOMAIN", 0, "dns_config.soa.min_ttl", `service "none" has no instances in the catalog`, nil, ""},
		{"none.query.consul", "A", "NXDOMAIN", 0, "dns_config.soa.min_ttl", `prepared query "none" does not exist`, nil, ""},
		{"none.node.consul", "A", "NXDOMAIN", 0, "dns_config.soa.min_ttl", `node "none" does not exist`, nil, ""},
		{"web.service.dc9.consul", "A", "NXDOMAIN", 0, "dns_config.soa.min_ttl", `unknown datacenter "dc9"`, nil, ""},
		{"web.consul", "A", "NXDOMAIN", 0, "dns_config.soa.min_ttl", "unrecognized name format", nil, ""},
		{"web", "A", "REFUSED", 0, "", "the name is outside the agent's domains", nil, ""},
		{"10.0.0.1", "", "NOERROR", 1, "reverse lookups are never cached", "", nil, ""},
	} {
		t.Run(c.name+" "+c.kind, func(t *testing.T) {
			var r apitype.DNSReasons
			if err := a.GetJSON(t.Context(), "/v1/agent/why/dns/"+c.name+"?type="+url.QueryEscape(c.kind), &r); err != nil {
				t.Fatal(err)
			}
			if r.Code != c.code || len(r.Answers) != c.answers || r.TTLFrom != c.ttl || !strings.HasPrefix(r.Text, c.text) || c.text == "" && r.Text != "" {
				t.Errorf("got %+v", r)
			}
			var left []string
			for _, in := range r.Instances {
				if in.Answered == (in.Reason != "") {
					t.Errorf("%+v is answered and is not", in)
				}
				if !in.Answered {
					left = append(left, in.ServiceID+": "+in.Reason)
				}
			}
			if fmt.Sprint(left) != fmt.Sprint(c.left) {
				t.Errorf("left out are %q", left)
			}
			var limits []string
			for _, reply := range r.Replies {
				if reply.Limit != "" {
					limits = append(limits, reply.Client+": "+reply.Limit)
				}
			}
			if got := strings.Join(limits, "; "); got != c.limits {
				t.Errorf("the limits are %s", got)
			}
		})
	}
}

// TestWhyDNSShowsWhatBothMaySee requests the explanation of a DNS answer with tokens that have more
// and fewer permissions than the agent's DNS token.
func TestWhyDNSShowsWhatBothMaySee(t *testing.T) { agenttest.Virtual(t, testWhyDNSShowsWhatBothMaySee) }

func testWhyDNSShowsWhatBothMaySee(t *testing.T) {
	const root, dnsToken, nobody = "11111111-2222-4333-8444-000000000000", "11111111-2222-4333-8444-000000000001", "11111111-2222-4333-8444-000000000002"
	a := agenttest.Start(t, agenttest.Token(root), agenttest.HCL(`acl { enabled = true, default_policy = "deny", tokens { initial_management = "`+root+`", agent = "`+root+`", dns = "`+dnsToken+`" } }`))
	a.Put(t, "/v1/acl/policy", `{"Name": "web", "Rules": "service \"web\" { policy = \"read\" } node_prefix \"\" { policy = \"read\" }"}`)
	a.Put(t, "/v1/acl/token", `{"SecretID": "`+dnsToken+`", "Policies": [{"Name": "web"}]}`)
	a.Put(t, "/v1/acl/token", `{"SecretID": "`+nobody+`"}`)
	for _, service := range []string{"web", "db"} {
		a.Put(t, "/v1/catalog/register", `{"Node":"ext","Address":"10.0.0.9","Service":{"Service":"`+service+`"}}`)
	}
	for _, c := range []struct{ token, service, code, reasons string }{
		{root, "web", "NOERROR", "[]"},
		{root, "db", "NXDOMAIN", "[the agent's DNS token lacks service:read or node:read for it]"},
		{dnsToken, "web", "NOERROR", "[]"},
		{nobody, "web", "NXDOMAIN", ""},
		{nobody, "db", "NXDOMAIN", ""},
	} {
		var r apitype.DNSReasons
		if err := a.GetJSON(t.Context(), "/v1/agent/why/dns/"+c.service+".service.consul?token="+c.token, &r); err != nil {
			t.Fatal(err)
		}
		reasons := ""
		for _, in := range r.Instances {
			reasons += "[" + in.Reason + "]"
		}
		if r.Code != c.code || reasons != c.reasons {
			t.Errorf("%s with %s: got %+v, %s", c.service, c.token, r, reasons)
		}
	}
}
