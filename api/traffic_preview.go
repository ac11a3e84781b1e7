package api

import (
	"cmp"
	"fmt"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
)

// trafficEdit is the request body for previewing an edit of a traffic policy.
type trafficEdit struct {
	// Policy, if present, replaces the stored policy. The rules in Set are then added to the
	// policy, each at the position that [health.TrafficPolicy.SetRule] chooses.
	Policy *trafficPolicyBody
	Set    []weightRuleBody
}

// trafficPreview is the response to a preview. It describes the effect of an edit to a traffic
// policy.
type trafficPreview struct {
	Policy previewedPolicy
	// Before and After list the same instances in the same order.
	Before, After *serviceShares
	editEffects
}

// previewedPolicy is the edited policy, in the form of the request body that would store it. It has
// the indexes of the currently stored policy.
type previewedPolicy struct {
	*health.TrafficPolicy
	WeightMeta, WeightTag *string `json:",omitempty"`
}

func newPreviewedPolicy(old, next *health.TrafficPolicy) previewedPolicy {
	p := previewedPolicy{TrafficPolicy: next}
	if old.WeightMeta != "" || next.WeightMeta != "" {
		p.WeightMeta = &next.WeightMeta
	}
	if old.WeightTag != "" || next.WeightTag != "" {
		p.WeightTag = &next.WeightTag
	}
	return p
}

// previewTraffic returns the effect that an edit of a traffic policy would have, without storing
// the edit.
func previewTraffic(c *call) (any, error) {
	if c.rest == "" {
		return nil, badRequest(textMissingService)
	}
	o, err := c.nonBlockingOptions()
	if err != nil {
		return nil, err
	}
	old, _, err := read[*health.TrafficPolicy](c, o, &health.TrafficPolicyQuery{Service: c.rest}) // this read also authorizes the request
	if err != nil {
		return nil, err
	}
	var edit trafficEdit
	if err := c.decodeObject(&edit); err != nil {
		return nil, err
	}
	old = cmp.Or(old, &health.TrafficPolicy{Service: c.rest, Weights: []health.WeightRule{}})
	next, err := edit.applyTo(*old)
	if err != nil {
		return nil, badRequest("Invalid traffic policy: %v", err)
	}
	entries, meta, err := c.registeredEntries(o)
	if err != nil {
		return nil, err
	}
	c.setMeta(meta, true)
	before, after := c.sharesOf(old.Preview(entries), "", meta), c.sharesOf(next.Preview(entries), "", meta)
	effects := compareRules(entries, newOutcome(old, entries, before), newOutcome(next, entries, after))
	effects.Warnings = append(effects.Warnings, labelWarnings(entries, old, next)...)
	if meta.Filtered {
		effects.Warnings = append(effects.Warnings, "The token cannot read all instances, so this edit may have further effects.")
	}
	return &trafficPreview{newPreviewedPolicy(old, next), before, after, effects}, nil
}

func (e *trafficEdit) applyTo(old health.TrafficPolicy) (*health.TrafficPolicy, error) {
	next := &old
	if e.Policy != nil {
		cmd, err := e.Policy.command(old.Service)
		if err != nil {
			return nil, err
		}
		next = cmd.Next(&old)
		next.CreateIndex, next.ModifyIndex = old.CreateIndex, old.ModifyIndex
	}
	rules, err := weightRules("Set", e.Set)
	if err != nil {
		return nil, err
	}
	// Validate the rules before adding them. The validation also limits their number, and thereby
	// the cost of the loop below.
	if err := (&health.TrafficPolicy{Service: old.Service, Weights: rules}).Validate(); err != nil {
		return nil, fmt.Errorf("in Set: %w", err)
	}
	for _, rule := range rules {
		next.SetRule(rule)
	}
	return next, next.Validate()
}

// registeredEntries returns the entries of the requested service as they were registered, without
// the effects of the service's traffic policy.
func (c *call) registeredEntries(o mvcc.ReadOptions) ([]health.Entry, mvcc.Meta, error) {
	entries, meta, err := read[[]health.Entry](c, o, &health.ServiceQuery{Service: c.rest})
	if err != nil {
		return nil, meta, err
	}
	instances, _, err := read[[]*catalog.Instance](c, o, &catalog.Instances{Service: c.rest})
	return health.Registered(entries, instances), meta, err
}
