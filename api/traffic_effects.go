package api

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/muster-sd/muster/health"
)

// editEffects describes the percentage rules and drain rules that stop applying because of an edit
// to a traffic policy. Notes lists the effects that the edit evidently intends. Warnings lists the
// other effects.
type editEffects struct{ Notes, Warnings []string }

// policyOutcome holds the shares that a traffic policy gives to a list of entries, and the rule
// that applies to each entry.
type policyOutcome struct {
	*health.TrafficPolicy
	shares []instanceShare
	// rules holds, for each entry, the position of its matching rule in Weights, or -1 if no rule
	// matches. members maps the position of each rule to the positions of its entries.
	rules   []int
	members map[int][]int
}

func newOutcome(p *health.TrafficPolicy, entries []health.Entry, shares *serviceShares) *policyOutcome {
	o := &policyOutcome{TrafficPolicy: p, shares: shares.Instances, members: map[int][]int{}}
	for i, e := range entries {
		at := p.Match(e.Service)
		o.rules, o.members[at] = append(o.rules, at), append(o.members[at], i)
	}
	return o
}

// percent returns the combined share of the entries at the given positions, in percent.
func (o *policyOutcome) percent(entries []int) (sum float64) {
	for _, i := range entries {
		sum += 100 * o.shares[i].Share
	}
	return sum
}

func (o *policyOutcome) drains(entry int) bool { return o.shares[entry].Reason == health.Drained }

func compareRules(entries []health.Entry, before, after *policyOutcome) editEffects {
	effects := editEffects{Notes: []string{}, Warnings: []string{}}
	for at, rule := range before.Weights {
		if rule.Weight == 0 {
			effects.addEnded(entries, at, before, after)
		}
	}
	for at, rule := range after.Weights {
		was, is := before.percent(after.members[at]), after.percent(after.members[at])
		differs := func(percent float64) bool { return math.Abs(is-percent) > 0.1 }
		if rule.Percent > 0 && is > 0 && differs(rule.Percent) && (differs(was) || !slices.Contains(before.Weights, rule)) {
			effects.Warnings = append(effects.Warnings, fmt.Sprintf(
				"The %s gives its instances %.1f%%, because no other instance is available for the rest.", ruleText(rule), is))
		}
	}
	return effects
}

// addEnded adds a note or a warning if a rule of the old policy no longer applies to some of its
// instances. at is the rule's position in before.Weights. The rule either sets a percentage or
// drains its instances.
func (f *editEffects) addEnded(entries []health.Entry, at int, before, after *policyOutcome) {
	rule := before.Weights[at]
	now := after.Find(rule)
	kept := now >= 0 && after.Weights[now].Weight == 0 && after.Weights[now].Drains() == rule.Drains()
	lost := slices.DeleteFunc(slices.Clone(before.members[at]), func(i int) bool {
		// Keep only the instances to which the rule no longer applies. An instance that the edit
		// drains does not count as such if the rule drained it before, or if the rule's other
		// instances still get traffic.
		return (kept && after.rules[i] == now) || (after.drains(i) && (rule.Drains() || (kept && after.percent(after.members[now]) > 0)))
	})
	if len(lost) == 0 {
		return
	}
	list, cause := &f.Warnings, "it is removed"
	switch {
	case kept:
		cause = "the " + ruleText(after.Weights[after.rules[lost[0]]]) + " comes first"
	case now >= 0:
		cause = "the " + ruleText(after.Weights[now]) + " replaces it"
	}
	finished := now < 0 && (rule.Drains() || (before.percent(lost) > 99.9 && after.percent(lost) > 99.9))
	rolledBack := !kept && now >= 0 && after.Weights[now].Drains()
	if finished || rolledBack {
		list = &f.Notes
	}
	*list = append(*list, fmt.Sprintf("The %s no longer applies to %s, because %s. That share goes from %.1f%% to %.1f%%.",
		ruleText(rule), andMore(entries[lost[0]].Service.ID, len(lost)), cause, before.percent(lost), after.percent(lost)))
}

// ruleText names a rule, as in `5% rule for tag "canary"`.
func ruleText(r health.WeightRule) string {
	var selectors []string
	for _, s := range [][2]string{{"tag", r.Tag}, {"node", r.Node}, {"ID", r.ServiceID}} {
		if s[1] != "" {
			selectors = append(selectors, fmt.Sprintf("%s %.128q", s[0], s[1]))
		}
	}
	target := cmp.Or(strings.Join(selectors, " and "), "all other instances")
	if r.Percent > 0 {
		return fmt.Sprintf("%v%% rule for %s", r.Percent, target)
	}
	return fmt.Sprintf("weight %d for %s", r.Weight, target)
}
