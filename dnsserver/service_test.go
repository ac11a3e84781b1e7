package dnsserver

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/miekg/dns"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
)

func TestServiceWithADotInItsName(t *testing.T) {
	node := &catalog.Node{Name: "n", Address: "192.0.2.1"}
	s := newServer(t, lookupIn([]health.Entry{
		instance(node, catalog.Service{Name: "shop.api", Address: "192.0.2.2"}),
		instance(node, catalog.Service{Name: "db", Address: "192.0.2.3", Tags: []string{"replica"}}),
		instance(node, catalog.Service{Name: "replica.db", Address: "192.0.2.4"}),
		instance(node, catalog.Service{Name: "primary.db", Address: "192.0.2.5"}),
	}))
	for _, c := range []struct{ name, qtype, answer, service, tag string }{
		{"shop.api.service", "A", "192.0.2.2", "shop.api", ""},
		{"Shop.API.weighted", "A", "192.0.2.2", "shop.api", ""},
		{"replica.db.service", "A", "192.0.2.3", "db", "replica"},
		{"primary.db.service", "A", "", "db", "primary"},
		{"other.api.service", "A", "", "api", "other"},
		{"_api._shop.service", "SRV", "", "api", "shop"},
	} {
		reply := s.Answer(t.Context(), question(c.name+".consul", c.qtype), UDP)
		if got := strings.Join(lines(reply.Answer), ""); !strings.HasSuffix(got, c.answer) || (reply.Rcode == dns.RcodeNameError) != (c.answer == "") {
			t.Errorf("%s: got %v", c.name, reply)
		}
		if x, err := s.Explain(t.Context(), ownLookup, c.name+".consul", c.qtype); err != nil || x.Service != c.service || x.Tag != c.tag {
			t.Errorf("%s: the explanation is %+v, %v", c.name, x, err)
		}
	}
}

// If one of the lookups for such a name fails, the server cannot know that the name does not exist.
func TestFailedLookupOfANameWithADot(t *testing.T) {
	catalogLookup := lookupIn([]health.Entry{instance(&catalog.Node{Name: "n", Address: "192.0.2.1"}, catalog.Service{Name: "shop.api"})})
	for _, failing := range []string{"shop.api", "api"} {
		s := newServer(t, fakeLookup{service: func(ctx context.Context, o mvcc.ReadOptions, q *health.ServiceQuery) ([]health.Entry, error) {
			if q.Service == failing && q.Tags == nil {
				return nil, errors.New("no server responds")
			}
			return catalogLookup.service(ctx, o, q)
		}})
		if reply := s.Answer(t.Context(), question("shop.api.service.consul", "A"), UDP); reply.Rcode != dns.RcodeServerFailure {
			t.Errorf("%s fails: got %v", failing, reply)
		}
	}
}
