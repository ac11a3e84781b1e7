package dnsserver

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/miekg/dns"

	"github.com/muster-sd/muster/health"
)

// secondGlue is an additional record with the second address of an SRV record's target. It exists
// if the target is the name of a node that has both an IPv4 and an IPv6 address.
type secondGlue struct {
	rr dns.RR
	// answer is the position in the answer section of the first SRV record whose target has this
	// address.
	answer int
}

// secondAddress returns the other address of a dual-stack instance that uses its node's addresses:
// the IPv6 address if first is IPv4, and the reverse. It returns the zero value if there is none.
func (q *query) secondAddress(e *health.Entry, first netip.Addr) netip.Addr {
	other := dns.TypeA
	if first.Is4() {
		other = dns.TypeAAAA
	}
	if at, atNode := q.instanceAddress(e, other); atNode {
		return at.ip
	}
	return netip.Addr{}
}

// noteSecondGlue remembers ip as the second address of target, which is the target of the SRV
// record that is added next. [addSecondGlue] later adds it to the reply. noteSecondGlue does
// nothing if ip is the zero value, or if target encodes an address instead of naming a node.
func (q *query) noteSecondGlue(target string, ip netip.Addr, ttl uint32) {
	if !ip.IsValid() || !strings.HasSuffix(target, q.nodeSuffix) {
		return
	}
	if isNew := q.seenAddresses.add(ip); isNew {
		q.secondGlue = append(q.secondGlue, secondGlue{q.addressRecord(target, ip, ttl), len(q.reply.Answer)})
	}
}

// addSecondGlue appends the second addresses of a message's SRV targets, if all of them fit. It
// removes the node metadata if that makes room, but never an answer.
//
// The records must follow all first addresses. HAProxy ignores resolve-prefer for additional
// records, and gives each SRV record the next unused address of its target.
func addSecondGlue(m *dns.Msg, glue []secondGlue, b bounds, z sizer) {
	first := m.Extra
	for _, g := range glue {
		if g.answer < len(m.Answer) {
			m.Extra = append(m.Extra, g.rr)
		}
	}
	if len(m.Extra) == len(first) || fits(m, b, z) {
		return
	}
	m.Extra = slices.DeleteFunc(slices.Clone(m.Extra), func(rr dns.RR) bool { return rr.Header().Rrtype == dns.TypeTXT })
	if !fits(m, b, z) {
		m.Extra = first
	}
}
