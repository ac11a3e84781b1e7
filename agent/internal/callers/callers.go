// Package callers determines who has sent a query or command, so that a rate limit can be shared
// fairly among callers. See agent/fair/DESIGN.md.
//
// The package uses only data that agents of earlier releases already send.
package callers

import (
	"context"
	"reflect"
	"strings"

	"github.com/muster-sd/muster/agent/fair"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/prepared"
	"github.com/muster-sd/muster/health/shared"
	"github.com/muster-sd/muster/kv"
	"github.com/muster-sd/muster/kv/etcd"
	"github.com/muster-sd/muster/kv/mvcc"
	"github.com/muster-sd/muster/kv/session"
	"github.com/muster-sd/muster/kv/znode"
)

// Classes of requests. Each class has its own share of a rate limit, regardless of how many callers
// are active in the other classes.
const (
	lookups         = "lookups"
	staleLookups    = "stale lookups" // used by DNS and xDS
	registrations   = "registrations" // including health updates
	deregistrations = "deregistrations"
	sessions        = "sessions"
	upkeep          = "upkeep" // the reads that an agent needs before it can write
	other           = "other"
)

// Request holds the properties of a query or command that determine its share of a rate limit.
type Request struct {
	// Token is the secret that came with the request. It may be invalid.
	Token string

	class, source, operation, object string
	// service is set if the request names a service. node and instance are set if it names an
	// instance instead.
	service, node, instance string
}

// Query returns the Request for a query. q is nil for an RPC that is not a query of the state. On a
// server, the source of a forwarded query is only the forwarding agent, not that agent's client.
func Query(ctx context.Context, o mvcc.ReadOptions, q any) Request {
	r := Request{Token: o.Token, class: lookups, source: fair.Source(ctx), operation: typeName(q)}
	if o.Mode == mvcc.Stale {
		r.class = staleLookups
	}
	switch q := q.(type) {
	case *health.ServiceQuery:
		r.service = q.Service
	case *catalog.Instances:
		r.service = q.Service
	case *prepared.Execute, *prepared.ExecuteRemote, *catalog.NodeQuery, *catalog.AddressQuery, *catalog.Services:
	case *acl.GrantsQuery, *catalog.NodeServices, *health.NodeChecks:
		r.class = upkeep
	case *session.Query:
		r.class = sessions
	case *kv.Get:
		r.class, r.object = other, directory(q.Key)
		if q.Key == "" { // agents read the empty key to probe for a leader
			r.class = upkeep
		}
	default:
		r.class = other
	}
	return r
}

// Command returns the Request for a command. The client is taken from origin, which names the
// original client even if another agent has forwarded the command.
func Command(token string, origin mvcc.Origin, cmd any) Request {
	host := origin.Address[:max(strings.LastIndexByte(origin.Address, ':'), 0)]
	r := Request{Token: token, class: other, source: origin.Node + " " + host, operation: typeName(cmd)}
	switch c := cmd.(type) {
	case *health.Register:
		r.class = registrations
		if c.Service != nil {
			r.service = c.Service.Name
		} else if len(c.Checks) > 0 {
			r.service, r.object = c.Checks[0].ServiceName, "checks"
		}
	case *shared.Register:
		r.class = registrations
		if c.Service != nil {
			r.service = c.Service.Name
		}
	case *shared.Maintain:
		r.class, r.node, r.instance = deregistrations, c.Row.Node, c.Row.ServiceID
	case *catalog.Deregister:
		r.class, r.node, r.instance = deregistrations, c.Node, c.ServiceID
	case *shared.Deregister:
		r.class, r.node, r.instance = deregistrations, c.Node, c.ID
	case *session.Create, *session.Destroy, *znode.Connect, *znode.Close, *etcd.Grant, *etcd.Revoke:
		r.class = sessions
	case *kv.Set:
		r.object = directory(c.Key)
	case *kv.Write:
		r.object = directory(c.Op.Key)
	}
	return r
}

// In resolves the names in r against a catalog. It replaces an instance with the name of its
// service, and drops names that are not in the catalog. Requests for unknown names therefore all
// use the same share of the rate limit.
func (r Request) In(t catalog.Table) Request {
	if r.service != "" && !t.HasInstance(r.service, "") {
		r.service = ""
	}
	if r.instance != "" {
		if s := t.Instance(r.node, r.instance); s != nil {
			r.service = s.Name
		}
		r.instance = ""
	}
	return r
}

// Caller returns the position of the request in the hierarchy of rate limit shares: its class,
// token, source and subject. The subject is the operation, together with its service or the first
// segment of its KV key.
//
// All tokens that are not known to be valid use a single share. A server looks the token up, and
// ignores it if ACLs are disabled. A client agent treats a token as valid once a request with it
// has succeeded.
func (r Request) Caller(validToken bool) fair.Caller {
	subject := r.operation + " " + r.service + " " + r.instance + " " + r.object
	if validToken {
		return fair.Of(r.class, "token "+r.Token, r.source, subject)
	}
	return fair.Of(r.class, "unknown", r.source, subject+" "+r.Token)
}

// directory returns the first segment of a key, which usually names the application.
func directory(key string) string {
	first, _, _ := strings.Cut(key, "/")
	return first
}

func typeName(operation any) string {
	if operation == nil {
		return ""
	}
	return reflect.TypeOf(operation).String()
}
