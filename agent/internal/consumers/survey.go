package consumers

import (
	"context"
	"slices"
	"time"

	"github.com/muster-sd/muster/agent/backoff"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/consumer"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/kv/mvcc"
)

// survey is one list or wait on a server.
type survey struct {
	*Surveyor
	request  consumer.Request
	deadline time.Time
	// denial is the error for a caller whose permission covers only the services of the selected node, or nil.
	denial error
	// service is the last known state of the service, and fault why no newer one is known.
	service service
	fault   error

	evidence evidence
	verdict  verdict
	// notesAt is when the servers were last asked for their notes.
	notesAt time.Time
	// existed is set once the selected instances are known to exist or to have existed. searched is set once the
	// history has been searched for them.
	existed, searched bool
	// held is the survey's part of Surveyor.rows.
	held int
}

// service is the state of a service, as far as it concerns a request.
type service struct {
	target    target
	selected  int
	available []consumer.Instance
	// bridged names the clients that find the selected instances in the sources of their bridges.
	bridged []consumer.Exception
}

// describe returns the state of a service with these entries and this version.
func describe(q *consumer.Request, entries []health.Entry, v consumer.Version) service {
	hasSelector := q.Node != "" || q.ID != ""
	out := service{target: target{Version: v, EmptySuffices: hasSelector || len(entries) == 0, Idle: q.Idle}, available: []consumer.Instance{}}
	for i := range entries {
		e := &entries[i]
		if !selects(q, e.Node.Name, e.Service.ID) {
			continue
		}
		_, available := e.Weight(false)
		out.target.InCatalog = out.target.InCatalog || !available
		if !hasSelector {
			continue
		}
		out.selected++
		if available && len(out.available) < maxNamed {
			out.available = append(out.available, consumer.Instance{Node: e.Node.Name, ID: e.Service.ID})
		}
	}
	return out
}

// supersedes reports whether the reports about an earlier state of the service no longer count. Other changes keep the
// target, or a service that changes often could never be confirmed.
func (s *service) supersedes(earlier *service) bool {
	return (len(earlier.available) > 0 && len(s.available) == 0) ||
		s.target.Cluster != earlier.target.Cluster || s.target.Recovery != earlier.target.Recovery
}

