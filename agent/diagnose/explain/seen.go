package explain

import (
	"cmp"
	"context"
	"fmt"

	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/dnsserver"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/prepared"
	"github.com/muster-sd/muster/internal/mvcc"
)

// intersectedLookup is a DNS lookup restricted to data that both the DNS token and the caller's
// token can read. It caches each query, so that all parts of an explanation use the same results.
type intersectedLookup struct {
	*Explainer
	token   string
	dns     dnsserver.Lookup
	options mvcc.ReadOptions // the DNS server's options for the queried name
	answers map[string]any   // results by query
	// first is the result of the first query, which is for the queried name itself. Later queries
	// resolve CNAME targets.
	first any
	meta  mvcc.Meta
	// served is the metadata of the DNS server's own result for the queried name, which it read
	// with the DNS token.
	served mvcc.Meta
	// unconfirmed is set if the result for the queried name, read with either token, came from the
	// agent's cache or has instances that the servers have lost. Further queries to the servers
	// would then not explain the DNS answer.
	unconfirmed bool
	// callerErr is the error from a read with the caller's token.
	callerErr error
	// outage is the error of the first read to which no server responded. dnsErr is set if the DNS
	// server has no cached result to fall back on either.
	outage, dnsErr error
	// unknown is the name of the datacenter in the queried name, if no such datacenter exists.
	unknown string
}

func (s *intersectedLookup) through(own dnsserver.Lookup) dnsserver.Lookup {
	s.dns = own
	return s
}

// TryRead implements [dnsserver.Lookup]. It leaves every query to Read.
func (*intersectedLookup) TryRead(mvcc.ReadOptions, any) (any, mvcc.Meta, bool) {
	return nil, mvcc.Meta{}, false
}

// Read implements [dnsserver.Lookup].
func (s *intersectedLookup) Read(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error) {
	key := fmt.Sprintf("%q %T%+v", o.Datacenter, q, q)
	if answer, ok := s.answers[key]; ok {
		return answer, s.meta, nil
	}
	if s.first == nil {
		s.options = o
	}
	allowed, meta, err := s.readAsCaller(ctx, o, q)
	if s.dnsErr != nil {
		return nil, meta, s.dnsErr
	}
	if err != nil {
		if mvcc.CodeOf(err) != mvcc.NoPath {
			s.callerErr = err
		} else if s.first == nil {
			s.unknown = o.Datacenter
		}
		return nil, meta, err
	}
	filtered := s.meta.Filtered || meta.Filtered
	s.meta = meta
	s.meta.Filtered = filtered
	own, served, err := s.dns.Read(ctx, o, q)
	if err != nil {
		return nil, meta, err
	}
	// The agent's cache holds instances that the servers have lost. Only the result for the DNS
	// token has them, so filter that result with the caller's permissions.
	if served.HeldInstances > 0 {
		caller, err := s.permissions(ctx, s.token)
		if err != nil {
			s.callerErr = err
			return nil, meta, err
		}
		allowed = readable(own, caller)
	}
	answer := intersect(own, allowed)
	s.answers[key] = answer
	if s.first == nil {
		s.first, s.served, s.unconfirmed = answer, served, served.HeldInstances > 0 || served.Cached || meta.Cached
	}
	return answer, s.meta, nil
}

// restart makes the instances of a service the result for the queried name. A service with a dot in
// its name needs that, because the DNS server's first query was for a tag of another service.
func (s *intersectedLookup) restart(ctx context.Context, service string) {
	s.first = nil
	clear(s.answers)
	_, _, _ = s.Read(ctx, s.options, &health.ServiceQuery{Service: service}) // Read records its errors in s
}

// readAsCaller runs a query with the caller's token. If the local datacenter's servers do not
// respond, it instead takes the DNS server's cached result, and removes what the caller may not
// read.
func (s *intersectedLookup) readAsCaller(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error) {
	o.Token = s.token
	if mvcc.IsRemote(o.Datacenter, s.Datacenter) {
		return s.Store.Read(ctx, o, q)
	}
	if s.outage == nil {
		limited, cancel := context.WithTimeout(ctx, serverTimeout)
		defer cancel()
		result, meta, err := s.Store.Read(limited, o, q)
		if code := mvcc.CodeOf(err); err == nil || code == mvcc.Denied || code == mvcc.Invalid || code == mvcc.NoPath {
			return result, meta, err
		}
		s.outage = err
	}
	if err := cmp.Or(s.callerErr, s.dnsErr); err != nil {
		return nil, mvcc.Meta{}, err
	}
	caller, err := s.permissions(ctx, s.token)
	if err != nil {
		return nil, mvcc.Meta{}, fmt.Errorf("no server can validate your token, but DNS may still answer from the agent's cache (try dig): %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, serverTimeout)
	defer cancel()
	o.Token = "" // s.dns supplies the DNS token itself
	own, meta, err := s.dns.Read(ctx, o, q)
	s.dnsErr, meta.Filtered = err, false
	return readable(own, caller), meta, err
}

// intersect returns the intersection of two results of the same query. own was read with the DNS
// token, and allowed with the caller's token.
func intersect(own, allowed any) any {
	switch own := own.(type) {
	case []health.Entry:
		kept, list := setOf(allowed.([]health.Entry)), []health.Entry{}
		for _, e := range own {
			if kept[nameOf(&e)] {
				list = append(list, e)
			}
		}
		return list
	case *prepared.Found:
		other := allowed.(*prepared.Found)
		if own == nil || other == nil {
			return (*prepared.Found)(nil)
		}
		kept := setOf(other.Entries)
		return own.Keep(func(e health.Entry) bool { return own.Datacenter == other.Datacenter && kept[nameOf(&e)] })
	case *catalog.Node:
		if allowed.(*catalog.Node) == nil {
			return allowed
		}
	case *catalog.AddressOwner:
		if allowed.(*catalog.AddressOwner) == nil {
			return allowed
		}
	}
	return own
}

// visible returns the instances of a service that both the DNS token and the caller's token can
// read, regardless of their tags.
func (s *intersectedLookup) visible(ctx context.Context, service string) (map[instance]bool, error) {
	if s.outage != nil || s.unconfirmed {
		return setOf(s.cached()), nil
	}
	answer, _, err := s.Read(ctx, s.options, &health.ServiceQuery{Service: service})
	if err != nil {
		return nil, err
	}
	return setOf(answer.([]health.Entry)), nil
}

// instances returns all instances of a service that the caller can read. If the servers cannot
// provide them, it returns only the instances in the cached result for the queried name.
func (s *intersectedLookup) instances(ctx context.Context, o mvcc.ReadOptions, service string) ([]health.Entry, error) {
	if s.outage != nil || s.unconfirmed {
		return s.cached(), nil
	}
	all, meta, err := apitype.Read[[]health.Entry](ctx, s.Store, o, &health.ServiceQuery{Service: service})
	s.meta.Filtered = s.meta.Filtered || meta.Filtered
	return all, err
}

// cached returns the instances in the result for the queried name.
func (s *intersectedLookup) cached() []health.Entry {
	if query, _ := s.first.(*prepared.Found); query != nil {
		return query.Entries
	}
	entries, _ := s.first.([]health.Entry)
	return entries
}
