package doctor

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/agent/backoff"
	"github.com/muster-sd/muster/agent/forward"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/internal/method"
	"github.com/muster-sd/muster/agent/membership"
	"github.com/muster-sd/muster/agent/rpc"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/agent/version"
	"github.com/muster-sd/muster/kv/mvcc"
)

// survey identifies a request for the reports of all agents.
type survey struct {
	// Server is the ID of the server that collects the reports.
	Server string
	Nonce  string
}

// event is the payload of a gossip event: a survey, or a broken link of the agent From.
type event struct {
	survey
	// WantsLinks is set by the examiners that understand the second kind.
	WantsLinks bool   `json:",omitempty"`
	From       string `json:",omitempty"`
	Link       Link   `json:",omitzero"`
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

// results is what a survey has found, by member.
type results struct {
	// members are those at the time began, on the wall clock.
	members []gossip.Member
	began   time.Time
	// partial is set until the survey ends.
	partial bool
	reports map[string]received
	links   map[string][]Link
	tested  paths
}

// collection is a survey. The Surveyor's lock guards its maps and results.
type collection struct {
	results
	missing map[string]bool
	// late has the examiner's probes of the members whose reports were late.
	late paths
	// complete is closed when all reports have arrived, and done when the survey has ended.
	complete, done chan struct{}
	// started is on the monotonic clock.
	started time.Time
	// tentative is set if it has found something new, which a restart during the survey could explain.
	tentative bool
	shareFor  time.Duration
	diagnoses map[string]*sharedDiagnosis // by permissions
}

// Inbox holds the surveys that an agent has yet to respond to.
type Inbox chan event

// NewInbox returns an empty inbox.
func NewInbox() Inbox { return make(Inbox, maxPendingEvents) }

// Hear accepts the payload of a gossip event. It never blocks: the sender repeats a dropped survey.
func (i Inbox) Hear(payload []byte) {
	var s event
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
	// History is nil on a client agent.
	History *state.History
	// Report returns this agent's report, and Now its wall clock.
	Report func(context.Context) Report
	Now    func() time.Time
	// Prober completes the report.
	Prober *Prober

	mu      sync.Mutex
	open    map[string]*collection // by nonce
	pending *pendingReport
	// latest is the survey that callers share, or nil.
	latest    *collection
	requested chan *collection
	// alarms are those of the survey that has ended last.
	alarms map[alarm]bool

	last atomic.Pointer[pendingReport] // the latest complete one
	// misses are those of this agent's clients, and clientMisses those that client agents have sent to this server.
	misses, clientMisses misses
	// tagLookups has the tags that its clients have selected, whatever the result.
	tagLookups misses
	unfiltered unfilteredCallers
	// removed has the services that had lost their last instance when the gauges were last read.
	removed atomic.Pointer[map[serviceKey]bool]
	// onlyPassingAt is the Unix time at which a client agent last reported dns_config.only_passing.
	onlyPassingAt atomic.Int64
}

// pendingReport is a report that concurrent callers share, so that they cannot multiply the probes.
type pendingReport struct {
	began time.Time
	done  chan struct{}
	Report
}

// report returns this agent's report, which must not be modified.
func (s *Surveyor) report(ctx context.Context) Report {
	s.mu.Lock()
	p, running := s.pending, s.pending != nil
	if !running {
		p = &pendingReport{began: time.Now(), done: make(chan struct{})}
		s.pending = p
	}
	s.mu.Unlock()
	if !running {
		p.Report = s.Report(ctx)
		p.Missed, p.MissedTags = s.missed(), true
		s.Prober.Probe(context.WithoutCancel(ctx), &p.Report) // a canceled probe would look like a fault
		p.Faults = slices.Concat(p.Faults, s.unfiltered.faults())
		p.trim()
		s.last.Store(p)
		s.mu.Lock()
		s.pending = nil
		s.mu.Unlock()
		close(p.done)
	}
	<-p.done
	r := p.Report
	r.Now = s.Now()
	return r
}

// Run responds to surveys until ctx is done. It does so concurrently, because a collector may be unreachable.
// It also runs the shared surveys.
func (s *Surveyor) Run(ctx context.Context) error {
	var (
		responses sync.WaitGroup
		slots     = make(chan struct{}, maxPendingSurveys)
		// taken holds the surveys to which a response is under way, or was delivered while they are still repeated.
		taken sync.Map
	)
	defer responses.Wait()
	s.mu.Lock()
	requests := s.requests()
	s.mu.Unlock()
	tick := time.NewTicker(missInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
			responses.Go(func() { s.sendMisses(ctx) })
			s.mu.Lock()
			s.dropExpired()
			s.mu.Unlock()
		case c := <-requests:
			responses.Go(func() { s.fill(ctx, c) })
		case next := <-s.Inbox:
			if next.From != "" {
				s.receiveLink(next)
				continue
			}
			if _, repeated := taken.Load(next.survey); repeated || len(slots) == cap(slots) {
				continue
			}
			slots <- struct{}{}
			taken.Store(next.survey, nil)
			responses.Go(func() {
				err := s.respond(ctx, next)
				if <-slots; err == nil {
					backoff.Sleep(ctx, probeTimeout)
				}
				taken.Delete(next.survey)
			})
		}
	}
}

