package dnsserver

import (
	"context"
	"math/rand/v2"
	"net/netip"
	"strings"

	"github.com/miekg/dns"

	"github.com/muster-sd/muster/catalog/consumer"
)

// query is the state of one question while its reply is built.
type query struct {
	server   *Server
	ctx      context.Context
	settings *settings
	random   *rand.Rand
	reply    *dns.Msg
	// hasEDNS is set if the client sent an OPT record with its buffer size (RFC
	// 6891).
	hasEDNS bool
	// echo is the OPT record of the reply, or nil if the client sent none.
	echo *dns.OPT
	// subnet is the network of the client as its resolver tells it, or nil (RFC 7871).
	subnet *dns.EDNS0_SUBNET
	// ofClient is set if another client may get another answer.
	ofClient bool
	// needsAll is set if a part of the answers would mislead the client, so that it must retry over TCP.
	needsAll bool
	// maxAnswers is the maximum number of answers that can remain after trimming.
	// Lookups stop at one more, which is enough to detect truncation.
	maxAnswers int
	// request is the query, transport carried it, and maxSize is the size of the longest
	// reply in bytes. Only answers of other servers need them.
	request   *dns.Msg
	transport Transport
	maxSize   int
	// stale is the text of the extended error Stale Answer, or empty. It is short, because a reply
	// without room omits it.
	stale string
	// version is that of the last lookup's result.
	version consumer.Version
	// extended is the extended error of the reply, or nil (RFC 8914).
	extended *dns.EDNS0_EDE
	// budget is set once a host name has been looked up.
	budget *chaseBudget
	// target is the result for the host name if the answer is an alias, or nil.
	target *resolution
	// aliases are the names of the alias chain that led to this question.
	aliases []string

	// name and qtype are the question. The name keeps the letter case of the client.
	name  string
	qtype uint16
	// zone is the zone that contains the name, or nil.
	zone *zone
	// relative is the name without the domain, in lower case and without a trailing
	// dot. suffix is the domain in the letter case of the client.
	relative, suffix string
	// nodeSuffix and addressSuffix are those of the zone, with suffix as their
	// domain.
	nodeSuffix, addressSuffix string
	// remote is the datacenter of the answer unless that is the local one. translate selects its
	// WAN addresses.
	remote    string
	translate bool

	// glueEnds is used if answers have additional records of their own, as SRV
	// records do. It holds, for each answer, the number of additional records up to
	// and including its own.
	glueEnds []int

	*buffers
}

// buffers are reused from one query to the next.
type buffers struct {
	records
	drawn   []int // see [picker]
	answers []dns.RR
	extra   []dns.RR
	ends    []int

	seenAddresses set[netip.Addr]
	seenServices  set[serviceKey]
	// packer encodes the reply. Trimming uses it earlier to measure the size.
	packer packer
	packed []byte
	// forwarded is the encoded answer of another server, if there is one. It is sent in
	// place of the reply.
	forwarded []byte
}

// newBuffers returns buffers that are large enough for most queries.
func newBuffers() *buffers {
	const few = 4
	return &buffers{
		records: records{v4: make([]recordV4, 0, few)},
		drawn:   make([]int, 0, few),
		answers: make([]dns.RR, 0, few),
		extra:   make([]dns.RR, 0, few),
	}
}

// reset removes the data of the previous query.
func (m *buffers) reset() {
	m.records.reset()
	clear(m.answers)
	clear(m.extra)
	m.answers, m.extra, m.ends = m.answers[:0], m.extra[:0], m.ends[:0]
	m.forwarded = m.forwarded[:0]
}

// setQuestion sets the question and finds the zone that contains it.
func (q *query) setQuestion(name string, qtype uint16) {
	q.name, q.qtype = name, qtype
	z := q.server.zoneOf(name)
	if z == nil {
		return
	}
	at := len(name) - len(z.domain)
	q.zone = z
	q.suffix = name[at:]
	q.nodeSuffix, q.addressSuffix = z.nodeSuffix, z.addressSuffix
	if q.suffix != z.domain {
		q.nodeSuffix = strings.TrimSuffix(z.nodeSuffix, z.domain) + q.suffix
		q.addressSuffix = strings.TrimSuffix(z.addressSuffix, z.domain) + q.suffix
	}
	if at > 0 {
		q.relative = strings.ToLower(name[:at-1])
	}
}

// resolve answers the question in reply.
func (q *query) resolve() {
	_, reverse := cutDomain(q.name, "arpa.")
	switch {
	case reverse:
		q.reply.Authoritative = true
		q.answerReverse()
	case q.zone != nil:
		q.reply.Authoritative = true
		q.resolveInZone()
	case q.forwards():
		q.forward()
	default:
		q.reply.Rcode = dns.RcodeRefused
	}
}

func (q *query) resolveInZone() {
	switch q.qtype {
	case dns.TypeSOA:
		q.answerSOA()
		return
	case dns.TypeNS:
		q.answerNS()
		return
	case dns.TypeAXFR:
		q.reply.Rcode = dns.RcodeNotImplemented
		return
	}
	n := q.parseName()
	switch {
	case n.kind == addressName: // the same in all datacenters
		q.answerAddress(n)
	case !q.selectDatacenter(n):
		q.nxdomain()
	case n.kind == serviceName, n.kind == weightedName:
		q.answerService(n)
	case n.kind == queryName && !strings.Contains(n.locality, "."):
		q.answerPrepared(n)
	case n.kind == nodeName:
		q.answerNode(n)
	case n.kind == virtualName: // exists, but has no addresses
	default:
		q.nxdomain()
	}
}

// nxdomain answers that the name does not exist (RFC 2308 §2.1).
func (q *query) nxdomain() {
	q.reply.Rcode = dns.RcodeNameError
	q.addSOA()
}

// noData completes a reply without answers: the name exists, but has no records of
// this type (RFC 2308 §2.2).
func (q *query) noData() {
	if len(q.reply.Answer) == 0 && q.reply.Rcode == dns.RcodeSuccess {
		q.addSOA()
	}
}

// addSOA adds the SOA record of the zone. Names outside all zones get that of the
// primary domain.
func (q *query) addSOA() {
	domain := q.server.config.Domain
	if q.zone != nil {
		domain = q.zone.domain
	}
	q.reply.Ns = append(q.reply.Ns, q.soa(domain))
}

// fail turns the error of a lookup into an error reply.
func (q *query) fail(err error) {
	q.reply.Answer, q.reply.Ns, q.reply.Extra = nil, nil, nil
	q.reply.Rcode = rcodeOf(err)
	if q.reply.Rcode == dns.RcodeNameError {
		q.addSOA()
	} else {
		q.server.logFailure(q.name, err)
	}
}

// addAnswer adds an answer without additional records of its own.
func (q *query) addAnswer(rr dns.RR) {
	q.reply.Answer = append(q.reply.Answer, rr)
}

// addExtra adds an additional record unless it is nil.
func (q *query) addExtra(rr dns.RR) {
	if rr != nil {
		q.reply.Extra = append(q.reply.Extra, rr)
	}
}

// endGlue assigns the additional records since the previous call to the last answer.
func (q *query) endGlue() {
	q.glueEnds = append(q.glueEnds, len(q.reply.Extra))
}
