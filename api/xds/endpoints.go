package xds

import (
	"math"
	"net/netip"
	"strings"

	"github.com/muster-sd/muster/health"
)

// endpoint is an address that clients may call.
type endpoint struct {
	address netip.AddrPort
	zone    string
	// priority orders the endpoints for failover. Clients use an endpoint only if all endpoints
	// with a lower priority number fail.
	priority uint32
	weight   uint64
}

// endpointsOf returns the endpoints for a caller. Their addresses are distinct, their
// weights are positive and sum to at most 32 bits, and their priorities have no gaps. Clients would
// reject the whole list if it contained a host name, a duplicate address, a zero weight or a gap in
// the priorities.
func endpointsOf(entries []health.Entry, caller health.Caller) []endpoint {
	var out []endpoint
	places := map[netip.AddrPort]int{}
	caller.Reaches = func(e *health.Entry) bool { return e.XDSOmission() == "" }
	priority := uint32(0)
	for _, tier := range health.Distribute(entries, caller).Tiers {
		before := len(out)
		for _, s := range tier {
			address, _ := s.Entry.Endpoint(caller.Port)
			e := endpoint{address, strings.ToValidUTF8(s.Entry.Zone(), "?"), priority, uint64(max(s.Weight, 1))}
			switch at, duplicate := places[address]; {
			case !duplicate:
				places[address], out = len(out), append(out, e)
			case at >= before:
				out[at].weight += e.weight
			}
		}
		if len(out) > before {
			priority++
		}
	}
	limitWeights(out)
	return out
}

// limitWeights divides the weights so that their sum fits into 32 bits.
func limitWeights(endpoints []endpoint) {
	var sum uint64
	for _, e := range endpoints {
		sum += e.weight
	}
	if sum <= math.MaxUint32 {
		return
	}
	// Aim for 31 bits, to leave room for the weights that are rounded up to 1.
	divisor := sum/math.MaxInt32 + 1
	for i := range endpoints {
		endpoints[i].weight = max(1, endpoints[i].weight/divisor)
	}
}
