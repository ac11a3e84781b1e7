package dnsserver

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/miekg/dns"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/kv/cache"
)

// Explanation is what is answered to a question, and what that comes from.
type Explanation struct {
	// Name and Type are the question as it was asked.
	Name, Type string
	// Code is that of the reply. It is empty if other servers are asked, which an
	// explanation does not.
	Code string
	// Text says why there is no answer, if the name alone decides that, or why the address of a node is of no use.
	Text string
	// Answers are those that a client gets by TCP.
	Answers []Record
	// TTL names the setting that says how long the reply may be cached.
	TTL string
	// Replies are the sizes of the replies that different clients get.
	Replies []Reply
	// Service, Tag and Query are what the name is about. The service of a prepared query
	// is in what that found.
	Service, Tag, Query string

	query *query
	// plan is that of the service, and hosts has the results for the host names that it may use.
	plan  *plan
	hosts map[string]resolution
}

// Record is a record of a reply.
type Record struct {
	Name string
	Type string
	TTL  uint32
	Data string
}

// Reply is what one kind of clients gets.
type Reply struct {
	// Client says which.
	Client string
	// Answers is their number, and Truncated whether the client is told to ask again by
	// TCP.
	Answers   int
	Truncated bool
	// Limit is what left answers out, or empty.
	Limit string
}

// commonUDPSize is the buffer size that resolvers name today, in bytes.
const commonUDPSize = 1232

// Explain answers a question as the server does, and tells what the answer comes from. It
// asks the lookup that through makes of the server's own. An IP address stands for the
// name that belongs to it. It returns an error if there can be no such question.
func (s *Server) Explain(ctx context.Context, through func(own Lookup) Lookup, name, kind string) (*Explanation, error) {
	if ip, err := netip.ParseAddr(name); err == nil {
		if kind == "" {
			kind = "PTR"
		}
		name, _ = dns.ReverseAddr(ip.Unmap().WithZone("").String())
	}
	if kind == "" {
		kind = "A"
	}
	kind, name = strings.ToUpper(kind), dns.Fqdn(name)
	qtype, ok := dns.StringToType[kind]
	switch {
	case !ok || qtype == dns.TypeAXFR || qtype == dns.TypeIXFR:
		return nil, fmt.Errorf("unsupported record type %q; use a type such as A, AAAA, SRV, TXT or PTR", kind)
	case !validName(name):
		return nil, fmt.Errorf("invalid DNS name %q: the limits are 255 bytes per name and %d per label", name, maxLabel)
	}
	set := *s.settings.Load()
	forwards := set.recursors != nil
	if set.recursors = nil; forwards {
		set.upstream = &failureMemo{upstream: set.upstream}
	}
	asked := &Server{config: s.config, zones: s.zones, random: s.random, plans: cache.New[planKey, *plan](maxPlans, maxPlanBytes)}
	lookup := &serialLookup{Lookup: through(s.config.Lookup), ctx: ctx, turn: make(chan struct{}, 1)}
	asked.config.Lookup, asked.config.Measure, asked.config.Failed, asked.chaseWorkers = lookup, nil, nil, s.chaseWorkers
	asked.config.Consumers = nil // it would pass for a local client
	asked.settings.Store(&set)

	x := &Explanation{Name: name, Type: kind, query: &query{server: asked, settings: &set, maxAnswers: 1, buffers: newBuffers()}}
	x.query.setQuestion(name, qtype)
	if _, reverse := cutDomain(name, "arpa."); x.query.zone == nil && !reverse {
		x.Text = "the name is outside the agent's domains (such as " + strings.TrimSuffix(s.config.Domain, ".") + ")"
		x.Code = dns.RcodeToString[dns.RcodeRefused]
		if forwards {
			x.Code, x.Text = "", x.Text+"; the query is forwarded to the recursors"
		}
		return x, nil
	}
	// A prepared query is cached for each client address, and most clients are local.
	ctx = context.WithValue(ctx, clientKey{}, netip.AddrFrom4([4]byte{127, 0, 0, 1}))
	x.ask(ctx)
	x.read()
	x.resolveHosts(ctx, lookup.first)
	if x.query.zone == nil && forwards && x.Code == dns.RcodeToString[dns.RcodeNameError] {
		x.Code, x.Replies, x.TTL = "", nil, ""
		x.Text = "no node or service visible to the token has this address; the query is forwarded to the recursors"
	}
	return x, nil
}

