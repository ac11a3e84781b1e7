package xds

import (
	"cmp"
	"net/netip"
	"strconv"

	discovery "github.com/envoyproxy/go-control-plane/envoy/service/discovery/v3"

	"github.com/muster-sd/muster/catalog/consumer"
)

// lookup describes the client's interest in a resource. It returns false if that is not recorded.
func (s *stream) lookup(name string) (consumer.Lookup, bool) {
	from, _ := netip.ParseAddrPort(s.address)
	q := queryOf(name)
	l := consumer.Lookup{
		Service: q.Service, Selector: name, Tags: consumer.JoinTags(q.Tags), Channel: consumer.XDS, Address: from.Addr(),
		Token: cmp.Or(s.token, s.config.Settings().DefaultToken), Program: s.node,
	}
	return l, s.config.Consumers != nil && l.Service != ""
}

// record reports the client as a consumer of a subscription that has a feed.
func (s *stream) record(name string, sub *subscription) {
	if l, ok := s.lookup(name); ok {
		sub.endRecord = s.config.Consumers.Streaming(l, sub.version, sub.feed.wake)
	}
}

// recordDenial reports that the client's token is invalid. The client keeps the endpoints that it has for these resources.
func (s *stream) recordDenial(names []string) {
	for _, name := range names {
		if l, ok := s.lookup(name); ok {
			l.Denied = true
			s.config.Consumers.Served(l, consumer.Version{}, false, 0)
		}
	}
}

// acknowledge notes the assignments that a request accepts or rejects. A client may acknowledge only the last of several
// responses, so an acknowledgement covers all earlier ones that it has not rejected.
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
			sub.pending, sub.suspect = nil, false
			s.clearRejected(name)
		case r.ErrorDetail == nil:
		case sub.batched: // Envoy skips the rest of a response after the assignment that it rejects
			sub.pending, sub.sent, sub.suspect = nil, nil, true
		default:
			sub.pending, sub.suspect = nil, true
			if sub.pendingIn == response {
				s.noteRejected(name, queryOf(name).Service, r.ErrorDetail.Message)
			}
		}
	}
}

// acknowledgeStatic is like acknowledge for listeners and clusters, which are always sent together.
func (s *stream) acknowledgeStatic(r *discovery.DiscoveryRequest) {
	if r.ErrorDetail != nil {
		s.noteRejected(r.TypeUrl, "", r.ErrorDetail.Message)
	} else if accepts(r) {
		s.clearRejected(r.TypeUrl)
	}
}

// accepts reports whether a request accepts a response. After a rejection, requests repeat its nonce with the previous version.
func accepts(r *discovery.DiscoveryRequest) bool {
	return r.ErrorDetail == nil && r.VersionInfo == r.ResponseNonce
}

// version returns the latest version whose assignment the client has accepted. Any goroutine may call it.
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

// wake makes a feed read the current index. A query does not return while its result stays empty.
func (f *feed) wake() {
	f.woken.Store(true)
	f.interruptQuery()
}

func (f *feed) interruptQuery() {
	if cancel := f.interrupt.Load(); cancel != nil {
		(*cancel)()
	}
}
