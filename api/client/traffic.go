package client

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
)

// ErrConflict means that a policy has changed since it was read.
var ErrConflict = errors.New("the traffic policy was modified by another writer")

// TrafficPolicy overrides the weights of a service's instances.
type TrafficPolicy struct {
	Service string
	// Weights lists the rules in order, and the first rule that matches an instance applies.
	// [Client.PreviewTraffic] can choose the position for a new rule.
	Weights []WeightRule
	// MinHealthyPercent is a threshold for failing open. If a smaller percentage of the instances
	// is healthy, discovery ignores their checks.
	MinHealthyPercent int
	// CreateIndex and ModifyIndex are zero if no policy is stored.
	CreateIndex, ModifyIndex uint64
	// PreferZone keeps calls in the caller's zone, as long as no instance exceeds its weighted
	// share of the traffic by more than MaxOverloadPercent. A MaxOverloadPercent of zero means 50.
	PreferZone         bool `json:",omitempty"`
	MaxOverloadPercent int  `json:",omitempty"`
	// WeightMeta and WeightTag publish each instance's weight for load balancers that do not read
	// weights. WeightMeta is a metadata key, and WeightTag is a tag prefix. In a write, nil keeps
	// the stored value, and an empty string removes it.
	WeightMeta, WeightTag *string `json:",omitempty"`
}

// WeightRule applies to the instances that match all of its non-empty selectors Tag, Node and
// ServiceID. It sets either the Weight of each such instance, or the Percent of the traffic that
// those instances get together. If both are zero, the instances get no traffic.
type WeightRule struct {
	Tag, Node, ServiceID string `json:",omitempty"`
	Weight               int
	Percent              float64 `json:",omitempty"`
}

// MarshalJSON omits the weight of a percentage rule, as the API requires.
func (r WeightRule) MarshalJSON() ([]byte, error) {
	type plain WeightRule // a type without this method, to avoid recursion
	if r.Percent == 0 {
		return json.Marshal(plain(r))
	}
	return json.Marshal(struct {
		plain
		Weight int `json:",omitempty"`
	}{plain(r), r.Weight})
}

func trafficPath(service string) string { return "/v1/traffic/" + url.PathEscape(service) }

func cas(index uint64) url.Values { return url.Values{"cas": {strconv.FormatUint(index, 10)}} }

// TrafficPolicy returns the policy of a service, or an empty one if it has none.
func (c *Client) TrafficPolicy(ctx context.Context, service string) (*TrafficPolicy, error) {
	p, err := fetch[TrafficPolicy](ctx, c, get(trafficPath(service)))
	if isMissing(err) {
		return &TrafficPolicy{Service: service, Weights: []WeightRule{}}, nil
	}
	return p, err
}

// TrafficPolicies returns all policies that the token may read.
func (c *Client) TrafficPolicies(ctx context.Context) (policies []*TrafficPolicy, err error) {
	_, err = c.do(ctx, get("/v1/traffic"), &policies)
	return policies, err
}

// SetTrafficPolicy stores a policy with check-and-set. It returns [ErrConflict] unless
// p.ModifyIndex equals the index of the stored policy.
func (c *Client) SetTrafficPolicy(ctx context.Context, p *TrafficPolicy) error {
	body, err := json.Marshal(p)
	if err == nil {
		_, err = c.write(ctx, request{http.MethodPut, trafficPath(p.Service), cas(p.ModifyIndex), body}, ErrConflict)
	}
	return err
}

// DeleteTrafficPolicy deletes the whole policy of a service, if it has one.
func (c *Client) DeleteTrafficPolicy(ctx context.Context, service string) error {
	_, err := c.write(ctx, request{method: http.MethodDelete, path: trafficPath(service)}, ErrConflict)
	return err
}

// UpdateTrafficPolicy reads a policy, lets change modify it, and stores the result with check-and-set. It deletes a
// policy that has no settings left. After a conflict, it calls change again with the current policy.
func (c *Client) UpdateTrafficPolicy(ctx context.Context, service string, change func(*TrafficPolicy) error) error {
	for range maxUpdateAttempts {
		p, err := c.TrafficPolicy(ctx, service)
		if err != nil {
			return err
		}
		old := *p
		if err := change(p); err != nil {
			return err
		}
		p.Service, p.ModifyIndex = service, old.ModifyIndex
		if err := c.replace(ctx, &old, p); !errors.Is(err, ErrConflict) {
			return err
		}
	}
	return fmt.Errorf("after %d attempts: %w", maxUpdateAttempts, ErrConflict)
}

