package consumers

import (
	"context"
	"slices"
	"time"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/consumer"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/mvcc"
)

// survey is one request that a server is running: either listing the consumers of a service, or
// waiting until they have its current instances.
type survey struct {
	*Surveyor
	request  consumer.Request
	deadline time.Time
	// denial is the error to return if the selected node has never had the service. It is set only
	// for a caller who has node:write but lacks service:write. Such a caller may ask only about the
	// services of that node.
	denial error
	// service is the last known state of the service. readErr is the error of the latest attempt to
	// read that state, or nil.
	service service
	readErr error

	evidence   evidence
	conclusion conclusion
	// notesAt is when this request last asked the servers which agents read the service.
	notesAt time.Time
	// existed is set once an instance that the request selects is known to exist or to have
	// existed. searched is set once the history has been searched for such an instance.
	existed, searched bool
	// rowCount is the number of consumers that this survey holds in memory. It is included in
	// Surveyor.rows.
	rowCount int
}

// service summarizes the instances of the requested service: the version that clients need, and
// which of the selected instances are still available.
type service struct {
	target    target
	selected  int
	available []consumer.Instance
	// bridged lists the kinds of clients that can still find the selected instances in ZooKeeper,
	// etcd or Kubernetes, from which a bridge copies them.
	bridged []consumer.Exception
}

// describe summarizes a service for the request q. entries are the service's instances, and v is
// their version.
func describe(q *consumer.Request, entries []health.Entry, v consumer.Version) service {
	hasSelector := q.Node != "" || q.ID != ""
	out := service{target: target{Version: v, EmptySuffices: hasSelector || len(entries) == 0, Idle: q.Idle}, available: []consumer.Instance{}}
	hasFailed := false
	for i := range entries {
		e := &entries[i]
		if !selects(q, e.Node.Name, e.Service.ID) {
			continue
		}
		_, available := e.Weight(false)
		out.target.InCatalog = out.target.InCatalog || !available
		hasFailed = hasFailed || (!available && !e.Drained())
		if !hasSelector {
			continue
		}
		out.selected++
		if available && len(out.available) < maxNamed {
			out.available = append(out.available, consumer.Instance{Node: e.Node.Name, ID: e.Service.ID})
		}
	}
	out.target.OnlyDrained = out.target.InCatalog && !hasFailed
	return out
}

// supersedes reports whether s, the service's new state, requires the server to discard the agents'
// reports about the earlier state and start over. That is the case if the last selected instance
// has just become unavailable, or if the cluster was replaced or recovered.
//
// After any other change, clients still need only the earlier version. Otherwise the server could
// wait forever for the clients of a service that changes often.
func (s *service) supersedes(earlier *service) bool {
	return (len(earlier.available) > 0 && len(s.available) == 0) ||
		s.target.Cluster != earlier.target.Cluster || s.target.Recovery != earlier.target.Recovery
}

// run lists the service's consumers or waits for them, and returns the result. It returns an error
// if its first read of the service fails, if the caller is denied, or if ctx is done.
func (s *survey) run(ctx context.Context) (*consumer.Result, error) {
	defer func() { s.rows.Add(-int64(s.rowCount)) }()
	if s.refresh(ctx); s.readErr != nil {
		return nil, s.readErr
	}
	if s.denial != nil && !s.existed {
		return nil, s.denial
	}
	if s.request.Wait == 0 {
		for range listRounds {
			if s.pass(ctx); !s.conclusion.silent {
				break
			}
		}
		return s.result(false), ctx.Err()
	}
	for ; ctx.Err() == nil; s.refresh(ctx) {
		expired := !time.Now().Before(s.deadline)
		if len(s.service.available) == 0 || expired {
			s.pass(ctx)
		}
		// Check again after the grace period. The instances may have become available again
		// meanwhile, for example because the service fails open.
		if s.confirms() && backoff.Sleep(ctx, s.request.Grace) {
			if s.refresh(ctx); s.confirms() {
				return s.result(true), nil
			}
		}
		if expired {
			return s.result(false), ctx.Err()
		}
		backoff.Sleep(ctx, min(roundInterval, time.Until(s.deadline)))
	}
	return nil, ctx.Err()
}

func (s *survey) confirms() bool {
	return s.readErr == nil && s.existed && len(s.service.available) == 0 && len(s.evidence.agents) > 0 && s.conclusion.confirms()
}

// refresh reads the current instances of the service, which requires a leader, and stores any error
// in s.readErr.
func (s *survey) refresh(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, viewTimeout)
	defer cancel()
	view, meta, err := s.Replica.View(ctx, mvcc.ReadOptions{Mode: mvcc.Default})
	s.readErr = err
	if err != nil {
		if ctx.Err() != nil {
			s.readErr = errNoLeader
		}
		return
	}
	s.update(view, meta)
}

