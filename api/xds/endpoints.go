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
	// priority is 1 for an endpoint that is used only if all of priority 0 fail.
	priority uint32
	weight   uint64
}

// Omits returns why an instance cannot be an endpoint, or "" if it can. Clients would reject the
// whole service because of one such instance.
func Omits(e *health.Entry) string {
	_, reason := addressOf(e)
	return reason
}

// addressOf returns the address of an instance, or why it has none. A tagged LAN address stands in
// for a host name, as in DNS.
func addressOf(e *health.Entry) (netip.AddrPort, string) {
	s := e.Service
	addresses := [...]string{s.Address, s.TaggedAddresses["lan_ipv4"].Address, s.TaggedAddresses["lan_ipv6"].Address}
	if addresses == [3]string{} {
		addresses = [...]string{e.Node.Address, e.Node.TaggedAddresses["lan_ipv4"], e.Node.TaggedAddresses["lan_ipv6"]}
	}
	if s.Port < 1 || s.Port > math.MaxUint16 {
		return netip.AddrPort{}, "it has no port"
	}
	for _, text := range addresses {
		if ip, err := netip.ParseAddr(text); err == nil {
			return netip.AddrPortFrom(ip.Unmap().WithZone(""), uint16(s.Port)), ""
		}
	}
	if addresses[0] == "" {
		return netip.AddrPort{}, "it has no address"
	}
	return netip.AddrPort{}, "its address is a host name"
}

// endpointsOf returns the endpoints for a caller in zone. Their addresses are distinct, their
// weights are positive and sum to at most 32 bits, and priority 0 is empty only if all are.
func endpointsOf(entries []health.Entry, onlyPassing bool, zone string) []endpoint {
	candidates := make([]health.Candidate, 0, len(entries))
	for i := range entries {
		if weight, ok := entries[i].Weight(onlyPassing); ok && Omits(&entries[i]) == "" {
			candidates = append(candidates, health.Candidate{Entry: &entries[i], Weight: weight})
		}
	}
	split := health.PreferZone(candidates, zone)
	var out []endpoint
	places := make(map[netip.AddrPort]int, len(candidates))
	add := func(c health.Candidate, priority uint32) {
		address, _ := addressOf(c.Entry)
		e := endpoint{address, strings.ToValidUTF8(c.Entry.Zone(), "?"), priority, uint64(max(c.Weight, 1))}
		switch at, duplicate := places[address]; {
		case !duplicate:
			places[address], out = len(out), append(out, e)
		case priority == out[at].priority:
			out[at].weight += e.weight
		case priority < out[at].priority:
			out[at] = e
		}
	}
	for _, c := range split.Preferred {
		if c.Weight > 0 {
			add(c, 0)
		}
	}
	standby := uint32(min(len(out), 1))
	for _, c := range split.Preferred {
		if c.Weight <= 0 {
			add(c, standby)
		}
	}
	for _, c := range split.Standby {
		add(c, standby)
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
	divisor := sum/math.MaxInt32 + 1 // leaves room for the weights that are raised to 1
	for i := range endpoints {
		endpoints[i].weight = max(1, endpoints[i].weight/divisor)
	}
}