// ask has the question answered for different clients.
func (x *Explanation) ask(ctx context.Context) {
	set := x.query.settings
	all := 0
	for _, c := range []struct {
		client    string
		transport Transport
		size      uint16
	}{{"TCP", TCP, 0}, {fmt.Sprintf("UDP with EDNS and %d bytes", commonUDPSize), UDP, commonUDPSize}, {"UDP without EDNS", UDP, 0}} {
		request := new(dns.Msg).SetQuestion(x.Name, x.query.qtype)
		if c.size > 0 {
			request.SetEdns0(c.size, false)
		}
		reply := x.query.server.Answer(ctx, request, c.transport)
		r := Reply{Client: c.client, Answers: len(reply.Answer), Truncated: reply.Truncated}
		counted := r.Answers - leadingAliases(reply.Answer)
		switch {
		case c.transport == TCP:
			all, x.Code = counted, dns.RcodeToString[reply.Rcode]
			for _, rr := range reply.Answer {
				x.Answers = append(x.Answers, recordOf(rr))
			}
			if x.query.qtype != dns.TypeSRV && set.ARecordLimit > 0 && all == set.ARecordLimit {
				r.Limit = fmt.Sprintf("dns_config.a_record_limit = %d", set.ARecordLimit)
			}
		case counted >= all:
		case !r.Truncated && r.Answers > 0 && x.Answers[0].Type == "CNAME" && !sameAlias(x.Answers[0], reply.Answer[0]): // another draw
		case c.size > 0:
			r.Limit = fmt.Sprintf("%d bytes", c.size)
		case counted == set.UDPAnswerLimit:
			r.Limit = fmt.Sprintf("dns_config.udp_answer_limit = %d", set.UDPAnswerLimit)
		case counted == maxPlainUDPAnswers:
			r.Limit = fmt.Sprintf("%d answers", maxPlainUDPAnswers)
		default:
			r.Limit = fmt.Sprintf("%d bytes", plainUDPSize)
		}
		x.Replies = append(x.Replies, r)
	}
}

func sameAlias(r Record, rr dns.RR) bool { return r.Data == recordOf(rr).Data }

func recordOf(rr dns.RR) Record {
	h := rr.Header()
	return Record{Name: h.Name, Type: kindOf(h.Rrtype), TTL: h.Ttl, Data: strings.TrimPrefix(rr.String(), h.String())}
}

// read finds out what the name is about.
func (x *Explanation) read() {
	q := x.query
	if q.zone == nil { // the name of an address
		x.TTL = "reverse lookups are never cached"
		return
	}
	n := q.parseName()
	domain := strings.TrimSuffix(q.zone.domain, ".")
	x.TTL = "dns_config.node_ttl"
	switch {
	case q.qtype == dns.TypeSOA || q.qtype == dns.TypeNS || n.kind == addressName:
	case !q.selectDatacenter(n):
		x.Text = fmt.Sprintf("unknown datacenter %q; the local datacenter is %q", n.locality, q.server.config.Datacenter)
	case n.kind == weightedName && q.qtype != dns.TypeSRV:
		x.Service, x.Tag = n.service()
		x.TTL = "the weighted name, which draws one address for each query"
	case n.kind == serviceName, n.kind == weightedName:
		x.Service, x.Tag = n.service()
		x.TTL = q.settings.serviceTTLFrom(x.Service)
	case n.kind == queryName:
		x.Query, x.TTL = n.prepared(), "DNS.TTL of the prepared query, or else dns_config.service_ttl"
	case n.kind == nodeName && len(x.Answers) == 0 && x.Code == dns.RcodeToString[dns.RcodeNameError]:
		x.Text = fmt.Sprintf("node %q does not exist or is hidden by ACLs", unescape(n.labels))
	case n.kind == unknownName && x.Code == dns.RcodeToString[dns.RcodeNameError]:
		x.Text = fmt.Sprintf("unrecognized name format: use NAME.service.%s for services and NAME.node.%s for nodes", domain, domain)
	}
	if x.Code == dns.RcodeToString[dns.RcodeNameError] || len(x.Answers) == 0 {
		x.TTL = "dns_config.soa.min_ttl"
	}
}

// Candidates returns the entries of a service that the answer is drawn from, with their weights
// in it, and as Standby the other available ones.
func (x *Explanation) Candidates(entries []health.Entry) (split health.ZoneSplit) {
	q := x.query
	if len(entries) == 0 {
		return split
	}
	weighted := q.parseName().kind == weightedName
	if usable := slices.DeleteFunc(slices.Clone(entries), func(e health.Entry) bool { return x.unresolved(&e) != "" }); len(usable) > 0 {
		entries = usable
	}
	d := q.newPlan(entries, q.caller(), weighted).distribution
	split = health.ZoneSplit{Preferred: listed(d), Kept: d.Kept, Unzoned: d.Unzoned}
	split.Standby = health.Candidates(slices.Concat(d.Tiers...)[len(split.Preferred):])
	if q.qtype == dns.TypeSRV && weighted {
		health.ScaleWeights(split.Preferred)
	}
	return split
}

// Without returns why an instance that is healthy enough has no answer of its own, or
// nothing if it may have one. It is called once for each instance that the name is about.
func (x *Explanation) Without(e *health.Entry) string {
	q := x.query
	if fault := cmp.Or(x.instanceFault(e), x.unresolved(e)); fault != "" {
		return fault
	}
	p, atNode := q.instanceAddress(e, q.qtype)
	switch q.qtype {
	case dns.TypeSRV:
		if !q.seenServices.add(keyOf(e.Service)) {
			return "another instance on its node has the same address and port"
		}
		if _, ok := q.serviceTarget(e.Node, p, atNode); !ok {
			return "it has no address"
		}
		return ""
	case dns.TypeA, dns.TypeAAAA, dns.TypeANY:
	default:
		return "instances have no records of type " + x.Type
	}
	switch {
	case p.ip.IsValid():
		if !q.seenAddresses.add(p.ip) {
			return "another instance has the same address"
		}
		return ""
	case p.host == "":
		return "it has no address of that family"
	case x.plan != nil && x.plan.hosts:
		return ""
	case q.parseName().kind == weightedName:
		return "its address is a host name, which is not returned while all IP addresses are of the other family"
	}
	return "its address is a host name, which is returned as a CNAME only if no other instance has an IP address"
}
