package health

import (
	"math"
	"slices"
	"strconv"
)

// proportionTolerance is the relative difference up to which two shares count as equal.
const proportionTolerance = 0.01

// ReplacedLabel describes a metadata value or tag that an instance has registered itself, and that
// a policy's [WeightLabels] would replace.
type ReplacedLabel struct {
	Node, ServiceID string
	// Own is the instance's registered metadata value, or its first tag with the policy's prefix.
	// New is the label that would replace Own while all instances are healthy.
	Own, New string
	// IsWeight reports whether Own looks like a weight: it is the instance's only such label, and
	// holds a number.
	IsWeight bool
}

// ReplacedMeta returns the registered metadata values that p.WeightMeta would replace if p replaced
// the policy old. registered must come from [Registered].
//
// It returns nil if old already uses the same key, or if the existing values are in the same
// proportions as the weights, so that nothing is lost.
func (p *TrafficPolicy) ReplacedMeta(old *TrafficPolicy, registered []Entry) []ReplacedLabel {
	if p.WeightMeta == "" || p.WeightMeta == old.WeightMeta {
		return nil
	}
	own := make([][]string, len(registered))
	for i, e := range registered {
		if value := e.Service.Meta[p.WeightMeta]; value != "" {
			own[i] = []string{value}
		}
	}
	return p.replaced(registered, own, "")
}

// ReplacedTags is like [TrafficPolicy.ReplacedMeta] for the tags with the prefix WeightTag.
func (p *TrafficPolicy) ReplacedTags(old *TrafficPolicy, registered []Entry) []ReplacedLabel {
	if p.WeightTag == "" {
		return nil
	}
	own := make([][]string, len(registered))
	for i, e := range registered {
		for _, tag := range e.Service.Tags {
			if hasTagPrefix(tag, p.WeightTag) && (old.WeightTag == "" || !hasTagPrefix(tag, old.WeightTag)) {
				own[i] = append(own[i], tag)
			}
		}
	}
	return p.replaced(registered, own, p.WeightTag)
}

// replaced returns the instances whose own labels differ from the weights that p publishes. own
// holds the registered labels of each entry, which all begin with prefix.
func (p *TrafficPolicy) replaced(registered []Entry, own [][]string, prefix string) (lost []ReplacedLabel) {
	if !slices.ContainsFunc(own, func(values []string) bool { return values != nil }) {
		return nil
	}
	published := healthyWeights(p.Weights, registered)
	var numbers []float64
	for i, values := range own {
		if values == nil {
			continue
		}
		number, err := strconv.ParseFloat(values[0][len(prefix):], 64)
		isWeight := len(values) == 1 && err == nil && number >= 0 && !math.IsInf(number, 0)
		if isWeight {
			numbers = append(numbers, number)
		}
		if e := registered[i]; !isWeight || number != published[i] {
			lost = append(lost, ReplacedLabel{e.Node.Name, e.Service.ID, values[0], prefix + strconv.Itoa(int(published[i])), isWeight})
		}
	}
	// The instances lose no information if the values that they have registered are proportional to
	// the weights that the policy publishes. The same holds if those values are proportional to the
	// registered weights: any difference then comes from the policy's rules, as the operator
	// intends.
	//
	// Both tests need a value from every instance, because load balancers have different defaults
	// for a missing value.
	if len(numbers) == len(registered) && (proportional(numbers, published) || proportional(numbers, healthyWeights(nil, registered))) {
		return nil
	}
	return lost
}

// healthyWeights returns the weights that a policy with these rules publishes while all instances are healthy.
func healthyWeights(rules []WeightRule, registered []Entry) []float64 {
	healthy := make([]Entry, len(registered))
	for i, e := range registered {
		healthy[i] = Entry{Node: e.Node, Service: e.Service}
	}
	p := &TrafficPolicy{Weights: rules, WeightMeta: "weight"}
	weights := make([]float64, len(registered))
	for i, e := range p.Preview(healthy) {
		weights[i], _ = strconv.ParseFloat(e.Service.Meta[p.WeightMeta], 64) // cannot fail: Preview wrote an integer
	}
	return weights
}

// proportional reports whether two lists of weights give each instance the same share.
func proportional(a, b []float64) bool {
	var sumA, sumB float64
	for i := range a {
		sumA, sumB = sumA+a[i], sumB+b[i]
	}
	if sumA == 0 || sumB == 0 {
		return sumA == sumB
	}
	for i := range a {
		if x, y := a[i]/sumA, b[i]/sumB; math.Abs(x-y) > proportionTolerance*max(x, y) {
			return false
		}
	}
	return true
}
