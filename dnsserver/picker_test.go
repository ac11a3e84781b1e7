package dnsserver

import (
	"context"
	"math"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/miekg/dns"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
)

func TestShareOfFirstPositions(t *testing.T) {
	for _, weights := range [][]int{{1, 1, 1, 1}, {1, 2, 3, 4}, {0, 1, 0, 9}, {0, 0}, {65535, 1}, {7}} {
		random := rand.New(rand.NewPCG(3, 4))
		const rounds = 8000
		firsts := make([]int, len(weights))
		entries := make([]health.Entry, len(weights))
		total := 0
		for _, w := range weights {
			total += w
		}
		p, q := new(plan), &query{random: random, buffers: newBuffers()}
		for _, positive := range []bool{true, false} {
			for i, w := range weights {
				if w > 0 == positive {
					p.candidates = append(p.candidates, health.Candidate{Entry: &entries[i], Weight: w})
				}
			}
		}
		p.sumWeights()
		for range rounds {
			o := q.shuffleByWeight(p)
			first, _ := o.next()
			seen := map[*health.Entry]bool{first: true}
			for e, _ := o.next(); e != nil; e, _ = o.next() {
				seen[e] = true
			}
			n := len(seen)
			if n != len(weights) {
				t.Fatalf("weights %v: %d handed out", weights, n)
			}
			for i := range entries {
				if first == &entries[i] {
					firsts[i]++
				}
			}
		}
		for i, w := range weights {
			want := 1 / float64(len(weights))
			if total > 0 {
				want = float64(w) / float64(total)
			}
			got := float64(firsts[i]) / rounds
			// The tolerance is four standard deviations. Weight zero must never come
			// first.
			if margin := 4 * math.Sqrt(want*(1-want)/rounds); math.Abs(got-want) > margin {
				t.Errorf("weights %v: number %d stands first in a share of %.4f, want %.4f", weights, i, got, want)
			}
		}
	}
}

func TestWeightsOrderAddresses(t *testing.T) {
	var entries []health.Entry
	for i, w := range []int{0, 1, 9} {
		node := &catalog.Node{Name: string(rune('a' + i)), Address: "10.0.0." + string(rune('0'+i))}
		entries = append(entries, instance(node, catalog.Service{Name: "web", Weights: catalog.Weights{Passing: 9, Warning: w}}, health.Warning))
	}
	s := newServer(t, lookupIn(entries))
	firsts := map[string]int{}
	const rounds = 2000
	for range rounds {
		reply := s.Answer(context.Background(), question("web.service.consul", "A"), UDP)
		if len(reply.Answer) != len(entries) {
			t.Fatalf("got %d answers", len(reply.Answer))
		}
		firsts[strings.TrimPrefix(reply.Answer[0].(*dns.A).A.String(), "10.0.0.")]++
	}
	if firsts["0"] != 0 || firsts["1"] < rounds/20 || firsts["1"] > rounds/5 {
		t.Errorf("first of %d replies: %v, want none, about a tenth, and the rest", rounds, firsts)
	}
}
