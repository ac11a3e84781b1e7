package doctor

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/internal/method"
	"github.com/muster-sd/muster/agent/membership"
	"github.com/muster-sd/muster/kv/mvcc"
)

// respond sends this agent's report to the examiner.
func (s *Surveyor) respond(ctx context.Context, to event) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	r := s.report(ctx)
	if to.WantsLinks {
		s.sendLinks(to.survey, r)
	}
	body, err := json.Marshal(response{to.survey, r})
	if err != nil {
		return err
	}
	routes := []func() error{func() error {
		if s.Server {
			return s.deliver(ctx, body, false)
		}
		// Its current server, because a connection from every agent would overload the examiner.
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

// sendUnasked sends a server a report without a nonce. Servers before 0.8 discard it.
func (s *Surveyor) sendUnasked(ctx context.Context, id string, r Report) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	body, _ := json.Marshal(response{survey{Server: id}, r})    // strings and numbers always encode
	_, _ = s.Servers.Call(ctx, id, method.Report.Request(body)) // the next interval repeats it
}

// detours returns the servers through which a report can avoid a broken link.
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

// firstSuccess starts each attempt when an earlier one fails or is slow, until one succeeds.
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

// sendLinks sends the broken links to server ports by gossip, because they may keep the report from arriving.
func (s *Surveyor) sendLinks(to survey, r Report) {
	examiner, known := s.Members.Server(to.Server)
	for _, l := range r.Links {
		if known && l.RPC != "" {
			payload, _ := json.Marshal(event{survey: to, From: r.Node, Link: l})     // strings always encode
			_ = s.Members.Send(examiner.AddrPort(), membership.EventSurvey, payload) // without it, the agent counts as silent
		}
	}
}

// receiveLink adds a link from [Surveyor.sendLinks] to its collection.
func (s *Surveyor) receiveLink(e event) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.open[e.Nonce]
	if c != nil && c.missing[e.From] && len(c.links[e.From]) < maxLinks && !slices.ContainsFunc(c.links[e.From], func(l Link) bool { return l.To == e.Link.To }) {
		c.links[e.From] = append(c.links[e.From], e.Link)
	}
}
