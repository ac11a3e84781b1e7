package catalogcmd

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestDNSText(t *testing.T) {
	for _, c := range []struct{ name, body, want string }{
		{"some are left out", `{"Agent":"n1","Name":"web.service.consul.","Type":"A","Code":"NOERROR","Service":"web","TTLFrom":"dns_config.service_ttl of \"web\"",
			"Answers":[{"Name":"web.service.consul.","Type":"A","TTL":10,"Data":"10.0.0.1"},{"Name":"web.service.consul.","Type":"A","TTL":10,"Data":"10.0.0.2"}],
			"Replies":[{"Client":"TCP","Answers":2},{"Client":"UDP without EDNS","Answers":1,"Truncated":true,"Limit":"dns_config.udp_answer_limit = 1"}],
			"Instances":[{"ServiceID":"web-1","Answered":true},{"ServiceID":"web-2","Answered":true},
			{"Node":"n3","ServiceID":"web-3","Address":"10.0.0.3","Port":80,"Reason":"check up of the service is critical"}]}`,
			`web.service.consul. A: 2 records, as the agent of n1 answers by TCP.
  web.service.consul. 10 A 10.0.0.1
  web.service.consul. 10 A 10.0.0.2

Left out:
  web-3 on n3 (10.0.0.3:80): check up of the service is critical.
  More of them: muster why web

TTL: 10s, from dns_config.service_ttl of "web".
Cut: clients that ask by UDP without EDNS get 1 record, and are told to ask again by TCP: the limit is dns_config.udp_answer_limit = 1.
`},
		{"no such name", `{"Agent":"n1","Name":"n9.node.consul.","Type":"A","Code":"NXDOMAIN","Text":"there is no node \"n9\"","TTLFrom":"dns_config.soa.min_ttl"}`,
			`n9.node.consul. A: no answer (NXDOMAIN): there is no node "n9".

TTL: that there is no answer may be cached for as long as dns_config.soa.min_ttl says.
`},
		{"another domain", `{"Agent":"n1","Name":"example.com.","Type":"A","Code":"","Text":"the servers in recursors are asked"}`,
			"example.com. A: the servers in recursors are asked.\n"},
	} {
		var a dnsAnswer
		if err := json.Unmarshal([]byte(c.body), &a); err != nil {
			t.Fatal(err)
		}
		var out strings.Builder
		if err := a.print(&out); err != nil || out.String() != c.want {
			t.Errorf("%s: got %v\n%s", c.name, err, out.String())
		}
	}
}