// update reads the instances of the service from view. If clients now need a newer version (see
// [service.supersedes]), it discards all reports that the survey has collected from agents.
func (s *survey) update(view *state.View, meta mvcc.Meta) {
	// A wait repeats this read in every round, so use the cache of results.
	answer, err := s.Replica.Answer(view, &health.ServiceQuery{Service: s.request.Service}, nil)
	s.readErr = err
	if err != nil {
		return
	}
	meta.Index, meta.Generation = answer.Changed, view.Generation()
	entries, _ := answer.Value.([]health.Entry)
	next := describe(&s.request, entries, consumer.VersionOf(meta))
	next.bridged = bridgedClients(view.Bridges, &s.request, entries)
	if len(s.evidence.agents) == 0 || next.supersedes(&s.service) {
		s.rows.Add(-int64(s.rowCount))
		s.rowCount, s.notesAt = 0, time.Time{}
		s.evidence = evidence{waits: s.request.Wait > 0, target: next.target, began: time.Now(), agents: map[string]*memberState{}}
	}
	s.service, s.existed = next, s.existed || slices.ContainsFunc(entries, func(e health.Entry) bool { return selects(&s.request, e.Node.Name, e.Service.ID) })
	if !s.existed && !s.searched && s.request.Wait > 0 {
		s.existed, s.searched = hasExisted(view, &s.request), true
	}
}

// hasExisted reports whether q selects an instance that is drained or was recently removed. If q
// selects no instance that has ever existed, it may contain a typing error. Reporting success would
// then let the caller stop the intended instance while it is still in use.
func hasExisted(v *state.View, q *consumer.Request) bool {
	drains, _ := v.Health.Drains(v.Catalog, nil)
	if slices.ContainsFunc(drains, func(s health.DrainStatus) bool {
		t := s.Drain.Target
		return catalog.SameName(t.Service, q.Service) && selects(q, t.Node, t.ServiceID)
	}) {
		return true
	}
	answer, _ := v.Query(&state.Why{Service: q.Service}, nil) // this query never fails
	history := answer.Value.(*state.Reasons)
	return history.GoneTruncated || slices.ContainsFunc(history.Gone, func(r state.Reason) bool { return selects(q, r.Service.Node, r.Service.ID) })
}

func selects(q *consumer.Request, node, id string) bool {
	return (q.ID == "" || q.ID == id) && (q.Node == "" || catalog.SameName(q.Node, node))
}

// pass runs one round of requests: it asks each member from which a first or a newer report is
// needed. The servers' reports can name further agents that read the service, so pass continues
// until those agents have been asked too, or the time is up.
func (s *survey) pass(ctx context.Context) {
	end := s.evidence.began.Add(passTimeout)
	if last := s.deadline.Add(2 * replyTimeout); last.After(end) {
		end = last
	}
	ctx, cancel := context.WithDeadline(ctx, end)
	defer cancel()
	s.judge()
	members := s.conclusion.ask
	if s.conclusion.needsNotes && s.evidence.waits && time.Since(s.notesAt) >= notesInterval {
		members = s.withServers(members)
	}
	for len(members) > 0 && ctx.Err() == nil {
		asked := s.askAll(ctx, members)
		if s.judge(); asked < len(members) {
			return
		}
		members = slices.DeleteFunc(slices.Clone(s.conclusion.ask), func(m gossip.Member) bool { return s.evidence.agents[m.ID] != nil })
	}
}

func (s *survey) judge() {
	s.evidence.now, s.evidence.members = time.Now(), s.Members.Members()
	s.conclusion = s.evidence.judge()
}

// withServers returns the client agents in the given list, plus all servers that are alive.
func (s *survey) withServers(members []gossip.Member) []gossip.Member {
	members = slices.DeleteFunc(slices.Clone(members), func(m gossip.Member) bool { return m.IsServer() })
	for _, m := range s.evidence.members {
		if m.IsServer() && m.Status == gossip.Alive {
			members = append(members, m)
		}
	}
	return members
}

// askAll asks the members for their reports once, and stores the reports. It returns the number of
// members that it asked before ctx was done.
func (s *survey) askAll(ctx context.Context, members []gossip.Member) int {
	agents := s.evidence.agents
	q := question{Service: []byte(s.request.Service), Target: s.evidence.target, Wake: s.evidence.waits}
	due := time.Since(s.notesAt) >= notesInterval
	q.Notes = slices.ContainsFunc(members, func(m gossip.Member) bool {
		return m.IsServer() && (due || agents[m.ID] == nil || agents[m.ID].notes == nil)
	})
	if q.Notes && due {
		s.notesAt = time.Now()
	}
	responded := map[string]bool{}
	count := s.ask(ctx, q, members, func(r *report) {
		responded[r.From] = true
		s.store(r)
	})
	for _, m := range members[:count] {
		if agents[m.ID] == nil {
			agents[m.ID] = &memberState{}
		}
		agents[m.ID].silent = !responded[m.ID]
	}
	return count
}

// store saves an agent's report in place of its previous one. It truncates the report's list of
// consumers to fit the memory limits of the survey and the server.
func (s *survey) store(r *report) {
	a := s.evidence.agents[r.From]
	if a == nil {
		a = &memberState{}
		s.evidence.agents[r.From] = a
	}
	before := 0
	if a.listing != nil {
		before = len(a.listing.Consumers)
	}
	room := min(maxResultRows-s.rowCount, maxCollectedRows-int(s.rows.Load())) + before
	r.Listing.truncate(max(0, min(room, maxReportRows)))
	s.rowCount += len(r.Listing.Consumers) - before
	s.rows.Add(int64(len(r.Listing.Consumers) - before))
	if a.accept(r.Listing, time.Now()); r.Notes != nil {
		a.notes = r.Notes
	}
}
