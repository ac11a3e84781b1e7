package explain

import (
	"cmp"
	"context"
	"fmt"

	"github.com/muster-sd/muster/api"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/dnsserver"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/prepared"
	"github.com/muster-sd/muster/kv/mvcc"
)

// seenByBoth is a DNS lookup restricted to data that both the DNS token and the caller's token can
// read. It caches each query, so that all parts of an explanation use the same results.
type seenByBoth struct {
	*Explainer
	token   string
	dns     dnsserver.Lookup
	options mvcc.ReadOptions // the DNS server's options for the queried name
	answers map[string]any   // results by query
	// first is the result for the queried name. Later queries resolve CNAME targets.
	first any
	meta  mvcc.Meta
	// served describes the result that DNS itself has for that name.
	served mvcc.Meta
	// unconfirmed is set if that or the caller's result is cached or held. The servers then cannot add to it.
	unconfirmed bool
	// callerErr is the error from a read with the caller's token.
	callerErr error
	// outage is set once the servers have failed to respond, and dnsErr if DNS has no cached result either.
	outage, dnsErr error
	// unknown is the datacenter in the queried name, if it does not exist.
	unknown string
}

func (s *seenByBoth) through(own dnsserver.Lookup) dnsserver.Lookup {
	s.dns = own
	return s
}

// Read implements [dnsserver.Lookup].
func (s *seenByBoth) Read(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error) {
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
	if served.Held > 0 { // only the DNS token's result has the held instances
		caller, err := s.permissions(ctx, s.token)
		if err != nil {
			s.callerErr = err
			return nil, meta, err
		}
		allowed = readable(own, caller)
	}
	answer := common(own, allowed)
	s.answers[key] = answer
	if s.first == nil {
		s.first, s.served, s.unconfirmed = answer, served, served.Held > 0 || served.Cached || meta.Cached
	}
	return answer, s.meta, nil
}

// readAsCaller evaluates a query with the caller's token. If the servers of this datacenter do not respond, it filters
// the result that DNS has cached.
func (s *seenByBoth) readAsCaller(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error) {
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
	o.Token = "" // the lookup adds the DNS token
	own, meta, err := s.dns.Read(ctx, o, q)
	s.dnsErr, meta.Filtered = err, false
	return readable(own, caller), meta, err
}

// common returns the intersection of two results of the same query.
func common(own, allowed any) any {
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

// visible returns the instances that both tokens can read, regardless of tags.
func (s *seenByBoth) visible(ctx context.Context, service string) (map[instance]bool, error) {
	if s.outage != nil || s.unconfirmed {
		return setOf(s.cached()), nil
	}
	answer, _, err := s.Read(ctx, s.options, &health.ServiceQuery{Service: service})
	if err != nil {
		return nil, err
	}
	return setOf(answer.([]health.Entry)), nil
}

// instances returns the instances of a service that the caller can read. In an outage, only those of the queried name are known.
func (s *seenByBoth) instances(ctx context.Context, o mvcc.ReadOptions, service string) ([]health.Entry, error) {
	if s.outage != nil || s.unconfirmed {
		return s.cached(), nil
	}
	all, meta, err := api.Read[[]health.Entry](ctx, s.Store, o, &health.ServiceQuery{Service: service})
	s.meta.Filtered = s.meta.Filtered || meta.Filtered
	return all, err
}

// cached returns the instances in the result for the queried name.
func (s *seenByBoth) cached() []health.Entry {
	if query, _ := s.first.(*prepared.Found); query != nil {
		return query.Entries
	}
	entries, _ := s.first.([]health.Entry)
	return entries
}
