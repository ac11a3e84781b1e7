package state

import (
	"strings"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
)

// RateClass is a class of requests. Each class has its own share of a rate limit, regardless of how
// many callers are active in the other classes.
type RateClass string

// The classes that declarations can name. All other requests share the class "".
const (
	LookupClass         RateClass = "lookups"
	registrationClass   RateClass = "registrations" // including health updates
	deregistrationClass RateClass = "deregistrations"
	sessionClass        RateClass = "sessions"
	upkeepClass         RateClass = "upkeep" // the reads that an agent needs before it can write
)

// RateShare holds the parts of a query or command that determine its share of a rate limit.
type RateShare struct {
	Class RateClass
	// Service is set if the request names a service. Node and Instance are set if it names an
	// instance instead.
	Service, Node, Instance string
	// Object distinguishes requests for other data, such as the keys of different applications.
	Object string
}

// QueryShare returns the [RateShare] of a query.
func QueryShare(q any) RateShare {
	if spec := schema.queries.of(q); spec != nil && spec.rate != nil {
		return spec.rate(q)
	}
	return RateShare{}
}

// CommandShare returns the [RateShare] of a command.
func CommandShare(cmd any) RateShare {
	if c := schema.commands.of(cmd); c != nil && c.rate != nil {
		return c.rate(cmd)
	}
	return RateShare{}
}

// RateLimited reports whether a command counts against the write rate limit of a server whose state
// is v.
func RateLimited(v *View, cmd any) bool {
	c := schema.commands.of(cmd)
	return c == nil || !(c.noRateLimit || (c.noRateLimitIf != nil && c.noRateLimitIf(v, cmd)))
}

// inClass returns the field rate of a declaration whose requests all have the same share.
func inClass[T any](class RateClass) func(*T) RateShare {
	return func(*T) RateShare { return RateShare{Class: class} }
}

// keyShare uses the first segment of a KV key, which usually names the application.
func keyShare(key string) RateShare {
	first, _, _ := strings.Cut(key, "/")
	return RateShare{Object: first}
}

func registerShare(c *health.Register) RateShare {
	if c.Service == nil && len(c.Checks) > 0 {
		return RateShare{Class: registrationClass, Service: c.Checks[0].ServiceName, Object: "checks"}
	}
	return registrationShare(c.Service)
}

func registrationShare(s *catalog.Service) RateShare {
	if s == nil {
		return RateShare{Class: registrationClass}
	}
	return RateShare{Class: registrationClass, Service: s.Name}
}

func deregistrationShare(node, instance string) RateShare {
	return RateShare{Class: deregistrationClass, Node: node, Instance: instance}
}
