package dnsserver

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/muster-sd/muster/internal/mvcc"
)

func TestQueriesAreMeasuredByType(t *testing.T) {
	var kinds []string
	s := newServer(t, vectorLookup(), func(c *Config) {
		c.Metrics = fakeMetrics{answered: func(kind, code string, _ time.Duration) { kinds = append(kinds, kind+" "+code) }}
	})
	for _, qtype := range []uint16{dns.TypeA, dns.TypePTR, 65280} {
		s.Answer(t.Context(), new(dns.Msg).SetQuestion("nothing.node.consul.", qtype), UDP)
	}
	s.Answer(t.Context(), new(dns.Msg), UDP) // a query without a question
	if want := []string{"A NXDOMAIN", "PTR NXDOMAIN", "other NXDOMAIN"}; !slices.Equal(kinds, want) {
		t.Errorf("got %q, want %q", kinds, want)
	}
}

// lagging is a Lookup whose results come from a server that last heard from the leader the given
// time ago.
type lagging struct {
	Lookup
	ago time.Duration
}

func (l lagging) Read(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error) {
	value, meta, err := l.Lookup.Read(ctx, o, q)
	meta.LastContact = l.ago
	return value, meta, err
}

func TestStaleAnswersAreCounted(t *testing.T) {
	for ago, want := range map[time.Duration]int{0: 0, 5 * time.Second: 0, 6 * time.Second: 1} {
		counted := 0
		s := newServer(t, lagging{vectorLookup(), ago}, func(c *Config) { c.Metrics = fakeMetrics{stale: func() { counted++ }} })
		s.Answer(t.Context(), question("web.service.consul", "A"), UDP)
		if counted != want {
			t.Errorf("%v after the last contact: counted %d, want %d", ago, counted, want)
		}
	}
}