// Answer serves [method.Report].
func (s *Surveyor) Answer(ctx context.Context, r *rpc.QueryRequest, body []byte, send func(rpc.Reply) error) error {
	ctx, cancel := context.WithTimeout(ctx, relayTimeout)
	defer cancel()
	if err := s.deliver(ctx, body, r.Client); err != nil {
		// An unreachable collector must not make the client agent distrust this server.
		return &mvcc.Error{Code: mvcc.Invalid, Text: "cannot deliver the report: " + err.Error()}
	}
	return send(rpc.Reply{})
}

// deliver adds a response to its collection, or passes it to the server that has it.
func (s *Surveyor) deliver(ctx context.Context, body []byte, fromClient bool) error {
	if len(body) > maxReportBytes {
		return fmt.Errorf("it has %d bytes; the limit is %d", len(body), maxReportBytes)
	}
	var r response
	if err := json.Unmarshal(body, &r); err != nil {
		return err
	}
	if fromClient && len(r.Report.Removals) > 0 {
		return errors.New("only servers share removed services")
	}
	if r.Survey.Server != s.Members.ID {
		_, err := s.Servers.Call(ctx, r.Survey.Server, method.Report.Request(body))
		return err
	}
	if r.Survey.Nonce == "" {
		s.receiveMisses(r.Report)
		s.History.Remember(r.Report.Removals)
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if c := s.open[r.Survey.Nonce]; c != nil && c.missing[r.Report.Node] {
		// The agent read its clock after the survey began, and before now.
		c.reports[r.Report.Node] = received{r.Report, r.Report.Now.Sub(s.Now()), r.Report.Now.Sub(c.began)}
		c.links[r.Report.Node] = r.Report.Links
		if delete(c.missing, r.Report.Node); len(c.missing) == 0 {
			close(c.complete)
		}
	}
	return nil
}

func (s *Surveyor) newCollection() *collection {
	c := &collection{
		results: results{members: s.Members.Members(), began: s.Now(), partial: true, reports: map[string]received{}, links: map[string][]Link{}},
		missing: map[string]bool{}, complete: make(chan struct{}), done: make(chan struct{}),
		started: time.Now(), shareFor: surveyAge(s.Members.Live()), diagnoses: map[string]*sharedDiagnosis{},
	}
	for _, m := range c.members {
		if m.Status == gossip.Alive && m.Tags[version.Tag] != "" {
			c.missing[m.Name] = true
		}
	}
	return c
}

// collect makes a new survey. Unless its caller cancels it, it replaces the shared one, which must not contradict it.
func (s *Surveyor) collect(ctx context.Context) results {
	c := s.newCollection()
	s.fill(ctx, c)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.latest != nil && !s.latest.started.After(c.started) && !errors.Is(ctx.Err(), context.Canceled) {
		s.latest = c
	}
	return s.resultsOf(c)
}

// fill surveys the live members until all have reported or the time is up, and probes those that do not.
func (s *Surveyor) fill(ctx context.Context, c *collection) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	var probes sync.WaitGroup
	probes.Go(func() {
		tested := testPaths(ctx, s.Members.Pool, absentees(c.members))
		s.mu.Lock()
		defer s.mu.Unlock()
		c.tested = tested
	})
	probes.Go(func() {
		late := s.testLate(ctx, c)
		s.mu.Lock()
		defer s.mu.Unlock()
		c.late = late
	})
	s.broadcast(ctx, c)
	probes.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	alarms := c.alarms()
	for a := range alarms {
		c.tentative = c.tentative || !s.alarms[a]
	}
	c.partial, s.alarms = false, alarms
	close(c.done)
}

// resultsOf returns a copy of what a survey has found so far. The caller holds mu.
func (s *Surveyor) resultsOf(c *collection) results {
	r := c.results
	r.reports, r.links, r.tested = maps.Clone(r.reports), maps.Clone(r.links), paths{}
	maps.Copy(r.tested, c.tested)
	self := s.Members.Self().Name
	for name, path := range c.late {
		if c.missing[name] {
			r.tested[name], r.links[self] = path, append(slices.Clip(r.links[self]), Link{To: name, Gossip: path})
		}
	}
	return r
}

// broadcast repeats a survey, and accepts reports meanwhile.
func (s *Surveyor) broadcast(ctx context.Context, c *collection) {
	request := event{survey: survey{s.Members.ID, rand.Text()}, WantsLinks: true}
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

	payload, _ := json.Marshal(request) // strings always encode
	again := time.NewTicker(rebroadcastInterval)
	defer again.Stop()
	for s.Members.Pool.Broadcast(membership.EventSurvey, payload) == nil {
		select {
		case <-again.C:
		case <-c.complete:
			return
		case <-ctx.Done():
			return
		}
	}
}

// testLate probes the members whose reports are late, while there is time for that.
func (s *Surveyor) testLate(ctx context.Context, c *collection) paths {
	select {
	case <-c.complete:
		return nil
	case <-ctx.Done():
		return nil
	case <-time.After(lateDelay):
	}
	s.mu.Lock()
	late := slices.DeleteFunc(slices.Clone(c.members), func(m gossip.Member) bool { return !c.missing[m.Name] || m.ID == s.Members.ID })
	s.mu.Unlock()
	return testPaths(ctx, s.Members.Pool, late)
}
