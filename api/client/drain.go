package client

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"time"
)

// DrainTarget selects all instances of a node or, with Service and ServiceID, one instance. In a request for one
// instance, Node may be empty if only one node has that ID.
type DrainTarget struct {
	Node               string
	Service, ServiceID string `json:",omitempty"`
}

// Drain keeps instances out of service discovery until it is ended, even if they are deregistered meanwhile.
type Drain struct {
	DrainTarget
	Reason string
	Time   time.Time
	Origin Origin
}

// DrainStatus is a drain with the state of its target.
type DrainStatus struct {
	Drain
	// Registered reports whether the node or instance is in the catalog.
	Registered bool
}

// DrainRequest describes a new drain.
type DrainRequest struct {
	DrainTarget
	Reason string
	// Force accepts a node that is not in the catalog, and the loss of a service's last available instance.
	// Without it, both are refused with status 409.
	Force bool
}

// DrainEffect is the result of starting or ending a drain.
type DrainEffect struct {
	// DrainTarget includes the node, unless there is neither a drain to end nor one such instance.
	DrainTarget
	// Changed is false if the drain already was as requested.
	Changed bool
	// Services are those with an instance that the target selects.
	Services []DrainedService
	// LostTags names the tags whose last available instance the change took. It omits services that have none left.
	LostTags []LostTags `json:",omitempty"`
}

// LostTags holds the tags of a service for which a lookup no longer finds an available instance.
type LostTags struct {
	Service string
	Tags    []string
}

// DrainedService counts the instances of a service after a change to a drain.
type DrainedService struct {
	Name string
	// Selected instances match the target. Drained counts those of them that any drain or rule still excludes.
	Selected, Drained int
	// Available instances are not drained and have no critical check.
	Available int
	// Last is set if the change took the last available instance, or the last one without a warning.
	Last bool
	// OnlyCanaries is set if it left only instances of percentage rules, which then get more than their percentages.
	OnlyCanaries bool
	// Redacted is set if the token may not read the service. Only Last is then kept, and Name is a pseudonym, which
	// [Client.Consumers] accepts in a wait for the node.
	Redacted bool `json:",omitempty"`
}

// Drain takes a node or an instance out of service discovery. It requires node:write or service:write, respectively.
// To learn when clients have followed, call [Client.Consumers] for each service of the result. Agents before 0.7
// respond with status 404.
func (c *Client) Drain(ctx context.Context, r DrainRequest) (*DrainEffect, error) {
	return c.sendDrain(ctx, http.MethodPut, "/v1/drains", r)
}

// PreviewDrain returns what [Client.Drain] would, without changing anything.
func (c *Client) PreviewDrain(ctx context.Context, r DrainRequest) (*DrainEffect, error) {
	return c.sendDrain(ctx, http.MethodPost, "/v1/drain-preview", r)
}

func (c *Client) sendDrain(ctx context.Context, method, path string, r DrainRequest) (*DrainEffect, error) {
	body, err := json.Marshal(r)
	if err != nil {
		return nil, err
	}
	return fetch[DrainEffect](ctx, c, request{method: method, path: path, body: body})
}

// Undrain ends the drain with exactly this target, if there is one.
func (c *Client) Undrain(ctx context.Context, t DrainTarget) (*DrainEffect, error) {
	return fetch[DrainEffect](ctx, c, request{method: http.MethodDelete, path: "/v1/drains", query: t.query()})
}

func (t DrainTarget) query() url.Values {
	query := url.Values{}
	for name, value := range map[string]string{"node": t.Node, "service": t.Service, "id": t.ServiceID} {
		if value != "" {
			query.Set(name, value)
		}
	}
	return query
}

// DrainChecks is the result of [Client.DrainChecks].
type DrainChecks struct {
	// Agent is "responded", "silent", "unsupported" if the node's agent cannot be asked, or "none" if there is none.
	Agent string
	// Checks maps check IDs to "passed", "failed", "pending" or "unverifiable".
	Checks map[string]string
	// Warnings lists the passed checks whose latest result is a warning. Agents before 0.9 omit it.
	Warnings []string `json:",omitempty"`
}

// DrainChecks returns what the runs of a target's checks within maxAge show, and starts the network checks that have not
// passed in that time. The target must have a node. It requires the permission of [Client.Drain], and node:read.
// Agents before 0.8 respond with status 404.
func (c *Client) DrainChecks(ctx context.Context, t DrainTarget, maxAge time.Duration) (*DrainChecks, error) {
	query := t.query()
	query.Set("max-age", maxAge.String())
	return fetch[DrainChecks](ctx, c, request{method: http.MethodGet, path: "/v1/drain-checks", query: query})
}

// Drains returns the drains that the token may read. Those of nodes come first.
func (c *Client) Drains(ctx context.Context) (drains []DrainStatus, err error) {
	_, err = c.do(ctx, get("/v1/drains"), &drains)
	return drains, err
}
