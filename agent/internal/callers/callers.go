// Package callers attributes queries and commands to the callers that share a rate limit.
// See agent/fair/DESIGN.md.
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

// Classes of requests. Each has its own share, however many callers the others have.
const (
	lookups         = "lookups"
	staleLookups    = "stale lookups" // as for DNS and xDS
	registrations   = "registrations" // including health updates
	deregistrations = "deregistrations"
	sessions        = "sessions"
	upkeep          = "upkeep" // the reads that an agent needs before it can write
	other           = "other"
)

// Request describes a query or command.
type Request struct {
	// Token is the secret that came with the request. It may be invalid.
	Token string

	class, source, operation, object string
	// A request names a service, an instance on a node, or neither.
	service, node, instance string
}

// Query describes a query. q is nil for other RPCs.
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
		if q.Key == "" { // an agent's probe for a leader
			r.class = upkeep
		}
	default:
		r.class = other
	}
	return r
}

// Command describes a command. Its origin names the client even if another agent has forwarded it.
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

// In returns the request as one for a service of a catalog. Names that are not in it have one share together.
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

// Caller returns the path of a request. Tokens that are not known to be valid have one share together.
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
