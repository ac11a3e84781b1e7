package xds

import (
	"cmp"
	"maps"
	"slices"
	"sync"
)

// Rejection is a resource whose latest version a connected client has rejected.
type Rejection struct {
	// Resource is the name of the rejected assignment, and Service is the assignment's service. If
	// listeners or clusters were rejected, Resource is their type URL and Service is empty.
	Resource, Service string
	// Address is the client's address, Node is its node ID, and Reason is its error message. The
	// client can put any text in Node and Reason.
	Address, Node, Reason string
}

// rejections holds the current rejections of all streams, up to maxRejections. The zero value is
// empty.
type rejections struct {
	mu    sync.Mutex
	byKey map[rejectionKey]Rejection
}

type rejectionKey struct {
	stream   *stream
	resource string
}

// Rejections returns the current rejections, ordered by resource and client.
func (s *Server) Rejections() []Rejection {
	s.rejected.mu.Lock()
	defer s.rejected.mu.Unlock()
	return slices.SortedFunc(maps.Values(s.rejected.byKey), func(a, b Rejection) int {
		return cmp.Or(cmp.Compare(a.Resource, b.Resource), cmp.Compare(a.Node, b.Node), cmp.Compare(a.Address, b.Address))
	})
}

// noteRejected records a rejection until [stream.clearRejected] is called for the resource.
func (s *stream) noteRejected(resource, service, reason string) {
	all, key := &s.rejected, rejectionKey{s, resource}
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.byKey == nil {
		all.byKey = map[rejectionKey]Rejection{}
	}
	if _, known := all.byKey[key]; known || len(all.byKey) < maxRejections {
		all.byKey[key], s.hasRejected = Rejection{resource, service, s.address, s.node, truncate(reason)}, true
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
