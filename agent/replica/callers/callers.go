// Package callers determines who has sent a query or command, so that a rate limit can be shared
// fairly among callers. See internal/limit/fair/DESIGN.md.
package callers

import (
	"cmp"
	"context"
	"reflect"
	"strings"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/internal/limit/fair"
	"github.com/muster-sd/muster/internal/mvcc"
)

// staleLookups is the class of the lookups that accept stale data, as those of DNS and xDS do.
const staleLookups state.RateClass = "stale lookups"

// Request holds the properties of a query or command that determine its share of a rate limit.
type Request struct {
	// Token is the secret that came with the request. It may be invalid.
	Token string

	source, operation string
	share             state.RateShare
}

// Query returns the Request for a query. q is nil for an RPC that is not a query of the state. On a
// server, the source of a forwarded query is only the forwarding agent, not that agent's client.
func Query(ctx context.Context, o mvcc.ReadOptions, q any) Request {
	r := Request{Token: o.Token, source: fair.Source(ctx), operation: typeName(q), share: state.QueryShare(q)}
	if r.share.Class == state.LookupClass && o.Mode == mvcc.Stale {
		r.share.Class = staleLookups
	}
	return r
}

// Command returns the Request for a command. The client is taken from origin, which names the
// original client even if another agent has forwarded the command.
func Command(token string, origin mvcc.Origin, cmd any) Request {
	host := origin.Address[:max(strings.LastIndexByte(origin.Address, ':'), 0)]
	return Request{Token: token, source: origin.Node + " " + host, operation: typeName(cmd), share: state.CommandShare(cmd)}
}

// In resolves the names in r against a catalog. It replaces an instance with the name of its
// service, and drops names that are not in the catalog. Requests for unknown names therefore all
// use the same share of the rate limit.
func (r Request) In(t catalog.Table) Request {
	if r.share.Service != "" && !t.HasInstance(r.share.Service, "") {
		r.share.Service = ""
	}
	if r.share.Instance != "" {
		if s := t.Instance(r.share.Node, r.share.Instance); s != nil {
			r.share.Service = s.Name
		}
		r.share.Instance = ""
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
	class := string(cmp.Or(r.share.Class, "other"))
	subject := r.operation + " " + r.share.Service + " " + r.share.Instance + " " + r.share.Object
	if validToken {
		return fair.Of(class, "token "+r.Token, r.source, subject)
	}
	return fair.Of(class, "unknown", r.source, subject+" "+r.Token)
}

func typeName(operation any) string {
	if operation == nil {
		return ""
	}
	return reflect.TypeOf(operation).String()
}
