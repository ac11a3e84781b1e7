package health

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/internal/mvcc"
)

// markTraffic is the name of the [LastModified] row that holds the index of the last change to any traffic
// policy or drain.
const markTraffic = "traffic"

// TrafficPolicy overrides the weights of a service's instances, and limits the effect of failing
// checks. It exists independently of the instances.
type TrafficPolicy struct {
	Service string `codec:"Service"`
	// Weights lists the rules. For each instance, the first matching rule applies.
	Weights []WeightRule `codec:"Weights"`
	// MinHealthyPercent is the percentage of healthy instances below which the service fails open,
	// which means that its failed instances get traffic too. Zero disables that.
	MinHealthyPercent int    `codec:"MinHealthyPercent"`
	CreateIndex       uint64 `codec:"CreateIndex"`
	ModifyIndex       uint64 `codec:"ModifyIndex"`
	// PreferZone keeps traffic in the caller's zone, as long as no instance exceeds its weighted
	// share by more than MaxOverloadPercent. Zero stands for [DefaultOverloadPercent].
	PreferZone         bool `codec:"PreferZone,omitempty" json:",omitempty"`
	MaxOverloadPercent int  `codec:"MaxOverloadPercent,omitempty" json:",omitempty"`
	// WeightMeta is a metadata key, and WeightTag a tag prefix, under which each instance's weight
	// is published; see [WeightLabels]. Either may be empty.
	WeightMeta string `codec:"WeightMeta,omitempty" json:",omitempty"`
	WeightTag  string `codec:"WeightTag,omitempty" json:",omitempty"`
}

// WeightRule overrides the weights of the instances that match all of its non-empty selectors: Tag,
// Node and ServiceID. It sets either Weight, the weight of each instance, or Percent, the
// percentage of the traffic that they get together. If both are zero, the rule drains the
// instances.
type WeightRule struct {
	Tag       string `codec:"Tag" json:",omitempty"`
	Node      string `codec:"Node" json:",omitempty"`
	ServiceID string `codec:"ServiceID" json:",omitempty"`
	Weight    int    `codec:"Weight"`
	// Percent is rounded to a multiple of [MinPercent] when it is applied.
	Percent float64 `codec:"Percent,omitempty" json:",omitempty"`
}

// Drains reports whether the rule takes its instances out of service.
func (r WeightRule) Drains() bool { return r.Weight == 0 && r.Percent == 0 }

// share returns the percentage in the unit of [Entry.GroupShare].
func (r WeightRule) share() int { return int(math.Round(r.Percent * wholeShare / 100)) }

// MarshalJSON omits the zero Weight of a percentage rule. A client can then send the result back as
// a request, which must not have both fields.
func (r WeightRule) MarshalJSON() ([]byte, error) {
	type plain WeightRule // has no MarshalJSON method, which avoids recursion
	if r.Percent == 0 {
		return json.Marshal(plain(r))
	}
	return json.Marshal(struct {
		plain
		Weight int `json:",omitempty"`
	}{plain(r), r.Weight})
}

// HasPercentages reports whether some rule sets a percentage.
func (p *TrafficPolicy) HasPercentages() bool {
	return slices.ContainsFunc(p.Weights, func(r WeightRule) bool { return r.Percent != 0 })
}

// Validate validates the policy. The error names the invalid field.
func (p *TrafficPolicy) Validate() error {
	switch {
	case p.Service == "":
		return errors.New("the service name is missing")
	case !utf8.ValidString(p.Service) || strings.ContainsFunc(p.Service, unicode.IsControl):
		return fmt.Errorf("the service name %.64q must be UTF-8 without control characters", p.Service)
	case p.MinHealthyPercent < 0 || p.MinHealthyPercent > 100:
		return fmt.Errorf("MinHealthyPercent must be from 0 to 100, got %d", p.MinHealthyPercent)
	case p.MaxOverloadPercent < 0 || p.MaxOverloadPercent > MaxOverloadLimit:
		return fmt.Errorf("MaxOverloadPercent must be from 1 to %d, or 0 for the default, got %d", MaxOverloadLimit, p.MaxOverloadPercent)
	case len(p.Weights) > maxWeightRules:
		return fmt.Errorf("the limit for Weights is %d entries, got %d", maxWeightRules, len(p.Weights))
	}
	size, claimed := len(p.Service), 0
	for i, r := range p.Weights {
		if r.Weight < 0 || r.Weight > catalog.MaxWeight {
			return fmt.Errorf("Weights[%d].Weight must be from 0 to %d, got %d", i, catalog.MaxWeight, r.Weight)
		}
		if r.Percent != 0 && !(r.Percent >= MinPercent && r.Percent <= 100) {
			return fmt.Errorf("Weights[%d].Percent must be 0, or from %v to 100, got %v", i, MinPercent, r.Percent)
		}
		if r.Percent != 0 && r.Weight != 0 {
			return fmt.Errorf("Weights[%d] must have either Weight or Percent, got both", i)
		}
		size, claimed = size+len(r.Tag)+len(r.Node)+len(r.ServiceID), claimed+r.share()
	}
	if claimed > wholeShare {
		return fmt.Errorf("the percentages in Weights must add up to at most 100, got %v", float64(claimed)*100/wholeShare)
	}
	if size > maxPolicyBytes {
		return fmt.Errorf("the limit for the service name and the selectors in Weights is %d bytes, got %d", maxPolicyBytes, size)
	}
	return p.checkLabels()
}

