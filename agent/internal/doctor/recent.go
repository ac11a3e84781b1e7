package doctor

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/rights"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/api"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health/overview"
)

// surveyAge returns how long callers share a survey.
func surveyAge(members int) time.Duration {
	return min(minSurveyAge+time.Duration(members)*surveyAgePerMember, maxSurveyAge)
}

// diagnosisAge returns how long callers with the same permissions share a diagnosis.
func diagnosisAge(v *state.View) time.Duration {
	return min(minDiagnosisAge+time.Duration(v.Catalog.CountNodes()+v.Catalog.CountInstances())*diagnosisAgePerRow, maxDiagnosisAge)
}

// alarm is a fault that a survey has found on a node or on its link to another. Without either, the node has not reported.
type alarm struct{ node, kind, to string }

// alarms returns the faults of a survey. The caller holds the Surveyor's lock.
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

// isOutdated reports whether a survey that has ended cannot vouch for the present members and removals.
func (c *collection) isOutdated(members []gossip.Member, removals []overview.Removal) bool {
	_, early := c.callersOf(removals)
	return c.tentative || len(early) > 0 ||
		slices.ContainsFunc(members, func(m gossip.Member) bool { return time.Since(m.Since) < time.Since(c.started) }) ||
		slices.ContainsFunc(removals, func(r overview.Removal) bool { return c.began.Sub(time.UnixMilli(r.Time)) < 2*lookupGrace })
}

// isOvertaken reports whether something has happened since a survey began that the overview may not show: a server has
// changed, or a host has failed.
func (c *collection) isOvertaken(members []gossip.Member) bool {
	return slices.ContainsFunc(members, func(m gossip.Member) bool {
		return (m.IsServer() || m.Status == gossip.Failed) && time.Since(m.Since) < time.Since(c.started)
	})
}

// dropOutdated makes the next caller begin a new survey if the latest is outdated, and old enough to be repeated.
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

// recent returns the latest survey, or has [Surveyor.Run] begin one. No caller can cancel it for the others.
func (s *Surveyor) recent() *collection {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.dropExpired(); s.latest == nil {
		s.latest = s.newCollection()
		select {
		case s.requests() <- s.latest:
		default: // the agent is stopping, and all members count as not examined
		}
	}
	return s.latest
}

// requests returns the queue of shared surveys. The caller holds mu.
func (s *Surveyor) requests() chan *collection {
	if s.requested == nil {
		s.requested = make(chan *collection, 1)
	}
	return s.requested
}

// dropExpired frees the latest survey once it is too old to share. The caller holds mu.
func (s *Surveyor) dropExpired() {
	if s.latest != nil && time.Since(s.latest.started) >= s.latest.shareFor {
		s.latest = nil
	}
}

// await returns the results of a survey when it ends, or else those that have arrived when ctx is done.
func (s *Surveyor) await(ctx context.Context, c *collection) results {
	select {
	case <-c.done:
	case <-ctx.Done():
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.resultsOf(c)
}

// skipNewcomers names the members that have joined or returned since a survey began.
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

// sharedDiagnosis is the diagnosis of one survey for one set of permissions.
type sharedDiagnosis struct {
	expires       time.Time
	done          chan struct{}
	api.Diagnosis // set before done is closed
}

// examineRecent returns a diagnosis of the latest survey. The caller has just been authorized.
func (d *Doctor) examineRecent(ctx context.Context, f *findings, token string) api.Diagnosis {
	members, view := d.Surveyor.Members.Members(), d.Inspector.Machine.View()
	d.Surveyor.dropOutdated(members, view)
	s, c := d.Surveyor, d.Surveyor.recent()
	shared, isNew := s.diagnosisFor(c, permissionsOf(f.caller), diagnosisAge(view))
	if isNew {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), recentTimeout) // a canceled probe would look like a fault
		defer cancel()
		shared.Diagnosis = d.diagnose(ctx, f, token, func() results { return s.await(ctx, c) })
		close(shared.done)
	}
	<-shared.done
	out := shared.Diagnosis
	if c.isOvertaken(members) {
		out.Unchecked = append(slices.Clip(out.Unchecked), api.Unchecked{Check: checkAll, Reason: "A server or a host has changed since it began."})
	}
	out.Verdict = new(*out.Verdict)
	out.Verdict.AgeSeconds = int(time.Since(c.started) / time.Second)
	out.Verdict.RefreshSeconds = int(max(time.Until(shared.expires), 0)/time.Second) + 1
	return out
}

// diagnosisFor returns the diagnosis for some permissions. If it is new, the caller must complete it.
func (s *Surveyor) diagnosisFor(c *collection, permissions string, shareFor time.Duration) (d *sharedDiagnosis, isNew bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(c.diagnoses, func(_ string, d *sharedDiagnosis) bool { return !time.Now().Before(d.expires) })
	if d = c.diagnoses[permissions]; d != nil {
		return d, false
	}
	d = &sharedDiagnosis{expires: time.Now().Add(shareFor), done: make(chan struct{})}
	if c.partial { // it may lack late reports
		d.expires = c.started.Add(probeTimeout)
	}
	if len(c.diagnoses) < maxDiagnoses {
		c.diagnoses[permissions] = d
	}
	return d, true
}

// permissionsOf returns a value that is equal for callers with the same rules.
func permissionsOf(caller *acl.Asker) string {
	if caller == nil {
		return ""
	}
	return rights.Visibility(caller)
}

// ownReport returns this agent's report for an examination without a server.
func (d *Doctor) ownReport(ctx context.Context, f *findings) Report {
	if last := d.Surveyor.last.Load(); f.recent && last != nil && time.Since(last.began) < minSurveyAge {
		r := last.Report
		r.Now, f.age = d.Surveyor.Now(), time.Since(last.began)
		return r
	}
	return d.Surveyor.report(ctx)
}
