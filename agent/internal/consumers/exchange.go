package consumers

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/muster-sd/muster/agent/access"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/internal/method"
	"github.com/muster-sd/muster/agent/internal/route"
	"github.com/muster-sd/muster/agent/membership"
	"github.com/muster-sd/muster/agent/replica"
	"github.com/muster-sd/muster/agent/rpc"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/kv/mvcc"
)

// question is the payload of [membership.EventConsumers].
type question struct {
	// Server is the node ID of the server that collects the reports, and Nonce identifies its round.
	Server, Nonce string
	// To is the node ID of the recipient. Another agent may have taken over its address.
	To string
	// Service is not a string, so that its encoded size does not depend on its characters.
	Service []byte
	Target  target
	// Wake is set by a wait. Notes asks a server for its readers.
	Wake, Notes bool
	// Recheck asks for the findings of checks instead of consumers.
	Recheck *recheck `json:",omitempty"`
}

// report is the body of [method.ConsumerReport].
type report struct {
	Server, Nonce string
	// From is the node ID of the sender.
	From    string
	Listing listing
	Notes   *notes `json:",omitempty"`
	// Findings is nil unless they were asked for, and the agent supports that.
	Findings map[string]check.Finding `json:",omitzero"`
}

// Inbox holds the questions that an agent has yet to respond to.
type Inbox chan []byte

// NewInbox returns an empty inbox.
func NewInbox() Inbox { return make(Inbox, maxPendingQuestions) }

// Hear accepts the payload of a gossip event. It never blocks: the server repeats a dropped question.
func (i Inbox) Hear(payload []byte) {
	select {
	case i <- payload:
	default:
	}
}

// Config holds the parts of an agent that a [Surveyor] uses.
type Config struct {
	Table   *Table
	Inbox   Inbox
	Members *membership.Members
	Router  route.Router
	// Access is nil without ACLs.
	Access *access.Access
	// Replica and Readers are nil on a client agent.
	Replica *replica.Store
	Readers *Readers
	// ServesXDS is set if the agent has an xDS port.
	ServesXDS bool
	// Findings rechecks an instance or all checks, on a shared node or else the agent's own. DNSTTL returns the
	// configured TTL of a service. Both must be set before [Surveyor.Run].
	Findings func(sharedNode, id string, since time.Time) map[string]check.Finding
	DNSTTL   func(service string) time.Duration
}

// Surveyor reports an agent's consumers on request. On a server, it also collects those of other agents.
type Surveyor struct {
	Config
	pace *rate.Limiter
	// surveys counts the running surveys, and rows the consumers that they hold.
	surveys, rows atomic.Int64

	mu     sync.Mutex
	rounds map[string]*round // by nonce
}

// round is one question to several members.
type round struct {
	// missing holds the node IDs of those that have not responded. complete is closed when none is left.
	missing  map[string]bool
	complete chan struct{}
	accept   func(*report)
}

// NewSurveyor returns a Surveyor, which responds to questions during [Surveyor.Run].
func NewSurveyor(c Config) *Surveyor {
	s := &Surveyor{Config: c, pace: rate.NewLimiter(asksPerSecond, askBurst), rounds: map[string]*round{}}
	if c.Replica != nil {
		s.Router.Handler = s.Answer
	}
	return s
}

// Run responds to questions until ctx is done. It does so concurrently, because a server may be unreachable.
func (s *Surveyor) Run(ctx context.Context) error {
	var responses sync.WaitGroup
	defer responses.Wait()
	slots := make(chan struct{}, maxResponses)
	for {
		select {
		case <-ctx.Done():
			return nil
		case payload := <-s.Inbox:
			slots <- struct{}{}
			responses.Go(func() {
				s.respond(ctx, payload)
				<-slots
			})
		}
	}
}

