package api

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
)

// trafficPolicyBody is the request body that sets a traffic policy. It also accepts the read-only
// fields of a response, so that a client can edit a response and send it back.
type trafficPolicyBody struct {
	Service            string
	Weights            []weightRuleBody
	MinHealthyPercent  int
	PreferZone         bool
	MaxOverloadPercent int
	// WeightMeta and WeightTag are optional. If a request omits one of them, the policy keeps that
	// field's stored value.
	WeightMeta, WeightTag    *string
	CreateIndex, ModifyIndex uint64
}

type weightRuleBody struct {
	Tag, Node, ServiceID string
	// Exactly one of Weight and Percent is required. There is no default, because a weight of zero
	// would take all traffic away from the matching instances.
	Weight  *int
	Percent *float64
}

// command validates the request body, and converts it to the command that sets the traffic policy
// of service.
func (b *trafficPolicyBody) command(service string) (*health.SetTrafficPolicy, error) {
	if b.Service != "" && !catalog.SameName(b.Service, service) {
		return nil, fmt.Errorf("the field Service is %.64q, but the path names %.64q", b.Service, service)
	}
	rules, err := weightRules("Weights", b.Weights)
	if err != nil {
		return nil, err
	}
	cmd := &health.SetTrafficPolicy{Policy: health.TrafficPolicy{
		Service: service, Weights: rules, MinHealthyPercent: b.MinHealthyPercent, PreferZone: b.PreferZone, MaxOverloadPercent: b.MaxOverloadPercent,
	}}
	if b.WeightMeta != nil {
		cmd.Policy.WeightMeta, cmd.ClearWeightMeta = *b.WeightMeta, *b.WeightMeta == ""
	}
	if b.WeightTag != nil {
		cmd.Policy.WeightTag, cmd.ClearWeightTag = *b.WeightTag, *b.WeightTag == ""
	}
	return cmd, cmd.Policy.Validate()
}

func weightRules(field string, bodies []weightRuleBody) ([]health.WeightRule, error) {
	rules := make([]health.WeightRule, len(bodies))
	for i, r := range bodies {
		rules[i] = health.WeightRule{Tag: r.Tag, Node: r.Node, ServiceID: r.ServiceID}
		switch {
		case r.Weight != nil && r.Percent != nil:
			return nil, fmt.Errorf("%s[%d] must have either Weight or Percent, got both", field, i)
		case r.Weight != nil:
			rules[i].Weight = *r.Weight
		case r.Percent != nil:
			rules[i].Percent = *r.Percent
		default:
			return nil, fmt.Errorf("%s[%d].Weight is required, unless Percent is set", field, i)
		}
	}
	return rules, nil
}

func listTrafficPolicies(c *call) (any, error) {
	policies, _, err := readAndSetMeta[[]*health.TrafficPolicy](c, &health.TrafficPolicies{}, true)
	if err != nil {
		return nil, err
	}
	return lazily(policies, func(p *health.TrafficPolicy) *health.TrafficPolicy { return p }, nil), nil
}

func readTrafficPolicy(c *call) (any, error) {
	if c.rest == "" {
		return nil, badRequest(textMissingService)
	}
	return serveQuery(c, &health.TrafficPolicyQuery{Service: c.rest}, func(p *health.TrafficPolicy) any { return p })
}

func putTrafficPolicy(c *call) (any, error) {
	var body trafficPolicyBody
	if err := c.decodeObject(&body); err != nil {
		return nil, err
	}
	cmd, err := body.command(c.rest)
	if err != nil {
		return nil, badRequest("Invalid traffic policy: %v", err)
	}
	cmd.CAS, err = c.optionalCAS()
	if err != nil {
		return nil, err
	}
	result, err := c.apply(c.datacenter(), cmd)
	return result.OK, invalidAs400(err)
}

func deleteTrafficPolicy(c *call) (any, error) {
	if c.rest == "" {
		return nil, badRequest(textMissingService)
	}
	cas, err := c.optionalCAS()
	if err != nil {
		return nil, err
	}
	all, err := c.boolean("all")
	if err != nil {
		return nil, badRequest("Invalid value %.64q for ?all: it must be true or false", c.value("all"))
	}
	result, err := c.apply(c.datacenter(), &health.DeleteTrafficPolicy{Service: c.rest, CAS: cas, All: all})
	return result.OK, err
}

// optionalCAS parses the cas parameter. It returns nil if the parameter is absent.
func (c *call) optionalCAS() (*uint64, error) {
	if !c.has("cas") {
		return nil, nil
	}
	index, err := strconv.ParseUint(c.value("cas"), 10, 64)
	if err != nil {
		return nil, badRequest("Invalid cas %.64q: it must be a ModifyIndex, or 0", c.value("cas"))
	}
	return &index, nil
}

// reportFailOpen sets the X-Muster-Fail-Open header if the service is failing open, which means
// that its failing instances get traffic because too few instances are healthy.
func (c *call) reportFailOpen(entries []health.Entry) {
	if failsOpen(entries) {
		c.w.Header()["X-Muster-Fail-Open"] = valueTrue
	}
}

func failsOpen(entries []health.Entry) bool {
	return slices.ContainsFunc(entries, func(e health.Entry) bool { return e.FailOpen })
}
