package clientcache

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
)

// access is the level of permissions that the model's servers give the test's token.
type access int

const (
	noToken access = iota
	readsNothing
	readsAll
)

// serverState is one version of the servers' state. Copies share their maps, which are never modified.
type serverState struct {
	generation mvcc.Generation
	// lineage is the reported lineage without its Age, which is computed from born. Servers before
	// 0.7 report neither.
	lineage mvcc.Lineage
	born    time.Time
	// index is that of the last write, and began that of the last restore or recovery.
	index, began       uint64
	webIndex, aclIndex uint64
	// web maps each node with an instance of the service to whether that instance is passing.
	// confirmed holds the nodes for which the servers can confirm the instance's real state.
	web, confirmed map[string]bool
	token          access
}

func (s serverState) available() (nodes []string) {
	for _, node := range slices.Sorted(maps.Keys(s.web)) {
		if s.web[node] {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

// continuing returns s as it would be after a restore or recovery, at the given index, that started
// from the state source.
func (s serverState) continuing(source serverState, index uint64) serverState {
	s.lineage = mvcc.Lineage{Began: index, Cluster: source.generation.Cluster, First: source.began, Last: source.index}
	s.began, s.index = index, index
	return s
}

func (s serverState) evaluate(token string, q any) (value any, meta mvcc.Meta, err error) {
	meta = mvcc.Meta{KnownLeader: true, Generation: s.generation, Lineage: s.lineage, Index: max(s.webIndex, s.began, 1)}
	meta.Lineage.Age = time.Since(s.born)
	allowed := readsAll
	if token != ownToken {
		allowed = s.token
	}
	if allowed == noToken {
		meta.Index = 0
		return nil, meta, errNoToken
	}
	switch q := q.(type) {
	case *acl.GrantsQuery:
		meta.Index = max(s.aclIndex, s.began, 1)
		return &acl.Granted{Accessor: "x", Open: allowed == readsAll}, meta, nil
	case *health.HeldQuery:
		confirmations := make([]health.Confirmation, len(q.Targets))
		for i, t := range q.Targets {
			if s.confirmed[t.Node] && allowed == readsAll {
				confirmations[i] = map[bool]health.Confirmation{true: health.ConfirmedUp, false: health.ConfirmedDown}[s.web[t.Node]]
			}
		}
		meta.Index = max(s.index, 1)
		return confirmations, meta, nil
	}
	entries := []health.Entry{}
	for _, node := range slices.Sorted(maps.Keys(s.web)) {
		if meta.Filtered = allowed != readsAll; !meta.Filtered {
			entries = append(entries, entriesOn(node+map[bool]string{false: "!"}[s.web[node]])...)
		}
	}
	return entries, meta, nil
}

// queryKind distinguishes the queries of a cache, so that their responses can overtake each other.
type queryKind int

const (
	serviceQuery queryKind = iota
	grantsQuery
	confirmationQuery
	queryKinds
)

func kindOf(q any) queryKind {
	switch q.(type) {
	case *acl.GrantsQuery:
		return grantsQuery
	case *health.HeldQuery:
		return confirmationQuery
	}
	return serviceQuery
}

// callerKey marks the context of the test's own reads, as opposed to the cache's refreshes.
type callerKey struct{}

// modelServers answers reads from a serverState.
type modelServers struct {
	mu      sync.Mutex
	changed chan struct{}
	state   serverState
	old     bool // the servers are before 0.7, and report no lineage
	down    bool
	hung    bool
	// latency applies to all responses of a kind, and delay to the next one. delayedUntil is when the last delay ends.
	latency, delay [queryKinds]time.Duration
	delayedUntil   time.Time
	// followed is the state from which the cache's last refresh of the service was answered. As
	// with a real subscription, the next refresh returns at once if the permissions or the
	// generation have changed since.
	followed serverState
}

// change modifies the servers, and wakes the blocking queries.
func (m *modelServers) change(do func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	do()
	close(m.changed)
	m.changed = make(chan struct{})
}

func (m *modelServers) Read(ctx context.Context, o mvcc.ReadOptions, q any) (value any, meta mvcc.Meta, err error) {
	limit := time.After(o.Wait)
	m.mu.Lock()
	kind, first := kindOf(q), m.state
	follows := kind == serviceQuery && ctx.Value(callerKey{}) == nil
	if follows {
		first = m.followed
	}
	for waiting := o.Index > 0; ; {
		if value, meta, err = m.state.evaluate(o.Token, q); m.down {
			value, meta, err = nil, mvcc.Meta{}, errDown
		}
		if !m.hung && (!waiting || err != nil || meta.Index != o.Index || m.state.token != first.token || m.state.generation != first.generation) {
			break
		}
		changed := m.changed
		m.mu.Unlock()
		select {
		case <-changed:
		case <-limit:
			waiting = false
		case <-ctx.Done():
			return nil, mvcc.Meta{}, ctx.Err()
		}
		m.mu.Lock()
	}
	state := m.state
	if m.old {
		meta.Lineage = mvcc.Lineage{}
	}
	wait := m.latency[kind] + m.delay[kind]
	if m.delay[kind] > 0 {
		m.delay[kind], m.delayedUntil = 0, time.Now().Add(maxDelay)
	}
	m.mu.Unlock()
	select {
	case <-time.After(wait):
	case <-ctx.Done():
		return nil, mvcc.Meta{}, ctx.Err()
	}
	if meta.Mode = o.Mode; follows {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.followed = state
	}
	return value, meta, err
}