// run lists or waits. It returns an error if it never had the state of the service.
func (s *survey) run(ctx context.Context) (*consumer.Result, error) {
	defer func() { s.rows.Add(-int64(s.held)) }()
	if s.refresh(ctx); s.fault != nil {
		return nil, s.fault
	}
	if s.denial != nil && !s.existed {
		return nil, s.denial
	}
	if s.request.Wait == 0 {
		for range listRounds {
			if s.pass(ctx); !s.verdict.silent {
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
		// The instances may have returned during the grace period, for example because the service fails open.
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
	return s.fault == nil && s.existed && len(s.service.available) == 0 && len(s.evidence.agents) > 0 && s.verdict.confirms()
}

// refresh reads the state of the service from the leader, and starts over if the reports no longer count.
func (s *survey) refresh(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, viewTimeout)
	defer cancel()
	view, meta, err := s.Replica.View(ctx, mvcc.ReadOptions{Mode: mvcc.Default})
	s.fault = err
	if err != nil {
		if ctx.Err() != nil {
			s.fault = errNoLeader
		}
		return
	}
	answer, err := view.Answer(&health.ServiceQuery{Service: s.request.Service}, nil)
	s.fault = err
	if err != nil {
		return
	}
	meta.Index, meta.Generation = answer.Changed, view.Generation()
	entries, _ := answer.Value.([]health.Entry)
	next := describe(&s.request, entries, consumer.VersionOf(meta))
	next.bridged = bridgedClients(view.Bridges, &s.request, entries)
	if len(s.evidence.agents) == 0 || next.supersedes(&s.service) {
		s.rows.Add(-int64(s.held))
		s.held, s.notesAt = 0, time.Time{}
		s.evidence = evidence{waits: s.request.Wait > 0, target: next.target, began: time.Now(), agents: map[string]*asked{}}
	}
	s.service, s.existed = next, s.existed || slices.ContainsFunc(entries, func(e health.Entry) bool { return selects(&s.request, e.Node.Name, e.Service.ID) })
	if !s.existed && !s.searched && s.request.Wait > 0 {
		s.existed, s.searched = hasExisted(view, &s.request), true
	}
}

// hasExisted reports whether a request selects an instance that is drained or was removed recently. Otherwise
// it may have a typing error, and a confirmation would let its caller stop an instance that is in use.
func hasExisted(v *state.View, q *consumer.Request) bool {
	drains, _ := v.Health.Drains(v.Catalog, nil)
	if slices.ContainsFunc(drains, func(s health.DrainStatus) bool {
		t := s.Drain.Target
		return catalog.SameName(t.Service, q.Service) && selects(q, t.Node, t.ServiceID)
	}) {
		return true
	}
	answer, _ := v.Answer(&state.Why{Service: q.Service}, nil) // it cannot fail
	history := answer.Value.(*state.Reasons)
	return history.GoneCut || slices.ContainsFunc(history.Gone, func(r state.Reason) bool { return selects(q, r.Service.Node, r.Service.ID) })
}

func selects(q *consumer.Request, node, id string) bool {
	return (q.ID == "" || q.ID == id) && (q.Node == "" || catalog.SameName(q.Node, node))
}

// pass asks the members whose reports are needed, and then those that their reports make necessary.
func (s *survey) pass(ctx context.Context) {
	end := s.evidence.began.Add(passTimeout)
	if last := s.deadline.Add(2 * replyTimeout); last.After(end) {
		end = last
	}
	ctx, cancel := context.WithDeadline(ctx, end)
	defer cancel()
	s.judge()
	members := s.verdict.ask
	if s.verdict.needsNotes && s.evidence.waits && time.Since(s.notesAt) >= notesInterval {
		members = s.withServers(members)
	}
	for len(members) > 0 && ctx.Err() == nil {
		asked := s.askAll(ctx, members)
		if s.judge(); asked < len(members) {
			return
		}
		members = slices.DeleteFunc(slices.Clone(s.verdict.ask), func(m gossip.Member) bool { return s.evidence.agents[m.ID] != nil })
	}
}

func (s *survey) judge() {
	s.evidence.now, s.evidence.members = time.Now(), s.Members.Members()
	s.verdict = s.evidence.judge()
}

// withServers adds the servers that can send notes to a list of members.
func (s *survey) withServers(members []gossip.Member) []gossip.Member {
	members = slices.DeleteFunc(slices.Clone(members), func(m gossip.Member) bool { return m.IsServer() })
	for _, m := range s.evidence.members {
		if m.IsServer() && m.Status == gossip.Alive && recordsConsumers(&m) {
			members = append(members, m)
		}
	}
	return members
}

// askAll runs one round, and returns the number of members that it had time for.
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
			agents[m.ID] = &asked{}
		}
		agents[m.ID].silent = !responded[m.ID]
	}
	return count
}

// store replaces an agent's report, and truncates the new one to the memory that is left.
func (s *survey) store(r *report) {
	a := s.evidence.agents[r.From]
	if a == nil {
		a = &asked{}
		s.evidence.agents[r.From] = a
	}
	before := 0
	if a.listing != nil {
		before = len(a.listing.Consumers)
	}
	room := min(maxResultRows-s.held, maxCollectedRows-int(s.rows.Load())) + before
	r.Listing.truncate(max(0, min(room, maxReportRows)))
	s.held += len(r.Listing.Consumers) - before
	s.rows.Add(int64(len(r.Listing.Consumers) - before))
	if a.accept(r.Listing, time.Now()); r.Notes != nil {
		a.notes = r.Notes
	}
}
