package doctor

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/agent/forward"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/internal/method"
	"github.com/muster-sd/muster/agent/membership"
	"github.com/muster-sd/muster/agent/rpc"
	"github.com/muster-sd/muster/agent/version"
	"github.com/muster-sd/muster/kv/mvcc"
)

// survey identifies a request for the reports of all agents. It is the payload of a gossip event.
type survey struct {
	// Server is the ID of the server that collects the reports.
	Server string
	Nonce  string
}

// response is the body of [method.Report].
type response struct {
	Survey survey
	Report Report
}

// received is a report with the bounds of the offset of the agent's clock from this server's.
type received struct {
	Report
	minOffset, maxOffset time.Duration
}

// collection is a survey in progress.
type collection struct {
	began    time.Time
	missing  map[string]bool
	reports  map[string]received
	complete chan struct{}
}

// Inbox holds the surveys that an agent has yet to respond to.
type Inbox chan survey

// NewInbox returns an empty inbox.
func NewInbox() Inbox { return make(Inbox, maxPendingSurveys) }

// Hear accepts the payload of a gossip event. It never blocks: the sender repeats a dropped survey.
func (i Inbox) Hear(payload []byte) {
	var s survey
	if json.Unmarshal(payload, &s) == nil {
		select {
		case i <- s:
		default:
		}
	}
}

// Surveyor sends this agent's report on request. On a server, it also collects the reports of all agents.
type Surveyor struct {
	Inbox   Inbox
	Members *membership.Members
	Servers *forward.Store
	Server  bool
	// Report returns this agent's report, and Now its wall clock.
	Report func(context.Context) Report
	Now    func() time.Time

	mu   sync.Mutex
	open map[string]*collection // by nonce
}

func (s *Surveyor) report(ctx context.Context) Report {
	r := s.Report(ctx)
	r.trim()
	r.Now = s.Now()
	return r
}

// Run responds to surveys until ctx is done. It does so concurrently, because a collector may be unreachable.
func (s *Surveyor) Run(ctx context.Context) error {
	var (
		responses sync.WaitGroup
		slots     = make(chan struct{}, maxPendingSurveys)
		delivered atomic.Pointer[survey]
	)
	defer responses.Wait()
	for {
		select {
		case <-ctx.Done():
			return nil
		case next := <-s.Inbox:
			if last := delivered.Load(); last != nil && *last == next || len(slots) == cap(slots) {
				continue
			}
			slots <- struct{}{}
			responses.Go(func() {
				if s.respond(ctx, next) == nil {
					delivered.Store(&next)
				}
				<-slots
			})
		}
	}
}

// respond sends the report. A client agent uses its current server, because a connection from every agent
// would overload the collector.
func (s *Surveyor) respond(ctx context.Context, to survey) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	body, err := json.Marshal(response{to, s.report(ctx)})
	switch {
	case err != nil:
	case s.Server:
		err = s.deliver(ctx, body)
	default:
		_, err = s.Servers.Query(ctx, mvcc.ReadOptions{Mode: mvcc.Stale}, method.Report.Request(body))
	}
	return err
}

// Answer serves [method.Report].
func (s *Surveyor) Answer(ctx context.Context, _ *rpc.QueryRequest, body []byte, send func(rpc.Reply) error) error {
	ctx, cancel := context.WithTimeout(ctx, relayTimeout)
	defer cancel()
	if err := s.deliver(ctx, body); err != nil {
		// An unreachable collector must not make the client agent distrust this server.
		return &mvcc.Error{Code: mvcc.Invalid, Text: "cannot deliver the report: " + err.Error()}
	}
	return send(rpc.Reply{})
}

// deliver adds a response to its collection, or passes it to the server that has it.
func (s *Surveyor) deliver(ctx context.Context, body []byte) error {
	if len(body) > maxReportBytes {
		return fmt.Errorf("it has %d bytes; the limit is %d", len(body), maxReportBytes)
	}
	var r response
	if err := json.Unmarshal(body, &r); err != nil {
		return err
	}
	if r.Survey.Server != s.Members.ID {
		_, err := s.Servers.Call(ctx, r.Survey.Server, method.Report.Request(body))
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if c := s.open[r.Survey.Nonce]; c != nil && c.missing[r.Report.Node] {
		// The agent read its clock after the survey began, and before now.
		c.reports[r.Report.Node] = received{r.Report, r.Report.Now.Sub(s.Now()), r.Report.Now.Sub(c.began)}
		if delete(c.missing, r.Report.Node); len(c.missing) == 0 {
			close(c.complete)
		}
	}
	return nil
}

// collect returns the reports of the live members by name, once all have arrived or ctx is done.
func (s *Surveyor) collect(ctx context.Context, members []gossip.Member) map[string]received {
	c := &collection{began: s.Now(), missing: map[string]bool{}, reports: map[string]received{}, complete: make(chan struct{})}
	for _, m := range members {
		if m.Status == gossip.Alive && m.Tags[version.Tag] != "" {
			c.missing[m.Name] = true
		}
	}
	request := survey{s.Members.ID, rand.Text()}
	s.mu.Lock()
	if s.open == nil {
		s.open = map[string]*collection{}
	}
	s.open[request.Nonce] = c
	s.mu.Unlock()
	defer func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.open, request.Nonce)
	}()

	payload, _ := json.Marshal(request) // two strings always encode
	again := time.NewTicker(rebroadcastInterval)
	defer again.Stop()
	for s.Members.Pool.Broadcast(membership.EventSurvey, payload) == nil {
		select {
		case <-again.C:
		case <-c.complete:
			return c.reports
		case <-ctx.Done():
			return c.reports
		}
	}
	return c.reports
}
