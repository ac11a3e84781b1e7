package recursor

import (
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"
)

// FuzzReply makes an upstream server send arbitrary replies. The reply to the client must be
// parsable, match the client's question, and fit the size limit.
func FuzzReply(f *testing.F) {
	query := new(dns.Msg).SetQuestion("www.example.com.", dns.TypeA)
	for _, records := range [][]string{nil, {address}, {soa}, {address, other, soa},
		{"www.example.com. 9 IN CNAME x.example.com.", "x.example.com. 4294967295 IN A 192.0.2.9"}, {`www.example.com. 0 IN TYPE65280 \# 3 010203`}} {
		for _, edns := range []bool{false, true} {
			m := query.Copy()
			if edns {
				m.SetEdns0(1232, true)
			}
			reply := replyTo(m, dns.RcodeSuccess, records...)
			reply.Compress = edns
			packed, err := reply.Pack()
			if err != nil {
				f.Fatal(err)
			}
			f.Add(packed, uint16(100), uint16(61))
		}
	}
	now := time.Unix(1700000000, 0)
	f.Fuzz(func(t *testing.T, message []byte, size, age uint16) {
		reply := new(dns.Msg)
		if reply.Unpack(message) != nil || len(reply.Question) != 1 || reply.Rcode > 0xF {
			return
		}
		asked := reply.Question[0]
		a, err := newAnswer(reply, Question{Name: strings.ToLower(asked.Name), Type: asked.Qtype, Class: asked.Qclass}, now)
		if err != nil {
			return
		}
		least := 300 // room for the longest name and the header
		limit := max(least, int(size))
		r := Reply{answer: a, age: a.age(now.Add(time.Duration(age) * time.Second)), stale: age%7 == 0}
		sent := r.Append([]byte("xx"), 0x1234, asked.Name, limit)[2:]
		got := new(dns.Msg)
		if err := got.Unpack(sent); err != nil {
			t.Fatalf("%v: % x", err, sent)
		}
		if len(sent) > limit || got.Id != 0x1234 || len(got.Question) != 1 || got.Question[0] != asked {
			t.Fatalf("got %d bytes, want at most %d:\n%v", len(sent), limit, got)
		}
		if !got.Truncated && (len(got.Answer) < len(reply.Answer) || len(got.Ns) < len(reply.Ns)) {
			t.Fatalf("records are missing without a word:\n%v\nwant\n%v", got, reply)
		}
	})
}
