package xds

import (
	"cmp"
	"net/netip"
	"strconv"

	discovery "github.com/envoyproxy/go-control-plane/envoy/service/discovery/v3"

	"github.com/muster-sd/muster/catalog/consumer"
)

// lookup describes the client's subscription to the resource name, for the list of a service's
// consumers. It returns false if consumers are not recorded, or if name selects no service.
func (s *stream) lookup(name string) (consumer.Lookup, bool) {
	from, _ := netip.ParseAddrPort(s.address)
	q := queryOf(name)
	l := consumer.Lookup{
		Service: q.Service, Selector: name, Tags: consumer.JoinTags(q.Tags), Channel: consumer.XDS, Address: from.Addr(),
		Token: cmp.Or(s.token, s.config.settings().defaultToken), Program: s.node,
	}
	return l, l.Service != ""
}

// record lists the client as a consumer of the service behind the resource name. sub must have a
// feed.
func (s *stream) record(name string, sub *subscription) {
	if l, ok := s.lookup(name); ok {
		sub.endRecord = s.config.Consumers.Streaming(l, sub.version, sub.feed.wake)
	}
}

// recordDenial notes in the list of consumers that the client's subscriptions to names were denied,
// because its token is invalid. The client keeps using the endpoints that it already has for these
// resources.
func (s *stream) recordDenial(names []string) {
	for _, name := range names {
		if l, ok := s.lookup(name); ok {
			l.Denied = true
			s.config.Consumers.Served(l, consumer.Version{}, false, 0)
		}
	}
}

// acknowledge records which pending assignments the request r accepts or rejects. A client may
// acknowledge only the last of several responses, so an acknowledgement also covers all earlier
// responses that the client has not rejected.
func (s *stream) acknowledge(r *discovery.DiscoveryRequest) {
	response, err := strconv.ParseUint(r.ResponseNonce, 10, 64)
	if err != nil || response > s.responses {
		return
	}
	for name, sub := range s.subscriptions {
		switch {
		case sub.pending == nil || sub.pendingIn > response:
		case accepts(r):
			sub.accepted.Store(sub.pending)
			sub.pending, sub.sendAlone = nil, false
			s.clearRejected(name)
		case r.ErrorDetail == nil:
		case sub.batched:
			// The rejected response had several assignments, and Envoy skips all those after the
			// one that it rejects. Send each again in its own response.
			sub.pending, sub.sent, sub.sendAlone = nil, nil, true
		default:
			sub.pending, sub.sendAlone = nil, true
			if sub.pendingIn == response {
				s.noteRejected(name, queryOf(name).Service, r.ErrorDetail.Message)
			}
		}
	}
}

// acknowledgeStatic records whether r accepts or rejects the listeners or clusters that were sent.
// All resources of such a type are sent in one response, so a rejection is recorded for the whole
// type.
func (s *stream) acknowledgeStatic(r *discovery.DiscoveryRequest) {
	if r.ErrorDetail != nil {
		s.noteRejected(r.TypeUrl, "", r.ErrorDetail.Message)
	} else if accepts(r) {
		s.clearRejected(r.TypeUrl)
	}
}

// accepts reports whether the request r accepts the response whose nonce it has. Each response uses
// the same string as its version and its nonce. A missing error is not enough: after a rejection,
// later requests repeat the rejected response's nonce, together with the previous version.
func accepts(r *discovery.DiscoveryRequest) bool {
	return r.ErrorDetail == nil && r.VersionInfo == r.ResponseNonce
}

// version returns the newest version of the service's data that the client is known to have. That
// is the feed's latest version if the client has accepted an identical assignment. Any goroutine
// may call it.
func (sub *subscription) version() consumer.Version {
	accepted, latest := sub.accepted.Load(), sub.feed.latest.Load()
	switch {
	case accepted == nil || latest == nil:
		return consumer.Version{}
	case accepted.assignment == latest.assignment:
		return latest.version
	}
	return accepted.version
}

// wake interrupts the feed's blocking query, so that the feed learns the current index. The query
// would not return by itself while its result stays empty.
func (f *feed) wake() {
	f.woken.Store(true)
	f.interruptQuery()
}

func (f *feed) interruptQuery() {
	if cancel := f.interrupt.Load(); cancel != nil {
		(*cancel)()
	}
}
