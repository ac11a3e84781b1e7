package catalogcmd

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
)

func TestDNSText(t *testing.T) {
	for _, c := range []struct{ name, body, want string }{
		{"some are left out", `{"Agent":"n1","Name":"web.service.consul.","Type":"A","Code":"NOERROR","Service":"web","TTLFrom":"dns_config.service_ttl of \"web\"",
			"Answers":[{"Name":"web.service.consul.","Type":"A","TTL":10,"Data":"10.0.0.1"},{"Name":"web.service.consul.","Type":"A","TTL":10,"Data":"10.0.0.2"}],
			"Replies":[{"Client":"TCP","Answers":2},{"Client":"UDP without EDNS","Answers":1,"Truncated":true,"Limit":"dns_config.udp_answer_limit = 1"}],
			"Instances":[{"ServiceID":"web-1","Answered":true},{"ServiceID":"web-2","Answered":true},
			{"Node":"n3","ServiceID":"web-3","Address":"10.0.0.3","Port":80,"Reason":"check up of the service is critical"}]}`,
			`web.service.consul. A: 2 records from agent n1 over TCP.
  web.service.consul. 10 A 10.0.0.1
  web.service.consul. 10 A 10.0.0.2

Excluded:
  web-3 on n3 (10.0.0.3:80): check up of the service is critical.
  For details, run: muster why web

TTL: 10s, from dns_config.service_ttl of "web".
Truncated: clients using UDP without EDNS receive 1 record, with the truncation flag to retry over TCP: the limit is dns_config.udp_answer_limit = 1.
`},
		{"no such name", `{"Agent":"n1","Name":"n9.node.consul.","Type":"A","Code":"NXDOMAIN","Text":"there is no node \"n9\"","TTLFrom":"dns_config.soa.min_ttl"}`,
			`n9.node.consul. A: no answer (NXDOMAIN): there is no node "n9".

TTL: the dns_config.soa.min_ttl setting controls negative caching.
`},
		{"an alias to nowhere", `{"Agent":"n1","Name":"n2.node.consul.","Type":"A","Code":"NOERROR","Text":"the node's host name does not exist",
			"Answers":[{"Name":"n2.node.consul.","Type":"CNAME","Data":"gone.test."}]}`,
			`n2.node.consul. A: 1 record from agent n1 over TCP.
  n2.node.consul. 0 CNAME gone.test.

Note: the node's host name does not exist.
`},
		{"another domain", `{"Agent":"n1","Name":"example.com.","Type":"A","Code":"","Text":"the servers in recursors are asked"}`,
			"example.com. A: the servers in recursors are asked.\n"},
	} {
		var a dnsResponse
		if err := json.Unmarshal([]byte(c.body), &a); err != nil {
			t.Fatal(err)
		}
		var out strings.Builder
		if err := a.print(&out); err != nil || out.String() != c.want {
			t.Errorf("%s: got %v\n%s", c.name, err, out.String())
		}
	}
}

func TestDNSExplainsAServiceWithADotInItsName(t *testing.T) {
	a := agenttest.Start(t)
	a.Put(t, "/v1/catalog/register", `{"Node":"far","Address":"192.0.2.1","Service":{"Service":"shop.api"}}`)
	got := runLine("", "dns", "-format=json", "-http-addr="+a.HTTP, "shop.api.service.consul")
	var response struct {
		Service   string
		Instances []struct{ Answered bool }
	}
	err := json.Unmarshal([]byte(got.Out), &response)
	if err != nil || response.Service != "shop.api" || len(response.Instances) != 1 || !response.Instances[0].Answered {
		t.Errorf("got %+v", got)
	}
}
