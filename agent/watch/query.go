// Package watch runs a script or HTTP handler whenever cluster data changes. It uses
// blocking queries on the HTTP API, like any other client.
package watch

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
)

// Types of watches.
const (
	Key       = "key"
	KeyPrefix = "keyprefix"
	Services  = "services"
	Nodes     = "nodes"
	Service   = "service"
	Checks    = "checks"
	Event     = "event"
)

// Query describes the data that a watch observes. [Parameters] says which fields apply to each
// Type.
type Query struct {
	Type string
	// Datacenter and Token are sent with each query. If they are empty, the agent's defaults apply.
	Datacenter, Token string
	// Stale lets any server answer.
	Stale  bool
	Filter string

	Key     string
	Prefix  string
	Service string
	// Tags restricts a service watch to the instances that have all of these tags.
	Tags        []string
	PassingOnly bool
	// State restricts a checks watch to the checks with this status.
	State string
	// Name restricts an event watch to the events with this name.
	Name string
}

// Parameters returns the names of the parameters that a watch type accepts, each mapped to whether
// it is required. It returns nil for an unknown type.
func Parameters(kind string) map[string]bool {
	switch kind {
	case Key:
		return map[string]bool{"key": true, "stale": false}
	case KeyPrefix:
		return map[string]bool{"prefix": true, "stale": false}
	case Services, Nodes:
		return map[string]bool{"stale": false, "filter": false}
	case Service:
		return map[string]bool{"service": true, "tag": false, "passingonly": false, "stale": false, "filter": false}
	case Checks:
		return map[string]bool{"service": false, "state": false, "stale": false, "filter": false}
	case Event:
		return map[string]bool{"name": false}
	}
	return nil
}

// Types lists the types of watches.
func Types() []string {
	return []string{Key, KeyPrefix, Services, Nodes, Service, Checks, Event}
}

// Check returns an error if the query is invalid. given lists the names of the parameters that the
// user set.
func (q *Query) Check(given []string) error {
	parameters := Parameters(q.Type)
	if parameters == nil {
		return fmt.Errorf("the type of a watch must be one of %s, but is %q", strings.Join(Types(), ", "), q.Type)
	}
	for _, name := range given {
		if _, known := parameters[name]; !known {
			return fmt.Errorf("watch of type %s: %s is not supported", q.Type, name)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(parameters)) {
		if parameters[name] && !slices.Contains(given, name) {
			return fmt.Errorf("watch of type %s: %s must be set", q.Type, name)
		}
	}
	if q.Type == Checks && q.Service != "" && q.State != "" {
		return errors.New("watch of type checks: service and state are mutually exclusive")
	}
	return nil
}

// String describes the query for logs and messages, such as `service "web"`.
func (q *Query) String() string {
	for _, of := range []string{q.Key, q.Prefix, q.Service, q.State, q.Name} {
		if of != "" {
			return fmt.Sprintf("%s %q", q.Type, of)
		}
	}
	return q.Type
}

// request returns the HTTP API path and the parameters for the query.
func (q *Query) request() (path string, parameters url.Values) {
	parameters = url.Values{}
	for name, value := range map[string]string{"dc": q.Datacenter, "filter": q.Filter} {
		if value != "" {
			parameters.Set(name, value)
		}
	}
	switch q.Type {
	case Key:
		return "/v1/kv/" + url.PathEscape(q.Key), parameters
	case KeyPrefix:
		parameters.Set("recurse", "")
		return "/v1/kv/" + url.PathEscape(q.Prefix), parameters
	case Services:
		return "/v1/catalog/services", parameters
	case Nodes:
		return "/v1/catalog/nodes", parameters
	case Service:
		if len(q.Tags) > 0 {
			parameters["tag"] = q.Tags
		}
		if q.PassingOnly {
			parameters.Set("passing", "")
		}
		return "/v1/health/service/" + url.PathEscape(q.Service), parameters
	case Checks:
		if q.Service != "" {
			return "/v1/health/checks/" + url.PathEscape(q.Service), parameters
		}
		return "/v1/health/state/" + url.PathEscape(cmp.Or(q.State, "any")), parameters
	}
	if q.Name != "" {
		parameters.Set("name", q.Name)
	}
	return "/v1/event/list", parameters
}