// Empty reports whether the policy has no settings.
func (p *TrafficPolicy) Empty() bool { return p.sameSettings(&TrafficPolicy{}) }

func (p *TrafficPolicy) sameSettings(o *TrafficPolicy) bool {
	return p.MinHealthyPercent == o.MinHealthyPercent && slices.Equal(p.Weights, o.Weights) &&
		p.PreferZone == o.PreferZone && p.MaxOverloadPercent == o.MaxOverloadPercent && p.WeightMeta == o.WeightMeta && p.WeightTag == o.WeightTag
}

// SetTrafficPolicy is the command that creates or replaces a policy.
type SetTrafficPolicy struct {
	Policy TrafficPolicy `codec:"Policy"`
	// CAS, if it is not nil, makes the write a check-and-set: the stored policy must have this
	// ModifyIndex. Zero means that the policy must not exist.
	CAS *uint64 `codec:"CAS"`
	// ClearWeightMeta and ClearWeightTag remove the stored WeightMeta and WeightTag. Without these
	// flags, an empty field in Policy keeps the stored value, because log entries of releases
	// before 0.6 always omit those fields.
	ClearWeightMeta bool `codec:"ClearWeightMeta,omitempty"`
	ClearWeightTag  bool `codec:"ClearWeightTag,omitempty"`
}

// DeleteTrafficPolicy is the command that deletes a policy. CAS is as in [SetTrafficPolicy].
type DeleteTrafficPolicy struct {
	Service string  `codec:"Service"`
	CAS     *uint64 `codec:"CAS"`
	// All makes a deletion with CAS also remove WeightMeta and WeightTag, which it otherwise keeps.
	// Releases before 0.6 send a deletion with CAS when they remove the last setting that they
	// know, and must not delete the labels by accident.
	All bool `codec:"All,omitempty"`
}

// TrafficPolicyQuery selects the *[TrafficPolicy] of a service, ignoring letter case.
type TrafficPolicyQuery struct {
	Service string `codec:"Service"`
}

// TrafficPolicies selects all policies, as a []*[TrafficPolicy] ordered by service.
type TrafficPolicies struct{}

// TrafficPolicy returns the result of a [TrafficPolicyQuery].
func (t Table) TrafficPolicy(service string, w *mvcc.Watch) (*TrafficPolicy, uint64) {
	if p, ok := t.policies.Get(fold(service), w); ok {
		return p, p.ModifyIndex
	}
	return nil, t.mark(markTraffic, nil)
}

// TrafficPolicies returns the result of a [TrafficPolicies] query.
func (t Table) TrafficPolicies(w *mvcc.Watch) ([]*TrafficPolicy, uint64) {
	all := make([]*TrafficPolicy, 0, t.policies.Len())
	for _, p := range t.policies.Prefix("", nil) {
		all = append(all, p)
	}
	return all, t.mark(markTraffic, w)
}

// TrafficPolicy returns the policy of a service, or nil.
func (x *Txn) TrafficPolicy(service string) *TrafficPolicy {
	p, _ := x.policies.Get(fold(service))
	return p
}

// ReplaceTrafficPolicy stores a copy of next or, if that is nil, deletes the service's policy. It
// reports whether the cas condition held, and whether the policy changed.
func (x *Txn) ReplaceTrafficPolicy(service string, next *TrafficPolicy, cas *uint64) (ok, changed bool) {
	key, created, modified := fold(service), x.index, uint64(0)
	old, exists := x.policies.Get(key)
	if exists {
		created, modified = old.CreateIndex, old.ModifyIndex
	}
	switch {
	case cas != nil && *cas != modified:
		return false, false
	case next == nil && !exists:
		return true, false
	case next == nil:
		x.policies.Delete(key)
	case exists && old.sameSettings(next):
		return true, false
	default:
		stored := *next
		stored.CreateIndex, stored.ModifyIndex = created, x.index
		x.policies.Set(key, &stored)
	}
	x.touchTraffic()
	return true, true
}

func (x *Txn) touchTraffic() {
	x.marks.Set(markTraffic, &LastModified{Name: markTraffic, Index: x.index})
}
