package dnsserver

import (
	"testing"
	"time"
)

func ownLookup(own Lookup) Lookup { return own }

func TestExplainIsNotCountedAsAQuery(t *testing.T) {
	lookup, counted := newMemoryCatalog(), new(effects)
	lookup.lag = time.Minute
	s := newServer(t, lookup, counted.record)
	for _, name := range []string{"web.service.consul", "missing.service.consul"} {
		if _, err := s.Explain(t.Context(), ownLookup, name, "A"); err != nil {
			t.Fatal(err)
		}
	}
	if got, want := counted.String(), new(effects).String(); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
