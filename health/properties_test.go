package health

import (
	"flag"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/internal/testenv"
)

// These are the rules by which a service's traffic is divided, in addition to those of
// [TestDistributionRules]. If the percentages of a policy add up to 100, the instances that match a
// percentage rule are active, and all others are standbys. An instance works if it has no critical
// check.
const (
	ruleListedOnce         = "each instance is listed once"
	ruleOrder              = "the order of the instances does not matter"
	ruleWhole              = "the shares add up to 100% if an active instance is available"
	ruleWeights            = "the instances of one rule divide its traffic by their registered weights"
	ruleWorkingInstance    = "if an instance works, some traffic reaches a working instance"
	ruleIdleStandby        = "a standby changes no share while active instances work"
	ruleCritical           = "a critical instance is available only while the service fails open"
	ruleWorseGainsNothing  = "an instance whose health gets worse gains no traffic, unless that starts or ends failing open"
	ruleKeepsFailingOpen   = "without standbys, a further failure never ends failing open"
	ruleStandbyIsFound     = "below the threshold, no caller gets an empty list while a standby works"
	ruleDrained            = "an instance that is drained or in maintenance mode is never available"
	ruleDrainIsAbsence     = "a drain or maintenance mode acts like a deregistration"
	ruleLacksPort          = "an instance without the named port is never available to callers of that port"
	rulePortWakesNoStandby = "asking for a port activates no standby"
)

var services = flag.Uint64("services", 3000, "the number of random services that TestPropertiesOfDistributions tries")

// mixedService adds standbys, drains, maintenance mode and named ports to a [randomService].
type mixedService struct {
	randomService
	// states holds "drained", "maintenance" or "" for each instance.
	states []string
}

func newMixedService(r *rand.Rand) *mixedService {
	s := &mixedService{randomService: *newRandomService(r)}
	n := min(len(s.instances), 1+r.IntN(6))
	s.instances, s.statuses = s.instances[:n], s.statuses[:n]
	if r.IntN(2) == 0 {
		s.policy.Weights = one(r, []WeightRule{{Tag: "green", Percent: 100}}, []WeightRule{{Tag: "canary", Percent: 5}, {Tag: "green", Percent: 95}})
		for i := range n {
			s.instances[i].Tags, s.statuses[i] = one(r, s.instances[i].Tags, []string{"green"}), one(r, s.statuses[i], s.statuses[i], Critical)
		}
	}
	s.policy.MinHealthyPercent, s.caller.Port = one(r, 0, 0, 50, 60), one(r, "", "", "grpc")
	for i := range s.instances {
		in := &s.instances[i]
		if in.Port = 80; r.IntN(3) > 0 {
			in.Ports = catalog.Ports{{Name: "http", Port: 80, Default: true}, {Name: "grpc", Port: 90}}
		}
		if r.IntN(12) == 0 {
			in.Locality = nil
		}
		s.states = append(s.states, one(r, "drained", "maintenance", "", "", "", "", "", "", "", ""))
	}
	return s
}

func (s *mixedService) clone() *mixedService {
	c := *s
	c.instances, c.statuses, c.states = slices.Clone(s.instances), slices.Clone(s.statuses), slices.Clone(s.states)
	return &c
}

func (s *mixedService) entries() []Entry {
	instances, checks := s.tables()
	x := checks.Txn(&mvcc.Journal{Meter: Unmetered{}, Encode: func(b []byte, _ any) []byte { return b }}, 2)
	for i, in := range s.instances {
		switch s.states[i] {
		case "drained":
			x.SetDrain(Drain{Target: DrainTarget{Node: "n", Service: "web", ServiceID: in.ID}})
		case "maintenance":
			x.SetCheck(Check{Node: "n", ID: ServiceMaintenancePrefix + in.ID, ServiceID: in.ID, Status: Critical})
		}
	}
	entries, _ := x.Commit().Service(instances, &ServiceQuery{Service: "web"}, nil)
	return entries
}

func sharesByID(entries []Entry, c Caller) map[string]Share {
	all := map[string]Share{}
	for e, share := range Distribute(entries, c).ByEntry() {
		all[e.Service.ID] = share
	}
	return all
}

