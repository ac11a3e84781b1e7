package xds

import (
	"cmp"
	"net/netip"
	"strconv"

	discovery "github.com/envoyproxy/go-control-plane/envoy/service/discovery/v3"

	"github.com/muster-sd/muster/catalog/consumer"
)

// record reports the client as a consumer of a subscription that has a feed.
func (s *stream) record(name string, sub *subscription) {
	service := queryOf(name).Service
	if s.config.Consumers == nil || service == "" {
		return
	}
	from, _ := netip.ParseAddrPort(s.address)
	sub.endRecord = s.config.Consumers.Streaming(consumer.Lookup{
		Service: service, Selector: name, Tags: consumer.JoinTags(queryOf(name).Tags), Channel: consumer.XDS, Address: from.Addr(),
		Token: cmp.Or(s.token, s.config.Settings().DefaultToken), Program: s.node,
	}, sub.version, sub.feed.wake)
}

// acknowledge notes the assignments that a request accepts. A client may acknowledge only the last of several
// responses, so an acknowledgement covers all earlier ones that it has not rejected.
func (s *stream) acknowledge(r *discovery.DiscoveryRequest) {
	response, err := strconv.ParseUint(r.ResponseNonce, 10, 64)
	if err != nil || response > s.responses {
		return
	}
	// After a rejection, requests repeat its nonce with the previous version.
	accepts := r.ErrorDetail == nil && r.VersionInfo == r.ResponseNonce
	for _, sub := range s.subscriptions {
		if sub.pending == nil || sub.pendingIn > response {
			continue
		}
		if accepts {
			sub.accepted.Store(sub.pending)
		}
		if accepts || r.ErrorDetail != nil {
			sub.pending = nil
		}
	}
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
