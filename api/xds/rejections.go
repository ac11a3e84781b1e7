package xds

import (
	"cmp"
	"maps"
	"slices"
	"sync"

	"github.com/muster-sd/muster/api/apitype"
)

// rejections holds the current rejections of all streams, up to maxRejections. The zero value is
// empty.
type rejections struct {
	mu    sync.Mutex
	byKey map[rejectionKey]apitype.XDSRejection
}

type rejectionKey struct {
	stream   *stream
	resource string
}

// Rejections returns the current rejections, ordered by resource and client.
func (s *Server) Rejections() []apitype.XDSRejection {
	s.rejected.mu.Lock()
	defer s.rejected.mu.Unlock()
	return slices.SortedFunc(maps.Values(s.rejected.byKey), func(a, b apitype.XDSRejection) int {
		return cmp.Or(cmp.Compare(a.Resource, b.Resource), cmp.Compare(a.Node, b.Node), cmp.Compare(a.Address, b.Address))
	})
}

// noteRejected records a rejection until [stream.clearRejected] is called for the resource.
func (s *stream) noteRejected(resource, service, reason string) {
	all, key := &s.rejected, rejectionKey{s, resource}
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.byKey == nil {
		all.byKey = map[rejectionKey]apitype.XDSRejection{}
	}
	if _, known := all.byKey[key]; known || len(all.byKey) < maxRejections {
		all.byKey[key], s.hasRejected = apitype.XDSRejection{Resource: resource, Service: service, Address: s.address, Node: s.node, Reason: truncate(reason)}, true
	}
}

func (s *stream) clearRejected(resource string) {
	if !s.hasRejected {
		return
	}
	s.rejected.mu.Lock()
	defer s.rejected.mu.Unlock()
	delete(s.rejected.byKey, rejectionKey{s, resource})
}
