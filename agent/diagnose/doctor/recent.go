package doctor

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/muster-sd/muster/agent/auth/enforce"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health/overview"
)

// surveyAge returns how long a survey is cached in a cluster with the given number of live members.
func surveyAge(members int) time.Duration {
	return min(minSurveyAge+time.Duration(members)*surveyAgePerMember, maxSurveyAge)
}

// diagnosisAge returns how long a diagnosis is cached for callers with the same permissions.
func diagnosisAge(v *state.View) time.Duration {
	return min(minDiagnosisAge+time.Duration(v.Catalog.CountNodes()+v.Catalog.CountInstances())*diagnosisAgePerRow, maxDiagnosisAge)
}

// alarm identifies a problem that a survey has found on a node, so that consecutive surveys can be
// compared. There are four forms:
//
//   - For a fault on the node, kind is the fault's kind.
//   - For a broken link, to names the member at the other end.
//   - For any other problem in the node's report, to equals node.
//   - If the node sent no report, both kind and to are empty.
type alarm struct{ node, kind, to string }

// alarms returns the set of problems that the survey has found. The caller must hold Surveyor.mu.
func (c *collection) alarms() map[alarm]bool {
	all := map[alarm]bool{}
	for node := range c.missing {
		all[alarm{node: node}] = true
	}
	for node, r := range c.reports {
		for _, l := range r.Links {
			all[alarm{node: node, to: l.To}] = true
		}
		for _, f := range r.Faults {
			if f.severity() != remark {
				all[alarm{node: node, kind: f.Kind}] = true
			}
		}
		if r.Unfinished || r.Tokens.Untested || r.Cache.Stale+len(r.Cache.Held)+r.RejectedCount > 0 || r.JoinError != "" {
			all[alarm{node: node, to: node}] = true
		}
	}
	return all
}

// isOutdated reports whether a finished survey should be repeated early. That is the case if it
// found a new problem, if a member's status has changed since it began, or if a service lost its
// last instance too recently to tell whether clients still need it. A new problem may have been
// temporary, for example because an agent was restarting just then. A survey that found refusing
// agents is repeated early too, because a refusal can end without a change of any member's status.
func (c *collection) isOutdated(members []gossip.Member, removals []overview.Removal) bool {
	_, early := c.callersOf(removals)
	return c.tentative || len(early) > 0 || c.foundRefusal() ||
		slices.ContainsFunc(members, func(m gossip.Member) bool { return time.Since(m.Since) < time.Since(c.started) }) ||
		slices.ContainsFunc(removals, func(r overview.Removal) bool { return c.began.Sub(time.UnixMilli(r.Time)) < 2*lookupGrace })
}

// isOvertaken reports whether a server's status has changed, or any member has failed, since the
// survey began. Neither the survey nor the health overview is certain to show such a change.
func (c *collection) isOvertaken(members []gossip.Member) bool {
	return slices.ContainsFunc(members, func(m gossip.Member) bool {
		return (m.IsServer() || m.Status == gossip.Failed) && time.Since(m.Since) < time.Since(c.started)
	})
}

// dropOutdated expires the cached survey if it is outdated, so that the next caller starts a new
// one. It keeps a survey that is still running or has only just finished; see repeatFactor.
func (s *Surveyor) dropOutdated(members []gossip.Member, v *state.View) {
	s.mu.Lock()
	c := s.latest
	due := c != nil && !c.partial && time.Since(c.started) >= c.shareFor/repeatFactor
	s.mu.Unlock()
	if due && c.isOutdated(members, append(v.Removals(), v.TagRemovals(c.began.Add(-2*watchGrace).UnixMilli())...)) {
		s.mu.Lock()
		defer s.mu.Unlock()
		c.shareFor = 0
	}
}

// recent returns the cached survey, which may still be running. If there is none, it asks
// [Surveyor.Run] to start one. The survey does not run in the caller's goroutine, so that one
// caller cannot cancel it for all others.
func (s *Surveyor) recent() *collection {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.dropExpired(); s.latest == nil {
		s.latest = s.newCollection()
		select {
		case s.requests() <- s.latest:
		default:
			// The queue of surveys to start is full only if the agent is stopping. This survey then
			// never runs, and all members count as not examined.
		}
	}
	return s.latest
}

// requests returns the channel through which [Surveyor.Run] receives the surveys that it must
// start. The caller must hold s.mu.
func (s *Surveyor) requests() chan *collection {
	if s.requested == nil {
		s.requested = make(chan *collection, 1)
	}
	return s.requested
}