func (c *Client) replace(ctx context.Context, old, p *TrafficPolicy) error {
	remains := func(old, next *string) bool { return (next == nil && old != nil) || (next != nil && *next != "") }
	if len(p.Weights) > 0 || p.MinHealthyPercent != 0 || p.PreferZone || p.MaxOverloadPercent != 0 ||
		remains(old.WeightMeta, p.WeightMeta) || remains(old.WeightTag, p.WeightTag) {
		return c.SetTrafficPolicy(ctx, p)
	}
	query := cas(p.ModifyIndex)
	// Without "all", a deletion keeps WeightMeta and WeightTag.
	if old.WeightMeta != nil || old.WeightTag != nil {
		query.Set("all", "")
	}
	_, err := c.write(ctx, request{method: http.MethodDelete, path: trafficPath(p.Service), query: query}, ErrConflict)
	return err
}

// TrafficEdit describes a change to a policy.
type TrafficEdit struct {
	// Policy, unless it is nil, replaces the stored policy.
	Policy *TrafficPolicy `json:",omitempty"`
	// Set lists rules to add after Policy has been applied. Each replaces an existing rule with the
	// same selectors. New rules are placed in this order: drains, rules by ID, rules by node, rules
	// by tag, and last the rule without selectors.
	Set []WeightRule `json:",omitempty"`
}

// TrafficPreview is the effect of a [TrafficEdit].
type TrafficPreview struct {
	// Policy is the edited policy. Pass it to [Client.SetTrafficPolicy] to make the change.
	Policy *TrafficPolicy
	// Before and After list the same instances in the same order.
	Before, After Shares
	// Notes and Warnings describe the percentage rules and drain rules that stop applying because
	// of the edit. Notes covers the routine cases: the removal of a drain, a rollback, and the end
	// of a rollout. Warnings covers the other cases. It also names the instances whose own metadata
	// or tags would be overwritten because of WeightMeta or WeightTag.
	Notes, Warnings []string
}

// PreviewTraffic returns the effect of an edit without making it.
func (c *Client) PreviewTraffic(ctx context.Context, service string, edit TrafficEdit) (*TrafficPreview, error) {
	body, err := json.Marshal(edit)
	if err != nil {
		return nil, err
	}
	return fetch[TrafficPreview](ctx, c, request{method: http.MethodPost, path: "/v1/traffic-preview/" + url.PathEscape(service), body: body})
}

// Shares says what share of a service's traffic each instance gets from an agent's DNS and xDS
// clients.
type Shares struct {
	Service string
	// PortName is the name of the port that the shares are for, or empty for the default port.
	PortName string `json:",omitempty"`
	// Zone and OnlyPassing are the agent's settings locality.zone and dns_config.only_passing.
	Zone        string
	OnlyPassing bool
	// FailOpen is true while discovery ignores the service's checks because too few instances are
	// healthy.
	FailOpen bool `json:",omitempty"`
	// Filtered is set if ACLs hide instances.
	Filtered  bool `json:",omitempty"`
	Instances []InstanceShare
	// Notes describes the settings that affect the shares. Warnings explains why some clients
	// cannot follow the shares.
	Notes, Warnings []string
}

// InstanceShare is one instance's part of the traffic.
type InstanceShare struct {
	Node, ServiceID string
	// Weight is the instance's weight relative to the other instances with the same Reason. Share
	// is its fraction of the traffic, from 0 to 1.
	Weight int
	Share  float64
	// Reason is "serving", "other-zone", "no-remainder", "last-resort", "unhealthy", "drained" or
	// "unreachable".
	Reason string
	// Tier is 1 for the instances that get traffic, and 0 for excluded instances. Higher tiers are
	// fallbacks for callers that cannot reach the lower tiers.
	Tier    int
	Address string
	Port    int
}

// Shares returns the share of each instance of a service that has all the given tags.
func (c *Client) Shares(ctx context.Context, service string, tags ...string) (*Shares, error) {
	return fetch[Shares](ctx, c, sharesRequest(service, tags))
}

func sharesRequest(service string, tags []string) request {
	return request{method: http.MethodGet, path: "/v1/shares/" + url.PathEscape(service), query: url.Values{"tag": tags}}
}
