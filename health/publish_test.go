package health

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strconv"
	"testing"

	"github.com/muster-sd/muster/catalog"
)

// canaryService has one canary, which comes first, and stable instances with the given weights.
func canaryService(percent float64, stable ...int) *randomService {
	s := &randomService{policy: TrafficPolicy{Service: "web", Weights: []WeightRule{{ServiceID: "0000", Percent: percent}}}}
	for i, weight := range append([]int{100}, stable...) {
		s.instances = append(s.instances, catalog.Service{Node: "n", ID: fmt.Sprintf("%04d", i), Name: "web", Weights: catalog.Weights{Passing: weight}})
		s.statuses = append(s.statuses, Passing)
	}
	return s
}

func TestPublishUsesTheSmallestWeights(t *testing.T) {
	for _, c := range []struct {
		percent      float64
		stable, want []int
	}{
		{5, []int{10, 10, 10}, []int{3, 19, 19, 19}},
		{50, []int{100, 300}, []int{4, 1, 3}},
		{5, slices.Repeat([]int{7}, 19), []int{1, 1}},
		{20, slices.Repeat([]int{1, 3}, 100), []int{100, 1, 3}},
		{0.01, []int{1}, []int{1, 910}},
		{5, nil, []int{1}},
	} {
		var got []int
		for _, e := range Publish(canaryService(c.percent, c.stable...).entries(), Caller{})[:len(c.want)] {
			got = append(got, e.Service.Weights.Passing)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%v%% beside %d instances: got %v, want %v", c.percent, len(c.stable), got, c.want)
		}
	}
}

func TestPublishedLabelsGiveTheShares(t *testing.T) {
	for seed := range uint64(500) {
		s := newRandomService(rand.New(rand.NewPCG(seed, 1)))
		s.policy.WeightMeta, s.policy.WeightTag, s.caller.Zone = "weight", "w=", ""
		for i := range s.instances {
			s.instances[i].Tags, s.instances[i].Meta = append(s.instances[i].Tags, "W=7"), map[string]string{"weight": "x", "a": "b"}
		}
		entries := s.entries()
		got, total := make([]Share, len(entries)), 0
		for i, e := range Publish(entries, s.caller) {
			text := e.Service.Meta["weight"]
			if !slices.Equal(e.Service.Tags[1:], []string{"w=" + text}) || e.Service.Meta["a"] != "b" {
				t.Fatalf("seed %d: got %+v", seed, e.Service)
			}
			got[i].Weight, _ = strconv.Atoi(text)
			total += got[i].Weight
		}
		for i := range got {
			got[i].Fraction = float64(got[i].Weight) / float64(max(total, 1))
		}
		if err := sameFractions(got, s.shares(s.caller)); err != nil {
			t.Fatalf("seed %d: %v\n%+v", seed, err, s)
		}
		if in := s.instances[0]; !reflect.DeepEqual(entries, s.entries()) || in.Meta["weight"] != "x" || in.Tags[1] != "W=7" {
			t.Fatalf("seed %d: shared rows were modified", seed)
		}
	}
}

func TestPreviewAndStreamsAgreeWithReads(t *testing.T) {
	for seed := range uint64(200) {
		r := rand.New(rand.NewPCG(seed, 2))
		s := newRandomService(r)
		s.policy.WeightTag = one(r, "", "w=")
		c, h := s.tables()
		instances, _ := c.Instances(&catalog.Instances{Service: "web"}, nil)
		for i, want := range Publish(s.entries(), Caller{}) {
			got := h.Entry(c, instances[i].Service)
			if h.Traffic(c, "web").Apply(&got); !reflect.DeepEqual(got, want) {
				t.Fatalf("seed %d: a stream has %+v, want %+v", seed, got.Service, want.Service)
			}
		}
		registered := Registered(s.entries(), instances)
		if s.policy = newRandomService(r).policy; !reflect.DeepEqual(s.policy.Preview(registered), s.entries()) {
			t.Fatalf("seed %d: the preview of %+v differs from its effect", seed, s.policy)
		}
	}
}

// After the servers have lost data, a client agent can mix cached entries that have labels with new
// entries that have none. Publish must label all of them on one scale.
func TestPublishLabelsAllEntriesAlike(t *testing.T) {
	s := canaryService(5, 1)
	fresh := s.entries()[1]
	s.policy.WeightMeta = "weight"
	if got := Publish([]Entry{fresh, s.entries()[0]}, Caller{}); got[0].Service.Meta["weight"] != "19" || got[1].Service.Meta["weight"] != "1" {
		t.Errorf("got %+v and %+v", got[0].Service, got[1].Service)
	}
}