func (s *mixedService) shares() map[string]Share { return sharesByID(s.entries(), s.caller) }

func (s *mixedService) String() string {
	out, shares := fmt.Sprintf("rules %v, at least %d%% healthy, zones %v, caller %+v", s.policy.Weights, s.policy.MinHealthyPercent, s.policy.PreferZone, s.caller), s.shares()
	for i, in := range s.instances {
		x := shares[in.ID]
		out += fmt.Sprintf("\n%s %v %v %s %s, %d ports, zone %q: %.3f %s", in.ID, in.Tags, in.Weights, s.statuses[i], s.states[i], len(in.Ports), x.Entry.Zone(), x.Fraction, x.Reason)
	}
	return out
}

// hasStandbys reports whether the percentages add up to 100.
func (s *mixedService) hasStandbys() bool {
	sum := 0.0
	for _, rule := range s.policy.Weights {
		sum += rule.Percent
	}
	return sum == 100
}

func (s *mixedService) isStandby(i int) bool {
	rule := s.policy.Match(&s.instances[i])
	return s.hasStandbys() && (rule < 0 || s.policy.Weights[rule].Percent == 0)
}

// isInService reports whether no drain, maintenance mode or rule with weight 0 excludes an instance.
func (s *mixedService) isInService(i int) bool {
	rule := s.policy.Match(&s.instances[i])
	return s.states[i] == "" && (rule < 0 || !s.policy.Weights[rule].Drains())
}

func (s *mixedService) hasHealthyStandby() bool {
	for i, status := range s.statuses {
		if s.isStandby(i) && status != Critical && s.isInService(i) {
			return true
		}
	}
	return false
}

// isBelowThreshold reports whether too few of all instances, including the standbys, are healthy.
func (s *mixedService) isBelowThreshold() bool {
	counted, healthy := 0, 0
	for i, status := range s.statuses {
		if !s.isInService(i) {
			continue
		}
		if counted++; status != Critical {
			healthy++
		}
	}
	return healthy*100 < counted*s.policy.MinHealthyPercent
}

// hasWorkingActives reports whether each percentage rule has a passing instance that is available.
func (s *mixedService) hasWorkingActives(shares map[string]Share) bool {
	working := map[int]bool{}
	for i, in := range s.instances {
		if s.statuses[i] == Passing && shares[in.ID].Available() {
			working[s.policy.Match(&in)] = true
		}
	}
	for i, rule := range s.policy.Weights {
		if rule.Percent > 0 && !working[i] {
			return false
		}
	}
	return true
}

func isFailingOpen(shares map[string]Share) bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(shares)), func(x Share) bool { return x.Entry.FailOpen })
}

// agree reports whether each instance of a has the same share in b.
func agree(a, b map[string]Share) bool {
	for id, x := range a {
		if math.Abs(x.Fraction-b[id].Fraction) > tolerance {
			return false
		}
	}
	return true
}

// TestPropertiesOfDistributions tries the rules on seeded random services. It reports each broken
// rule with the smallest service that breaks it.
func TestPropertiesOfDistributions(t *testing.T) {
	broken, base := map[string]*mixedService{}, uint64(testenv.Seed(t))
	for seed := range *services {
		r := rand.New(rand.NewPCG(seed, base))
		s := newMixedService(r)
		s.judge(r, func(holds bool, rule string) {
			if old := broken[rule]; !holds && (old == nil || len(s.instances) < len(old.instances)) {
				broken[rule] = s
			}
		})
	}
	for _, rule := range slices.Sorted(maps.Keys(broken)) {
		t.Errorf("%s:\n%v", rule, broken[rule])
	}
}

