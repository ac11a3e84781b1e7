package doctor

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/muster-sd/muster/agent/cluster/membership"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/transport/method"
	"github.com/muster-sd/muster/internal/mvcc"
)

// respond sends this agent's report to the examiner, which is the server that began the survey. If
// the usual route fails or is slow, it also tries other servers.
func (s *Surveyor) respond(ctx context.Context, to event) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	r := s.report(ctx)
	s.sendLinks(to.survey, r)
	body, err := json.Marshal(response{to.survey, r})
	if err != nil {
		return err
	}
	routes := []func() error{func() error {
		if s.Server {
			return s.deliver(ctx, body, false)
		}
		// A client agent sends the report through the server that it already uses, because a new
		// connection from every agent would overload the examiner.
		_, err := s.Servers.Query(ctx, mvcc.ReadOptions{Mode: mvcc.Stale}, method.Report.Request(body))
		return err
	}}
	for _, id := range s.detours(r) {
		routes = append(routes, func() error {
			_, err := s.Servers.Call(ctx, id, method.Report.Request(body))
			return err
		})
	}
	return firstSuccess(routes)
}

// sendUnsolicited sends the server with the given ID a report that no survey has requested. Such a
// report has no nonce.
func (s *Surveyor) sendUnsolicited(ctx context.Context, id string, r Report) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	body, _ := json.Marshal(response{survey{Server: id}, r})    // strings and numbers always encode
	_, _ = s.Servers.Call(ctx, id, method.Report.Request(body)) // a failure is retried after missInterval
}

// detours returns the IDs of the other live servers that this agent can reach. Each can relay the
// report if the usual route to the examiner is broken. In a pool of more than maxProbers members,
// client agents get no detours.
func (s *Surveyor) detours(r Report) (ids []string) {
	if !s.Server && s.Members.Live() > maxProbers {
		return nil
	}
	for _, m := range s.Members.Servers() {
		if m.Status == gossip.Alive && m.ID != s.Members.ID && !slices.ContainsFunc(r.Links, func(l Link) bool { return l.To == m.Name && l.RPC != "" }) {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// firstSuccess runs the attempts as hedged requests. It starts the next attempt when an earlier one
// fails, or after detourDelay. It returns nil as soon as one attempt succeeds, and otherwise all
// errors joined.
func firstSuccess(attempts []func() error) (err error) {
	results := make(chan error, len(attempts))
	for started, failed := 0, 0; failed < len(attempts); {
		var next <-chan time.Time
		if started < len(attempts) {
			attempt := attempts[started]
			go func() { results <- attempt() }()
			started, next = started+1, time.After(detourDelay)
		}
		select {
		case <-next:
		case result := <-results:
			if result == nil {
				return nil
			}
			failed, err = failed+1, errors.Join(err, result)
		}
	}
	return err
}

// sendLinks tells the examiner by gossip which server ports this agent cannot connect to. The
// report has the same information, but travels over those server ports and may therefore never
// arrive.
func (s *Surveyor) sendLinks(to survey, r Report) {
	examiner, known := s.Members.Server(to.Server)
	for _, l := range r.Links {
		if known && l.RPC != "" {
			payload, _ := json.Marshal(event{survey: to, From: r.Node, Link: l}) // strings always encode
			// If this message is lost too, the examiner reports only that the agent did not
			// respond.
			_ = s.Members.Send(examiner.AddrPort(), membership.EventSurvey, payload)
		}
	}
}

// receiveLink records a broken link that another agent has sent with [Surveyor.sendLinks]. It
// ignores the link if the survey has ended, or if that agent's report has already arrived.
func (s *Surveyor) receiveLink(e event) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.open[e.Nonce]
	if c != nil && c.missing[e.From] && len(c.links[e.From]) < maxLinks && !slices.ContainsFunc(c.links[e.From], func(l Link) bool { return l.To == e.Link.To }) {
		c.links[e.From] = append(c.links[e.From], e.Link)
	}
}
