package health

import (
	"math"
	"slices"
	"strconv"
)

// proportionTolerance is the relative difference up to which two shares count as equal.
const proportionTolerance = 0.01

// ReplacedLabel is a value in an instance's registration that a published weight hides.
type ReplacedLabel struct {
	Node, ServiceID string
	// Own is the metadata value, or the first tag with the prefix. New replaces it while all instances are healthy.
	Own, New string
	// IsWeight reports whether the instance has exactly one such value, and that is a number.
	IsWeight bool
}

// ReplacedMeta returns the metadata values of [Registered] entries that are lost if p replaces old. It returns
// nil if old already publishes the key, or if the weights have the same proportions as those values.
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

// replaced compares each entry's own values, which begin with prefix, with the weight that p publishes.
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
	// Clients have different defaults for a missing value, so the proportions are known only if none is missing.
	// If the values match the registered weights, only the rules change them, which is their purpose.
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
		weights[i], _ = strconv.ParseFloat(e.Service.Meta[p.WeightMeta], 64) // the policy wrote an integer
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