// respond sends a report. It ignores errors, because the server asks again.
func (s *Surveyor) respond(ctx context.Context, payload []byte) {
	var q question
	if json.Unmarshal(payload, &q) != nil || len(q.Service) == 0 || q.To != s.Members.ID {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, deliverTimeout)
	defer cancel()
	body, _ := json.Marshal(s.report(&q)) // these types always encode
	if s.Replica != nil {
		_ = s.deliver(ctx, body)
		return
	}
	// The agent's usual server relays the report, which saves a connection. One of an earlier release rejects it.
	servers, request := s.Router.Servers, method.ConsumerReport.Request(body)
	_, err := servers.Ask(ctx, rpc.QueryRequest{From: s.Members.ID, Options: mvcc.ReadOptions{Mode: mvcc.Stale}, Short: true, Query: request})
	if mvcc.CodeOf(err) == mvcc.Invalid {
		_, _ = servers.Call(ctx, q.Server, request)
	}
}

func (s *Surveyor) report(q *question) *report {
	r := &report{Server: q.Server, Nonce: q.Nonce, From: s.Members.ID}
	if c := q.Recheck; c != nil {
		r.Findings = s.Findings(c.SharedNode, c.ID, time.Now().Add(-c.MaxAge))
		return r
	}
	if q.Notes && s.Replica != nil {
		applied := s.Replica.Machine.View().Index
		r.Notes = s.Readers.of(string(q.Service))
		r.Notes.Applied = applied
	}
	r.Listing = s.Table.list(string(q.Service), q.Target, q.Wake)
	r.Listing.TTL = max(r.Listing.TTL, s.DNSTTL(string(q.Service)))
	if uptime := s.Table.now(); s.ServesXDS && uptime < reconnectTime {
		r.Listing.XDSUptime = max(uptime, 1)
	}
	return r
}

// AnswerReport serves [method.ConsumerReport].
func (s *Surveyor) AnswerReport(ctx context.Context, _ *rpc.QueryRequest, body []byte, send func(rpc.Reply) error) error {
	ctx, cancel := context.WithTimeout(ctx, replyTimeout/2) // before the sender gives up on this server
	defer cancel()
	if err := s.deliver(ctx, body); err != nil {
		// An unreachable collector must not make the client agent distrust this server.
		return &mvcc.Error{Code: mvcc.Invalid, Text: "cannot deliver the report: " + err.Error()}
	}
	return send(rpc.Reply{})
}

// deliver adds a report to its round, or passes it to the server that runs it.
func (s *Surveyor) deliver(ctx context.Context, body []byte) error {
	if len(body) > maxReportBytes {
		return fmt.Errorf("it has %d bytes; the limit is %d", len(body), maxReportBytes)
	}
	var r report
	if err := json.Unmarshal(body, &r); err != nil {
		return err
	}
	if r.Server != s.Members.ID {
		_, err := s.Router.Servers.Call(ctx, r.Server, method.ConsumerReport.Request(body))
		return err
	}
	s.receive(&r)
	return nil
}

func (s *Surveyor) receive(r *report) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if open := s.rounds[r.Nonce]; open != nil && open.missing[r.From] {
		open.accept(r)
		if delete(open.missing, r.From); len(open.missing) == 0 {
			close(open.complete)
		}
	}
}

// ask sends a question to members until ctx is done, and returns how many it has asked. It calls accept for each report
// that arrives in time, one at a time and not after it has returned.
func (s *Surveyor) ask(ctx context.Context, q question, members []gossip.Member, accept func(*report)) (asked int) {
	q.Server, q.Nonce = s.Members.ID, rand.Text()
	open := &round{missing: make(map[string]bool, len(members)), complete: make(chan struct{}), accept: accept}
	for _, m := range members {
		open.missing[m.ID] = true
	}
	s.mu.Lock()
	s.rounds[q.Nonce] = open
	s.mu.Unlock()
	defer func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.rounds, q.Nonce)
	}()

	for _, m := range members {
		if m.ID == s.Members.ID {
			s.receive(s.report(&q))
		} else if s.pace.Wait(ctx) != nil {
			break
		} else {
			q.To = m.ID
			payload, _ := json.Marshal(q)                                              // these types always encode
			_ = s.Members.SendNotice(m.AddrPort(), membership.EventConsumers, payload) // a failure counts as silence
		}
		asked++
	}
	select {
	case <-open.complete:
	case <-time.After(replyTimeout):
	case <-ctx.Done():
	}
	return asked
}
