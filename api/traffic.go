package api

import (
	"slices"
	"strconv"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
)

// trafficPolicyBody also accepts the read-only fields, so that a response can be edited and sent back.
type trafficPolicyBody struct {
	Service string
	Weights []struct {
		Tag, Node, ServiceID string
		// One of these is required, because a default of zero would drain the instances.
		Weight  *int
		Percent *float64
	}
	MinHealthyPercent        int
	PreferZone               bool
	MaxOverloadPercent       int
	CreateIndex, ModifyIndex uint64
}

func listTrafficPolicies(c *call) (any, error) {
	o, err := c.readOptions()
	if err != nil {
		return nil, err
	}
	policies, meta, err := read[[]*health.TrafficPolicy](c, o, &health.TrafficPolicies{})
	if err != nil {
		return nil, err
	}
	c.setMeta(meta, true)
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
	if body.Service != "" && !catalog.SameName(body.Service, c.rest) {
		return nil, badRequest("Invalid traffic policy: Service is %.64q, but the path names %.64q", body.Service, c.rest)
	}
	policy := health.TrafficPolicy{
		Service: c.rest, Weights: make([]health.WeightRule, len(body.Weights)),
		MinHealthyPercent: body.MinHealthyPercent, PreferZone: body.PreferZone, MaxOverloadPercent: body.MaxOverloadPercent,
	}
	for i, r := range body.Weights {
		rule := health.WeightRule{Tag: r.Tag, Node: r.Node, ServiceID: r.ServiceID}
		switch {
		case r.Weight != nil && r.Percent != nil:
			return nil, badRequest("Invalid traffic policy: Weights[%d] must have either Weight or Percent, got both", i)
		case r.Weight != nil:
			rule.Weight = *r.Weight
		case r.Percent != nil:
			rule.Percent = *r.Percent
		default:
			return nil, badRequest("Invalid traffic policy: Weights[%d].Weight is required, unless Percent is set", i)
		}
		policy.Weights[i] = rule
	}
	if err := policy.Check(); err != nil {
		return nil, badRequest("Invalid traffic policy: %v", err)
	}
	cas, err := c.optionalCAS()
	if err != nil {
		return nil, err
	}
	result, err := c.apply(c.datacenter(), &health.SetTrafficPolicy{Policy: policy, CAS: cas})
	return result.OK, err
}

func deleteTrafficPolicy(c *call) (any, error) {
	if c.rest == "" {
		return nil, badRequest(textMissingService)
	}
	cas, err := c.optionalCAS()
	if err != nil {
		return nil, err
	}
	result, err := c.apply(c.datacenter(), &health.DeleteTrafficPolicy{Service: c.rest, CAS: cas})
	return result.OK, err
}

// optionalCAS returns the cas parameter, or nil.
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

// reportFailOpen sets a header if the service of the entries is failing open.
func (c *call) reportFailOpen(entries []health.Entry) {
	if slices.ContainsFunc(entries, func(e health.Entry) bool { return e.FailOpen }) {
		c.w.Header()["X-Muster-Fail-Open"] = valueTrue
	}
}