// judge calls require with the outcome of each rule. Some rules compare the service with a variant
// in which one instance is missing, drained or less healthy.
func (s *mixedService) judge(r *rand.Rand, require func(holds bool, rule string)) {
	entries, shares := s.entries(), s.shares()
	d := Distribute(entries, s.caller)
	require(len(shares) == len(entries) && len(slices.Concat(d.Tiers...))+len(d.Excluded) == len(entries), ruleListedOnce)
	shuffled := slices.Clone(entries)
	r.Shuffle(len(shuffled), func(i, j int) { shuffled[i], shuffled[j] = shuffled[j], shuffled[i] })
	require(agree(shares, sharesByID(shuffled, s.caller)), ruleOrder)

	anyPort := s.caller
	anyPort.Port = ""
	ofAnyPort := sharesByID(entries, anyPort)
	sum, working, hasWorking, hasActive := 0.0, 0.0, false, false
	for i, in := range s.instances {
		x, reason := shares[in.ID], ofAnyPort[in.ID].Reason
		sum += x.Fraction
		hasActive = hasActive || (x.Available() && (reason == Serving || reason == OtherZone))
		if s.statuses[i] != Critical && s.states[i] == "" && ofAnyPort[in.ID].Available() {
			working, hasWorking = working+ofAnyPort[in.ID].Fraction, true
		}
		require(!x.Available() || s.statuses[i] != Critical || x.Entry.FailOpen, ruleCritical)
		require(!x.Available() || s.states[i] == "", ruleDrained)
		require(!x.Available() || s.caller.Port == "" || len(in.Ports) > 0, ruleLacksPort)
		require(x.Fraction == 0 || ofAnyPort[in.ID].Fraction > 0 || reason == OtherZone, rulePortWakesNoStandby)

		without := s.clone()
		without.instances, without.statuses, without.states = slices.Delete(without.instances, i, i+1), slices.Delete(without.statuses, i, i+1), slices.Delete(without.states, i, i+1)
		absent := without.shares()
		for _, state := range []string{"drained", "maintenance"} {
			out := s.clone()
			out.states[i] = state
			require(agree(absent, out.shares()), ruleDrainIsAbsence)
		}
		// There is one exception: healthy standbys count toward the threshold, so they can keep the
		// service from failing open.
		tipsThreshold := s.hasHealthyStandby() && isFailingOpen(absent) != isFailingOpen(shares)
		require(!s.isStandby(i) || !s.hasWorkingActives(ofAnyPort) || tipsThreshold || agree(absent, shares), ruleIdleStandby)
		worse := s.clone()
		worse.statuses[i] = map[Status]Status{Passing: Warning, Warning: Critical, Critical: Critical}[s.statuses[i]]
		after := worse.shares()
		require(after[in.ID].Fraction <= x.Fraction+tolerance || isFailingOpen(after) != isFailingOpen(shares), ruleWorseGainsNothing)
		require(isFailingOpen(after) || !isFailingOpen(shares) || s.hasStandbys(), ruleKeepsFailingOpen)

		// Standbys lose their weights if they take over only for callers that reject a warning.
		if s.caller.OnlyPassing && s.isStandby(i) {
			continue
		}
		for j, other := range s.instances {
			if y := shares[other.ID]; x.Fraction > 0 && y.Fraction > 0 && s.policy.Match(&in) == s.policy.Match(&other) && !s.policy.PreferZone &&
				s.statuses[i] == Passing && s.statuses[j] == Passing && !slices.Contains(in.Tags, "blue") {
				// Scaled weights are integers, so even a tiny share can be off by one unit of weight.
				both := x.Fraction + y.Fraction
				want := both * float64(in.Weights.Passing) / float64(in.Weights.Passing+other.Weights.Passing)
				require(math.Abs(x.Fraction-want) < max(both*10*tolerance, 1.0/largestScaledWeight), ruleWeights)
			}
		}
	}
	require(math.Abs(sum-1) < 1e-9 || (sum == 0 && !hasActive), ruleWhole)
	anyPort.OnlyPassing = true
	isAvailable := func(x Share) bool { return x.Available() }
	passing := slices.Collect(maps.Values(sharesByID(entries, anyPort)))
	require(!s.isBelowThreshold() || !s.hasHealthyStandby() || slices.ContainsFunc(passing, isAvailable), ruleStandbyIsFound)
	require(working > 0 || !hasWorking, ruleWorkingInstance)
}
