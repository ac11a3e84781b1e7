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

	"github.com/muster-sd/muster/agent/auth/access"
	"github.com/muster-sd/muster/agent/cluster/membership"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/local"
	"github.com/muster-sd/muster/agent/local/sharednode"
	"github.com/muster-sd/muster/agent/replica"
	"github.com/muster-sd/muster/agent/routing/route"
	"github.com/muster-sd/muster/agent/transport/method"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/dnsserver"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/internal/mvcc"
)

// question is the gossip message with which a server asks one agent for its report. It is the
// payload of [membership.EventConsumers].
type question struct {
	// Server is the node ID of the server that collects the reports. Nonce identifies the round of
	// requests to which the report belongs.
	Server, Nonce string
	// To is the node ID of the intended recipient. Other agents ignore the message, which matters
	// if one of them has taken over the recipient's address.
	To string
	// Service is the service's name. It is a byte slice so that JSON encodes it as base64. As a
	// string, a name with many escaped characters could make the gossip message too large.
	Service []byte
	Target  target
	// Wake asks the agent to end the blocking queries whose clients have an outdated instance list.
	// It is set if the server waits for the consumers. Notes asks a server to also report which
	// agents read the service; see [Readers].
	Wake, Notes bool
	// Recheck, if it is set, asks for fresh results of health checks instead of consumers.
	Recheck *recheck `json:",omitempty"`
}

// report is an agent's response to a server's request for its consumers. It is the body of the RPC
// [method.ConsumerReport].
type report struct {
	Server, Nonce string
	// From is the node ID of the sender.
	From    string
	Listing listing
	Notes   *notes `json:",omitempty"`
	// Findings holds fresh results of health checks, by check ID. It is nil unless the server asked
	// for them, and the agent's release supports that.
	Findings map[string]check.Finding `json:",omitzero"`
}

// Inbox queues the encoded requests from servers until [Surveyor.Run] responds to them.
type Inbox chan []byte

// NewInbox returns an empty inbox.
func NewInbox() Inbox { return make(Inbox, maxPendingQuestions) }

// Hear queues the payload of a gossip event. It never blocks. If the inbox is full, it drops the
// event, which is safe because the server repeats its request.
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
	// Access is nil if ACLs are disabled.
	Access *access.Access
	Local  *local.Registry
	// Replica, Readers, Shared and SharedTimers are nil on a client agent.
	Replica      *replica.Store
	Readers      *Readers
	Shared       *sharednode.Member
	SharedTimers *sharednode.Timers
	// DNS is nil if the agent serves no DNS.
	DNS *dnsserver.Server
	// ServesXDS is set if the agent has an xDS port.
	ServesXDS bool
}

// Surveyor reports an agent's consumers on request. On a server, it also collects those of other agents.
type Surveyor struct {
	Config
	pace *rate.Limiter
	// surveys counts the requests for consumers that this server is handling. rows counts the
	// consumers that those requests keep in memory.
	surveys, rows atomic.Int64

	mu     sync.Mutex
	rounds map[string]*round // rounds that are waiting for reports, by nonce
}

// round tracks one request that a server has sent to several members, while it waits for their
// reports.
type round struct {
	// missing holds the node IDs of the members that have not responded yet. complete is closed
	// when all have responded.
	missing  map[string]bool
	complete chan struct{}
	accept   func(*report)
}

// NewSurveyor returns a Surveyor. It responds to the servers' requests only while [Surveyor.Run] is
// running.
func NewSurveyor(c Config) *Surveyor {
	s := &Surveyor{Config: c, pace: rate.NewLimiter(asksPerSecond, askBurst), rounds: map[string]*round{}}
	if c.Replica != nil {
		s.Router.Handler = s.Serve
	}
	return s
}

// Run responds to the requests in the inbox until ctx is done. It sends up to maxResponses
// responses concurrently, so that one unreachable server does not delay the responses to others.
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

// respond decodes a server's request, and sends this agent's report. It ignores errors, because the
// server repeats a request that gets no response.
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
	// Send the report through the server that this agent already uses, which saves a new
	// connection.
	request := method.ConsumerReport.Request(body)
	_, _ = s.Router.Servers.Ask(ctx, rpc.QueryRequest{From: s.Members.ID, Options: mvcc.ReadOptions{Mode: mvcc.Stale}, Short: true, Query: request})
}

func (s *Surveyor) report(q *question) *report {
	r := &report{Server: q.Server, Nonce: q.Nonce, From: s.Members.ID}
	if c := q.Recheck; c != nil {
		r.Findings = s.findings(c.SharedNode, c.ID, time.Now().Add(-c.MaxAge))
		return r
	}
	if q.Notes && s.Replica != nil {
		applied := s.Replica.Machine.View().Index
		r.Notes = s.Readers.of(string(q.Service))
		r.Notes.Applied = applied
	}
	r.Listing = s.Table.list(string(q.Service), q.Target, q.Wake)
	if s.DNS != nil {
		r.Listing.TTL = max(r.Listing.TTL, s.DNS.ServiceTTL(string(q.Service)))
	}
	if uptime := s.Table.now(); s.ServesXDS && uptime < reconnectTime {
		r.Listing.XDSUptime = max(uptime, 1)
	}
	return r
}

// ServeReport handles the RPC [method.ConsumerReport], with which another agent delivers its
// report to this server.
func (s *Surveyor) ServeReport(ctx context.Context, _ *rpc.QueryRequest, body []byte, send func(rpc.Reply) error) error {
	// Limit the time for passing the report on to another server, so that this server can respond
	// before the reporting agent's RPC times out.
	ctx, cancel := context.WithTimeout(ctx, replyTimeout/2)
	defer cancel()
	if err := s.deliver(ctx, body); err != nil {
		// Return the code Invalid, so that the client agent does not treat this relaying server as
		// faulty when only the server that asked for the report is unreachable.
		return &mvcc.Error{Code: mvcc.Invalid, Text: "cannot deliver the report: " + err.Error()}
	}
	return send(rpc.Reply{})
}

// deliver passes an encoded report to the call of [Surveyor.ask] that is waiting for it. If another
// server has asked for the report, deliver forwards the report to that server.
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

// ask sends q to the members, and waits up to replyTimeout for their reports. Sending is rate
// limited, and stops if ctx is done. The result is the number of members that were asked.
//
// The callback is called for each report that arrives in time. Its calls never overlap, and none
// happens after this method has returned.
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
			payload, _ := json.Marshal(q) // these types always encode
			// If sending fails, the member counts as not responding.
			_ = s.Members.SendNotice(m.AddrPort(), membership.EventConsumers, payload)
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
