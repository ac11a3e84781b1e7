package dnsserver

import (
	"context"
	"encoding/binary"
	"net/netip"
	"sync"

	"github.com/miekg/dns"
)

// limiter counts how many queries each client has sent in the current second. Those over
// UDP and over TCP count apart: who sends packets in the name of a client cannot keep it
// from coming back by TCP.
type limiter struct {
	mu     sync.Mutex
	second int64
	counts [2]map[uint64]int // by transport and client
}

// allows counts a query, and reports whether it is among the first most of this second.
func (l *limiter) allows(client netip.Addr, t Transport, most int, second int64) bool {
	key := clientOf(client)
	l.mu.Lock()
	defer l.mu.Unlock()
	if second != l.second {
		l.second = second
		clear(l.counts[UDP])
		clear(l.counts[TCP])
	}
	counts := l.counts[t]
	if counts == nil {
		counts = map[uint64]int{}
		l.counts[t] = counts
	}
	n, known := counts[key]
	if n >= most || !known && len(counts) >= maxLimitedClients {
		return false
	}
	counts[key] = n + 1
	return true
}

// clientOf returns a number for an IPv4 address, or for the network /64 of an IPv6 address,
// which one client can have to itself.
func clientOf(ip netip.Addr) uint64 {
	ip = ip.Unmap()
	if ip.Is4() {
		four := ip.As4()
		return uint64(binary.BigEndian.Uint32(four[:]))
	}
	sixteen := ip.As16()
	return binary.BigEndian.Uint64(sixteen[:8])
}

// limited reports whether a client has sent too many queries, and has that counted.
func (s *Server) limited(ctx context.Context, t Transport) bool {
	most := s.settings.Load().ClientQueriesPerSecond
	if most == 0 {
		return false
	}
	client, ok := ctx.Value(clientKey{}).(netip.Addr)
	if !ok || !client.IsValid() || s.limiter.allows(client, t, most, s.config.Now().Unix()) {
		return false
	}
	if s.config.Limited != nil {
		s.config.Limited(t)
	}
	return true
}

// appendLimited appends the reply to a query over the limit. By UDP it is truncated and no longer
// than the query, so that a client comes back by TCP, and nobody can have others flooded. By
// TCP the query is refused. The reply has an OPT record if the query has one, with the same DO bit (RFC 3225 §3).
func appendLimited(dst, query []byte, t Transport) []byte {
	rcode, bits := dns.RcodeRefused, uint16(0)
	if t == UDP {
		rcode, bits = dns.RcodeSuccess, truncatedBit
	}
	at := len(dst)
	dst = appendHeader(dst, query, rcode)
	binary.BigEndian.PutUint16(dst[at+2:], binary.BigEndian.Uint16(dst[at+2:])|bits)
	binary.BigEndian.PutUint16(dst[at+4:], 1) // clients look for their question
	dst = append(dst, query[headerSize:skipName(query, headerSize)+4]...)
	if opt := findOPT(query); opt != nil {
		const doBit = 0x80 // in the first byte of the flags
		binary.BigEndian.PutUint16(dst[at+10:], 1)
		dst = append(dst, opt[:5]...) // owner, type and UDP size
		dst = append(dst, 0, 0, opt[7]&doBit, 0, 0, 0)
	}
	return dst
}
