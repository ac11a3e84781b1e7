package explain

import (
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
	caller  api.Reader
	token   string
	dns     dnsserver.Lookup
	options mvcc.ReadOptions // the DNS server's options for the queried name
	answers map[string]any   // results by query
	// first is the result for the queried name. Later queries resolve CNAME targets.
	first any
	meta  mvcc.Meta
	// callerErr is the error from a read with the caller's token.
	callerErr error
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
	forCaller := o
	forCaller.Token = s.token
	allowed, meta, err := s.caller.Read(ctx, forCaller, q)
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
	own, _, err := s.dns.Read(ctx, o, q)
	if err != nil {
		return nil, meta, err
	}
	answer := common(own, allowed)
	s.answers[key] = answer
	if s.first == nil {
		s.first = answer
	}
	return answer, s.meta, nil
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
	answer, _, err := s.Read(ctx, s.options, &health.ServiceQuery{Service: service})
	if err != nil {
		return nil, err
	}
	return setOf(answer.([]health.Entry)), nil
}
