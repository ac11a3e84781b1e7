package dnsserver

import (
	"net/netip"
	"strings"

	"github.com/miekg/dns"
)

// header returns a record header of class IN.
func header(owner string, rrtype uint16, ttl uint32) dns.RR_Header {
	return dns.RR_Header{Name: owner, Rrtype: rrtype, Class: dns.ClassINET, Ttl: ttl}
}

// records holds the storage for the records of one message, and is reused for the next message. If
// appending reallocates a slice, records that the message already points to stay valid in the old
// array.
type records struct {
	v4  []recordV4
	v6  []recordV6
	srv []dns.SRV
	txt []recordTXT
}

type recordV4 struct {
	rr dns.A
	ip [4]byte
}

type recordV6 struct {
	rr dns.AAAA
	ip [16]byte
}

type recordTXT struct {
	rr   dns.TXT
	text [1]string
}

func (r *records) reset() {
	clear(r.txt)
	r.v4, r.v6, r.srv, r.txt = r.v4[:0], r.v6[:0], r.srv[:0], r.txt[:0]
}

// addressRecord returns an A or AAAA record.
func (r *records) addressRecord(owner string, ip netip.Addr, ttl uint32) dns.RR {
	if ip.Is4() {
		r.v4 = append(r.v4, recordV4{ip: ip.As4()})
		last := &r.v4[len(r.v4)-1]
		last.rr = dns.A{Hdr: header(owner, dns.TypeA, ttl), A: last.ip[:]}
		return &last.rr
	}
	r.v6 = append(r.v6, recordV6{ip: ip.As16()})
	last := &r.v6[len(r.v6)-1]
	last.rr = dns.AAAA{Hdr: header(owner, dns.TypeAAAA, ttl), AAAA: last.ip[:]}
	return &last.rr
}

// serviceRecord returns an SRV record.
func (r *records) serviceRecord(owner string, weight, port uint16, target string, ttl uint32) dns.RR {
	r.srv = append(r.srv, dns.SRV{
		Hdr: header(owner, dns.TypeSRV, ttl), Priority: 1, Weight: weight, Port: port, Target: target,
	})
	return &r.srv[len(r.srv)-1]
}

func aliasRecord(owner, target string, ttl uint32) dns.RR {
	return &dns.CNAME{Hdr: header(owner, dns.TypeCNAME, ttl), Target: target}
}

// metadataRecord returns a TXT record with one key and value of a node's metadata.
// It splits long texts into several strings, which clients join again.
func (r *records) metadataRecord(owner, key, value string, ttl uint32) dns.RR {
	text := metadataText(key, value)
	r.txt = append(r.txt, recordTXT{})
	last := &r.txt[len(r.txt)-1]
	parts := last.text[:0]
	for len(text) > maxTXTString {
		parts = append(parts, escapeText(text[:maxTXTString]))
		text = text[maxTXTString:]
	}
	last.rr = dns.TXT{Hdr: header(owner, dns.TypeTXT, ttl), Txt: append(parts, escapeText(text))}
	return &last.rr
}

// metadataText formats a key and its value as RFC 1464 defines it, with backquotes
// as escapes. If the key begins with "rfc1035-", the text is the value alone.
func metadataText(key, value string) string {
	const bare = "rfc1035-"
	if len(key) >= len(bare) && strings.EqualFold(key[:len(bare)], bare) {
		return value
	}
	if strings.ContainsAny(key, "`= ") {
		key = escapeKey(key)
	}
	return key + "=" + strings.ReplaceAll(value, "`", "``")
}

// escapeKey escapes backquotes, equals signs, and leading and trailing spaces.
func escapeKey(key string) string {
	first := len(key) - len(strings.TrimLeft(key, " "))
	last := len(strings.TrimRight(key, " "))
	var b strings.Builder
	for i := 0; i < len(key); i++ {
		c := key[i]
		if c == '`' || c == '=' || (c == ' ' && (i < first || i >= last)) {
			b.WriteByte('`')
		}
		b.WriteByte(c)
	}
	return b.String()
}

// escapeText doubles backslashes, because the library reads them as escapes.
func escapeText(s string) string {
	return strings.ReplaceAll(s, `\`, `\\`)
}
