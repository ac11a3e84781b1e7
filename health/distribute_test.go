package health

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/internal/mvcc"
)

// randomService is a service with several traffic features at once.
type randomService struct {
	instances []catalog.Service
	statuses  []Status
	policy    TrafficPolicy
	caller    Caller
}

func one[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

func newRandomService(r *rand.Rand) *randomService {
	s := &randomService{
		policy: TrafficPolicy{Service: "web", MinHealthyPercent: one(r, 0, 0, 60), PreferZone: r.IntN(2) == 0},
		caller: Caller{Zone: one(r, "a", "a", "b", ""), OnlyPassing: r.IntN(4) == 0},
	}
	for _, rule := range []WeightRule{{ServiceID: "0"}, {Tag: "canary", Percent: 5}, {Tag: "green", Percent: one(r, 20.0, 95)}, {Tag: "blue", Weight: 300}} {
		if r.IntN(2) == 0 {
			s.policy.Weights = append(s.policy.Weights, rule)
		}
	}
	for i := range 1 + r.IntN(9) {
		s.instances = append(s.instances, catalog.Service{
			Node: "n", ID: fmt.Sprint(i), Name: "web", Tags: []string{one(r, "canary", "green", "blue", "", "")},
			Locality: &catalog.Locality{Zone: one(r, "a", "b", "c")},
			Weights:  one(r, catalog.Weights{Passing: 1, Warning: 1}, catalog.Weights{Passing: 100, Warning: 10}, catalog.Weights{Passing: 3}, catalog.Weights{Passing: 2, Warning: 9}),
		})
		s.statuses = append(s.statuses, one(r, Passing, Passing, Passing, Warning, Critical))
	}
	return s
}

func (s *randomService) tables() (catalog.Table, Table) {
	j := &mvcc.Journal{Meter: Unmetered{}, Encode: func(b []byte, _ any) []byte { return b }}
	instances, checks := catalog.NewTable().Txn(j, 1), NewTable().Txn(j, 1)
	instances.SetNode(catalog.Node{Name: "n"})
	for i, in := range s.instances {
		instances.SetService(in)
		checks.SetCheck(Check{Node: "n", ID: in.ID, ServiceID: in.ID, Status: s.statuses[i]})
	}
	checks.ReplaceTrafficPolicy("web", &s.policy, nil)
	return instances.Commit(), checks.Commit()
}

func (s *randomService) entries() []Entry {
	instances, checks := s.tables()
	entries, _ := checks.Service(instances, &ServiceQuery{Service: "web"}, nil)
	return entries
}

// shares returns the shares in the order of the instances.
func (s *randomService) shares(c Caller) []Share {
	entries := s.entries()
	byEntry, out := Distribute(entries, c).ByEntry(), make([]Share, len(entries))
	for i := range entries {
		out[i] = byEntry[&entries[i]]
	}
	return out
}

// tolerance is the error in a share that the rounding of weights may cause. It is a tenth of a
// percentage point.
const tolerance = 0.001

func TestDistributionRules(t *testing.T) {
	rules := map[string]func(*randomService, []Share) error{
		"the shares are whole, and follow the weights": sharesAreWhole,
		"health comes before zones and last resorts":   healthComesFirst,
		"getting worse gains nothing":                  worseGainsNothing,
		"percentages hold":                             percentagesHold,
		"an ignored check changes nothing":             ignoredChecksChangeNothing,
		"ordinary weights give the same shares":        weightsGiveTheShares,
	}
	for seed := range uint64(500) {
		s := newRandomService(rand.New(rand.NewPCG(seed, 0)))
		shares := s.shares(s.caller)
		for name, rule := range rules {
			if err := rule(s, shares); err != nil {
				t.Fatalf("seed %d: %s: %v\n%+v", seed, name, err, s)
			}
		}
	}
}

func sharesAreWhole(s *randomService, shares []Share) error {
	first, weights, sum := Distribute(s.entries(), s.caller).First(), 0, 0.0
	for _, x := range first {
		weights, sum = weights+x.Weight, sum+x.Fraction
	}
	if slices.ContainsFunc(shares, Share.Available) && math.Abs(sum-1) > 1e-9 {
		return fmt.Errorf("the first tier gets %v", sum)
	}
	for _, x := range first {
		if weights > 0 && math.Abs(float64(x.Weight)/float64(weights)-x.Fraction) > tolerance {
			return fmt.Errorf("weight %d of %d has the share %v", x.Weight, weights, x.Fraction)
		}
	}
	return nil
}

func healthComesFirst(s *randomService, shares []Share) error {
	plain, gained := s.caller, 0.0
	plain.Zone = ""
	for i, without := range s.shares(plain) {
		if s.statuses[i] == Critical {
			gained += shares[i].Fraction - without.Fraction
		}
	}
	if gained > 1e-9 {
		return fmt.Errorf("zone preference gives critical instances %v more", gained)
	}
	tiers := Distribute(s.entries(), s.caller).Tiers
	for i, tier := range tiers {
		if i < len(tiers)-1 && slices.ContainsFunc(tier, func(x Share) bool { return x.Weight == 0 }) {
			return fmt.Errorf("tier %d of %d has a last resort", i+1, len(tiers))
		}
	}
	return nil
}

func worseGainsNothing(s *randomService, shares []Share) error {
	for i, status := range s.statuses {
		worse := *s
		worse.statuses = slices.Clone(s.statuses)
		worse.statuses[i] = map[Status]Status{Passing: Warning, Warning: Critical, Critical: Critical}[status]
		after := worse.shares(s.caller)[i]
		// Making an instance less healthy must not raise its share. The exception is a failure that
		// makes the service fail open, because all checks are then ignored, including the
		// instance's own.
		if after.Fraction > shares[i].Fraction+tolerance && after.Entry.FailOpen == shares[i].Entry.FailOpen {
			return fmt.Errorf("instance %d gets %v while %s, and %v when worse", i, shares[i].Fraction, status, after.Fraction)
		}
		twins := *s
		twins.instances, twins.statuses = append(slices.Clip(s.instances), s.instances[i]), append(slices.Clip(s.statuses), worse.statuses[i])
		twins.instances[len(s.instances)].ID = "twin"
		if got := twins.shares(s.caller); got[i].Reason != Drained && got[i].Fraction < got[len(s.instances)].Fraction-tolerance {
			return fmt.Errorf("instance %d gets %v, and its worse twin %v", i, got[i].Fraction, got[len(s.instances)].Fraction)
		}
	}
	return nil
}

func percentagesHold(s *randomService, shares []Share) error {
	got, others := map[float64]float64{}, false
	for i, x := range shares {
		at := s.policy.Match(&s.instances[i])
		if x.Weight > 0 && at >= 0 && s.policy.Weights[at].Percent > 0 {
			got[s.policy.Weights[at].Percent] += x.Fraction
		} else if x.Weight > 0 {
			others = true
		}
	}
	whole := 0.0
	for percent := range got {
		whole += percent
	}
	if others {
		whole = 100
	}
	for percent, share := range got {
		if math.Abs(share-percent/whole) > 1e-9 {
			return fmt.Errorf("the rule of %v%% gets %v", percent, share)
		}
	}
	return nil
}

func ignoredChecksChangeNothing(s *randomService, _ []Share) error {
	selected := func(s *randomService, c Caller) []Share {
		instances, checks := s.tables()
		entries, _ := checks.Select(instances, &ServiceQuery{Service: "web"}, c, nil)
		return slices.Concat(Distribute(entries, c).Tiers...)
	}
	healthy, ignoring := *s, s.caller
	healthy.statuses = append([]Status{Passing}, s.statuses[1:]...)
	ignoring.Ignored = []string{"0"}
	return sameFractions(selected(s, ignoring), selected(&healthy, s.caller))
}

func weightsGiveTheShares(s *randomService, _ []Share) error {
	caller := Caller{OnlyPassing: s.caller.OnlyPassing}
	entries := slices.Clone(Reweigh(s.entries(), caller))
	got := make([]Share, len(entries))
	for i := range entries {
		entries[i].Group, entries[i].GroupShare = 0, 0 // as for a client that knows only weights
	}
	byEntry := Distribute(entries, caller).ByEntry()
	for i := range entries {
		got[i] = byEntry[&entries[i]]
	}
	return sameFractions(got, s.shares(caller))
}

func sameFractions(got, want []Share) error {
	if len(got) != len(want) {
		return fmt.Errorf("got %d instances, want %d", len(got), len(want))
	}
	for i := range want {
		if math.Abs(got[i].Fraction-want[i].Fraction) > tolerance {
			return fmt.Errorf("instance %d gets %v, want %v", i, got[i].Fraction, want[i].Fraction)
		}
	}
	return nil
}

func TestPolicyKeepsTheRatioOfWarningAndPassing(t *testing.T) {
	for _, c := range []struct{ passing, warning, want int }{{1, 1, 95}, {10, 1, 10}, {1000, 1, 1}, {5, 0, 0}, {1, 7, 95}} {
		s := randomService{
			instances: []catalog.Service{{Node: "n", ID: "a", Name: "web", Weights: catalog.Weights{Passing: c.passing, Warning: c.warning}}},
			statuses:  []Status{Warning}, policy: TrafficPolicy{Service: "web", Weights: []WeightRule{{Weight: 95}}},
		}
		if got := s.entries()[0].Service.Weights; got != (catalog.Weights{Passing: 95, Warning: c.want}) {
			t.Errorf("%+v: got %+v", c, got)
		}
	}
}

func TestAddressPrefersTheLiveNode(t *testing.T) {
	j := &mvcc.Journal{Meter: Unmetered{}, Encode: func(b []byte, _ any) []byte { return b }}
	nodes, checks := catalog.NewTable().Txn(j, 1), NewTable()
	for _, name := range []string{"a", "b"} {
		nodes.SetNode(catalog.Node{Name: name, Address: "192.0.2.1"})
	}
	last := uint64(0)
	for i, step := range []struct {
		node   string
		status Status
		want   string
	}{{"a", Passing, "a"}, {"a", Critical, "b"}, {"b", Critical, "a"}, {"b", Passing, "b"}} {
		x := checks.Txn(j, uint64(i+2))
		x.SetCheck(Check{Node: step.node, ID: SerfHealth, Status: step.status})
		checks = x.Commit()
		owner, index := checks.Address(nodes.Commit(), &catalog.AddressQuery{Address: "192.0.2.1"}, nil)
		if owner.Node.Name != step.want || index <= last {
			t.Errorf("%+v: got %s at index %d, after %d", step, owner.Node.Name, index, last)
		}
		last = index
	}
}

// Unmetered is a [mvcc.Meter] for which rows use no memory.
type Unmetered struct{}

func (Unmetered) Measure(any) uint32                  { return 0 }
func (Unmetered) Changed(mvcc.Change, uint32, uint32) {}
