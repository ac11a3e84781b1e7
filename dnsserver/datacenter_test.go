package dnsserver

import (
	"context"
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"github.com/miekg/dns"
)

func TestBurstForAnotherDatacenter(t *testing.T) {
	type result struct {
		rcode int
		after time.Duration
	}
	const quick, slow, excess = remoteQueueTimeout / 2, 4 * remoteQueueTimeout, 3
	for roundTrip, want := range map[time.Duration]map[result]int{
		quick: {
			{dns.RcodeSuccess, quick}:     maxRemoteLookups,
			{dns.RcodeSuccess, 2 * quick}: maxQueuedLookups,
			{dns.RcodeServerFailure, 0}:   excess,
		},
		slow: {
			{dns.RcodeSuccess, slow}:                     maxRemoteLookups,
			{dns.RcodeServerFailure, remoteQueueTimeout}: maxQueuedLookups,
			{dns.RcodeServerFailure, 0}:                  excess,
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			lookup := newMemoryCatalog()
			lookup.wait = func(context.Context) { time.Sleep(roundTrip) }
			s := newServer(t, lookup)
			for burst := range 2 { // the first burst must leave all slots and the queue free
				const queries = maxRemoteLookups + maxQueuedLookups + excess
				began, results, got := time.Now(), make(chan result, queries), map[result]int{}
				for range queries {
					go func() {
						reply := s.Answer(t.Context(), question("slow.service.dc2.consul", "A"), UDP)
						results <- result{reply.Rcode, time.Since(began)}
					}()
				}
				for range queries {
					got[<-results]++
				}
				if !maps.Equal(got, want) {
					t.Errorf("burst %d with a round trip of %v: got %v, want %v", burst, roundTrip, got, want)
				}
			}
		})
	}
}
