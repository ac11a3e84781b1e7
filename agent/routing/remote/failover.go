package remote

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/muster-sd/muster/health/prepared"
	"github.com/muster-sd/muster/internal/mvcc"
)

// lookup is the execution of a prepared query in one datacenter.
type lookup struct {
	start    func()        // starts the lookup; later calls do nothing
	done     chan struct{} // closed once the other fields are set
	found    *prepared.Found
	filtered bool
	err      error
}

// Failover executes a prepared query in its failover datacenters, after it has found no instances
// locally. It returns the result of the first datacenter, in the configured order, that has
// instances. The caller must already have rendered the template of q. filtered reports whether ACLs
// removed instances.
//
// Unresponsive datacenters delay the result by at most failoverStagger plus failoverTimeout,
// however many there are. A datacenter that receives the request does not fail over any further.
func (g *Gateway) Failover(ctx context.Context, o mvcc.ReadOptions, q *prepared.Query) (found *prepared.Found, filtered bool) {
	found = &prepared.Found{Service: q.Service.Service, TTL: q.TTL, Ignored: q.Service.IgnoreCheckIDs, Tags: q.Service.Tags}
	others := slices.DeleteFunc(slices.Clone(g.config.Pool.Datacenters()), func(name string) bool { return name == g.config.Datacenter })
	order := q.Service.Failover.Order(others)
	if g.config.State.IsLocalToken(string(q.Token)) { // other datacenters would reject a local token
		found.Failovers = len(order)
		return found, false
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	lookups := map[string]*lookup{}
	for _, name := range order {
		options := mvcc.ReadOptions{Datacenter: name, Token: cmp.Or(string(q.Token), o.Token), Mode: o.Mode, MaxStale: o.MaxStale}
		l := &lookup{done: make(chan struct{})}
		l.start = sync.OnceFunc(func() {
			go func() {
				defer close(l.done)
				l.found, l.filtered, l.err = g.executeRemote(ctx, options, q.Service)
			}()
		})
		lookups[name] = l
	}
	stagger := time.AfterFunc(failoverStagger, func() {
		for _, l := range lookups {
			l.start()
		}
	})
	defer stagger.Stop()
	for _, name := range order {
		found.Failovers++
		l := lookups[name]
		l.start()
		<-l.done
		if l.err != nil {
			cause := mvcc.Error{Code: mvcc.CodeOf(l.err), Text: l.err.Error()}
			found.Failures = append(found.Failures, prepared.Failure{Datacenter: name, Cause: cause})
			continue
		}
		found.Datacenter, found.Entries, filtered = name, l.found.Entries, filtered || l.filtered
		if len(found.Entries) > 0 {
			return found, filtered
		}
	}
	// A listed datacenter can be unknown because its servers are missing from the WAN pool. It may
	// have instances, just like a datacenter that does not respond.
	for _, name := range q.Service.Failover.Listed() {
		if name != g.config.Datacenter && !slices.Contains(others, name) {
			found.Failures = append(found.Failures, prepared.Failure{Datacenter: name, Cause: *errNoPath})
		}
	}
	return found, filtered
}

// executeRemote returns the matching instances in one datacenter.
func (g *Gateway) executeRemote(ctx context.Context, o mvcc.ReadOptions, s prepared.Service) (found *prepared.Found, filtered bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, failoverTimeout)
	defer cancel()
	s.Failover = prepared.Failover{}
	value, meta, err := g.Read(ctx, o, &prepared.ExecuteRemote{Service: s})
	if err != nil && ctx.Err() == context.DeadlineExceeded {
		err = &mvcc.Error{Code: mvcc.Unreachable, Text: fmt.Sprintf("no response within %v", failoverTimeout)}
	}
	if err != nil {
		g.config.Logger.Debug("prepared query failover skipped a datacenter", "datacenter", o.Datacenter, "service", s.Service, "error", err)
		return nil, false, err
	}
	return value.(*prepared.Found), meta.Filtered, nil
}