// dropExpired discards the cached survey if its cache time has passed. The caller must hold s.mu.
func (s *Surveyor) dropExpired() {
	if s.latest != nil && time.Since(s.latest.started) >= s.latest.shareFor {
		s.latest = nil
	}
}

// await waits for a survey to end, and returns its results. If ctx is done first, it returns the
// results that have arrived so far.
func (s *Surveyor) await(ctx context.Context, c *collection) results {
	select {
	case <-c.done:
	case <-ctx.Done():
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.resultsOf(c)
}

// skipNewcomers records as not examined the live members that were not alive when the survey began.
// surveyed is the member list from that time.
func (f *findings) skipNewcomers(members, surveyed []gossip.Member) {
	asked := make(map[string]bool, len(surveyed))
	for _, m := range surveyed {
		asked[m.Name] = m.Status == gossip.Alive
	}
	var names []string
	for _, m := range members {
		if m.Status == gossip.Alive && !asked[m.Name] && f.sees(acl.Node, m.Name) {
			names = append(names, m.Name)
		}
	}
	if len(names) > 0 {
		f.skip(checkAgent, "These agents joined after the examination began, and were not examined: %s.", nameList(names))
	}
}

// sharedDiagnosis is a cached diagnosis of one survey, for all callers with the same permissions.
type sharedDiagnosis struct {
	expires           time.Time
	done              chan struct{}
	apitype.Diagnosis // set before done is closed
}

// examineRecent returns a diagnosis of the cached survey, and reuses a cached diagnosis if one
// exists for the same permissions. The caller must have authorized the request.
//
// The cached survey is not filtered by ACLs. The diagnosis combines it with the current catalog and
// the current state of the servers.
func (d *Doctor) examineRecent(ctx context.Context, f *findings, token string) apitype.Diagnosis {
	members, view := d.Surveyor.Members.Members(), d.Inspector.Machine.View()
	d.Surveyor.dropOutdated(members, view)
	s, c := d.Surveyor, d.Surveyor.recent()
	shared, isNew := s.diagnosisFor(c, permissionsOf(f.caller), diagnosisAge(view))
	if isNew {
		// Ignore the caller's cancellation. Other callers share this diagnosis, in which a canceled
		// probe would look like a fault.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), recentTimeout)
		defer cancel()
		shared.Diagnosis = d.diagnose(ctx, f, token, func() results { return s.await(ctx, c) })
		close(shared.done)
	}
	<-shared.done
	out := shared.Diagnosis
	if c.isOvertaken(members) {
		out.Unchecked = append(slices.Clip(out.Unchecked), apitype.Unchecked{Check: checkAll, Reason: "A server or a host has changed since it began."})
	}
	out.Verdict = new(*out.Verdict)
	out.Verdict.AgeSeconds = int(time.Since(c.started) / time.Second)
	out.Verdict.RefreshSeconds = int(max(time.Until(shared.expires), 0)/time.Second) + 1
	return out
}

// diagnosisFor returns the cached diagnosis of survey c for the given permissions. If there is
// none, it creates an empty one and sets isNew. The caller must then fill in d.Diagnosis and close
// d.done.
func (s *Surveyor) diagnosisFor(c *collection, permissions string, shareFor time.Duration) (d *sharedDiagnosis, isNew bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(c.diagnoses, func(_ string, d *sharedDiagnosis) bool { return !time.Now().Before(d.expires) })
	if d = c.diagnoses[permissions]; d != nil {
		return d, false
	}
	d = &sharedDiagnosis{expires: time.Now().Add(shareFor), done: make(chan struct{})}
	// The survey is still running, and this diagnosis may miss late reports. Cache it only until
	// the survey times out.
	if c.partial {
		d.expires = c.started.Add(probeTimeout)
	}
	if len(c.diagnoses) < maxDiagnoses {
		c.diagnoses[permissions] = d
	}
	return d, true
}

// permissionsOf returns a cache key that is equal for callers with the same ACL rules.
func permissionsOf(caller *acl.Authorizer) string {
	if caller == nil {
		return ""
	}
	return enforce.Visibility(caller)
}

// ownReport returns this agent's report, for an examination that cannot survey other agents. If the
// caller accepts a recent result, it reuses a report that is younger than minSurveyAge.
func (d *Doctor) ownReport(ctx context.Context, f *findings) Report {
	if last := d.Surveyor.last.Load(); f.recent && last != nil && time.Since(last.began) < minSurveyAge {
		r := last.Report
		r.Now, f.age = d.Surveyor.Now(), time.Since(last.began)
		return r
	}
	return d.Surveyor.report(ctx)
}
