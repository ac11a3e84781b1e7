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
	// Weights are tried in order, and the first match applies. [Client.PreviewTraffic] finds the place for a new rule.
	Weights []WeightRule
	// MinHealthyPercent is the share of healthy instances below which checks are ignored.
	MinHealthyPercent int
	// The indexes are zero if no policy is stored.
	CreateIndex, ModifyIndex uint64
	// PreferZone keeps calls in the caller's zone, up to MaxOverloadPercent, for which zero means 50.
	PreferZone         bool `json:",omitempty"`
	MaxOverloadPercent int  `json:",omitempty"`
	// WeightMeta is a metadata key and WeightTag a tag prefix under which the weights are published. In a write,
	// nil keeps the stored value, and an empty string removes it.
	WeightMeta, WeightTag *string `json:",omitempty"`
}

// WeightRule applies to the instances that match all of its non-empty selectors. It sets the Weight of each, or
// the Percent of the traffic that they get together. With neither, it drains them.
type WeightRule struct {
	Tag, Node, ServiceID string `json:",omitempty"`
	Weight               int
	Percent              float64 `json:",omitempty"`
}

// MarshalJSON omits the weight of a percentage rule, as the API requires.
func (r WeightRule) MarshalJSON() ([]byte, error) {
	type plain WeightRule // without this method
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

// SetTrafficPolicy stores a policy with check-and-set. It returns [ErrConflict] unless p.ModifyIndex is current.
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
	if old.WeightMeta != nil || old.WeightTag != nil { // an older agent would have hidden them
		query.Set("all", "")
	}
	_, err := c.write(ctx, request{method: http.MethodDelete, path: trafficPath(p.Service), query: query}, ErrConflict)
	return err
}

// TrafficEdit describes a change to a policy.
type TrafficEdit struct {
	// Policy, unless it is nil, replaces the stored policy.
	Policy *TrafficPolicy `json:",omitempty"`
	// Set then adds rules, or replaces those with the same selectors. Drains come first, then rules by ID, by node
	// and by tag, and last the rule without selectors.
	Set []WeightRule `json:",omitempty"`
}

// TrafficPreview is the effect of a [TrafficEdit].
type TrafficPreview struct {
	// Policy is the result. Pass it to [Client.SetTrafficPolicy] to make the change.
	Policy *TrafficPolicy
	// Before and After list the same instances in the same order.
	Before, After Shares
	// Notes and Warnings name the percentages and drains that stop applying. Notes are for the routine cases: the
	// removal of a drain, a rollback, and the end of a rollout. Warnings also name the instances whose own
	// metadata or tags WeightMeta or WeightTag would replace.
	Notes, Warnings []string
}

// PreviewTraffic returns the effect of an edit without making it. Agents before 0.6 respond with status 404.
func (c *Client) PreviewTraffic(ctx context.Context, service string, edit TrafficEdit) (*TrafficPreview, error) {
	body, err := json.Marshal(edit)
	if err != nil {
		return nil, err
	}
	return fetch[TrafficPreview](ctx, c, request{method: http.MethodPost, path: "/v1/traffic-preview/" + url.PathEscape(service), body: body})
}

// Shares says where the calls of an agent's DNS and xDS clients go.
type Shares struct {
	Service string
	// Zone and OnlyPassing are the agent's settings.
	Zone        string
	OnlyPassing bool
	// FailOpen is set while the service ignores its checks.
	FailOpen bool `json:",omitempty"`
	// Filtered is set if ACLs hide instances.
	Filtered  bool `json:",omitempty"`
	Instances []InstanceShare
	// Notes name the settings that affect the shares, and Warnings the clients that cannot follow them.
	Notes, Warnings []string
}

// InstanceShare is one instance's part of the traffic.
type InstanceShare struct {
	Node, ServiceID string
	// Weight is relative to the instances with the same reason. Share is from 0 to 1.
	Weight int
	Share  float64
	// Reason is "serving", "other-zone", "no-remainder", "last-resort", "unhealthy" or "drained".
	Reason string
	// Tier is 1 for the instances that get traffic, and 0 for excluded ones. A higher tier is for callers that cannot
	// reach the lower ones. Agents before 0.10 omit it and the address.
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
