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

	"github.com/muster-sd/muster/agent/cluster/membership"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/routing/forward"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/agent/transport/method"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/mvcc"
)

// survey identifies a request for the reports of all agents.
type survey struct {
	// Server is the ID of the server that collects the reports.
	Server string
	Nonce  string
}

// event is the payload of the doctor's gossip messages. If From is empty, it is a survey, which
// asks every agent for its report. Otherwise it tells the surveying server that the agent From has
// the broken link Link.
type event struct {
	survey
	// WantsLinks is set in every survey. Without it, an agent of release 0.17 would send no gossip
	// messages about broken links.
	WantsLinks bool   `json:",omitempty"`
	From       string `json:",omitempty"`
	Link       Link   `json:",omitzero"`
}

// response is the request body of the RPC [method.Report], with which an agent delivers its report.
type response struct {
	Survey survey
	Report Report
}

// received is a report that has arrived at the surveying server. The agent's clock is ahead of this
// server's clock by at least minOffset and at most maxOffset.
type received struct {
	Report
	minOffset, maxOffset time.Duration
}

// results holds the outcome of a survey. The keys of its maps are member names.
type results struct {
	// members is the member list at the start of the survey, and began is the wall-clock time of
	// that start.
	members []gossip.Member
	began   time.Time
	// partial is set until the survey ends.
	partial bool
	reports map[string]received
	links   map[string][]Link
	tested  paths
}

// collection is the state of one survey on the server that runs it. Surveyor.mu guards its maps and
// its results.
type collection struct {
	results
	missing map[string]bool
	// late holds the results of this server's gossip probes of the members that had not reported
	// after lateDelay.
	late paths
	// complete is closed when all reports have arrived, and done when the survey has ended.
	complete, done chan struct{}
	// started is the start of the survey on the monotonic clock.
	started time.Time
	// tentative is set if the survey found a problem that the previous survey did not. An agent's
	// restart during the survey could explain such a problem, so the survey is repeated early.
	tentative bool
	shareFor  time.Duration
	diagnoses map[string]*sharedDiagnosis // cached diagnoses, by the result of permissionsOf
}

// Inbox queues the doctor's gossip messages, mainly surveys, until [Surveyor.Run] handles them.
type Inbox chan event

// NewInbox returns an empty inbox.
func NewInbox() Inbox { return make(Inbox, maxPendingEvents) }

// Hear decodes the payload of a gossip event, and queues it. It never blocks. If the inbox is full,
// it drops the event, which is safe because the sender repeats its survey.
func (i Inbox) Hear(payload []byte) {
	var s event
	if json.Unmarshal(payload, &s) == nil {
		select {
		case i <- s:
		default:
		}
	}
}

// Surveyor responds to surveys, in which a server asks all agents for a [Report]. On a server, it
// also runs surveys and collects the reports.
type Surveyor struct {
	Inbox   Inbox
	Members *membership.Members
	Servers *forward.Store
	Server  bool
	// History is nil on a client agent.
	History *state.History
	// Now returns the time on the agent's wall clock.
	Now func() time.Time
	// Prober produces the agent's report. It must be set before [Surveyor.Run] is called.
	Prober *Prober

	mu      sync.Mutex
	open    map[string]*collection // running surveys, by nonce
	pending *pendingReport
	// latest is the cached survey that [Doctor.ExamineRecent] uses, or nil.
	latest    *collection
	requested chan *collection
	// alarms holds the problems that the most recently finished survey found.
	alarms map[alarm]bool

	last atomic.Pointer[pendingReport] // this agent's most recent finished report
	// misses holds the empty lookups of this agent's own clients. clientMisses holds the empty
	// lookups that client agents have sent to this server.
	misses, clientMisses misses
	// tagLookups holds the tags that this agent's clients have looked up, whether or not they found
	// instances.
	tagLookups misses
	unfiltered unfilteredCallers
	// removed is the set of services that had lost their last instance, as of the latest call of
	// [Doctor.ServiceGauges].
	removed atomic.Pointer[map[serviceKey]bool]
	// onlyPassingAt is the Unix time at which a client agent last reported dns_config.only_passing.
	onlyPassingAt atomic.Int64
}

// pendingReport is this agent's report while it is being built. Concurrent callers wait for the
// same pendingReport, so that many requests cause only one round of probes.
type pendingReport struct {
	began time.Time
	done  chan struct{}
	Report
}

// report runs this agent's probes and returns its report. Concurrent callers share one result, so
// the caller must not modify the report's slices or maps.
func (s *Surveyor) report(ctx context.Context) Report {
	s.mu.Lock()
	p, running := s.pending, s.pending != nil
	if !running {
		p = &pendingReport{began: time.Now(), done: make(chan struct{})}
		s.pending = p
	}
	s.mu.Unlock()
	if !running {
		p.Report = s.Prober.describe()
		p.Missed = s.missed()
		// Ignore the caller's cancellation. Other callers share this report, in which a canceled
		// probe would look like a fault.
		s.Prober.Probe(context.WithoutCancel(ctx), &p.Report)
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

// Run responds to surveys until ctx is done. Each response has its own goroutine, because a
// surveying server may be unreachable. Run also starts the cached surveys for
// [Doctor.ExamineRecent], and periodically sends a client agent's empty lookups to its server.
func (s *Surveyor) Run(ctx context.Context) error {
	var (
		responses sync.WaitGroup
		slots     = make(chan struct{}, maxPendingSurveys)
		// taken holds the surveys whose repeated broadcasts must be ignored. A survey stays here
		// while its response is being sent, and for probeTimeout after a successful delivery.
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
			responses.Go(func() { s.runSurvey(ctx, c) })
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

// Serve handles the RPC [method.Report], with which another agent delivers its report to this
// server.
func (s *Surveyor) Serve(ctx context.Context, r *rpc.QueryRequest, body []byte, send func(rpc.Reply) error) error {
	ctx, cancel := context.WithTimeout(ctx, relayTimeout)
	defer cancel()
	if err := s.deliver(ctx, body, r.Client); err != nil {
		// Return the code Invalid, so that the client agent does not treat this server as faulty
		// when only the surveying server is unreachable.
		return &mvcc.Error{Code: mvcc.Invalid, Text: "cannot deliver the report: " + err.Error()}
	}
	return send(rpc.Reply{})
}

// deliver handles an encoded response. If it is addressed to another server, deliver forwards it
// there. Otherwise it adds the report to its running survey. A report without a nonce belongs to no
// survey, and only its empty lookups, only_passing setting and removals are recorded.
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
		// The agent read its clock at some moment between the start of the survey and now. Those
		// two times bound the offset of its clock, so a slow network is not mistaken for clock
		// skew.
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
		members: s.Members.Members(), began: s.Now(), partial: true, reports: map[string]received{}, links: map[string][]Link{},
		missing: map[string]bool{}, complete: make(chan struct{}), done: make(chan struct{}),
		started: time.Now(), shareFor: surveyAge(s.Members.Live()), diagnoses: map[string]*sharedDiagnosis{},
	}
	for _, m := range c.members {
		if m.Status == gossip.Alive {
			c.missing[m.Name] = true
		}
	}
	return c
}

// collect runs a new survey, and returns its results. Unless the caller cancels it, the new survey
// replaces an older cached one, so that "muster status" does not contradict "muster doctor".
func (s *Surveyor) collect(ctx context.Context) results {
	c := s.newCollection()
	s.runSurvey(ctx, c)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.latest != nil && !s.latest.started.After(c.started) && !errors.Is(ctx.Err(), context.Canceled) {
		s.latest = c
	}
	return s.resultsOf(c)
}

// runSurvey runs the survey c until all live members have reported, or until probeTimeout.
// Meanwhile it sends gossip probes to the members that have failed, have left or are late. It
// closes c.done at the end.
func (s *Surveyor) runSurvey(ctx context.Context, c *collection) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	var probes sync.WaitGroup
	probes.Go(func() {
		tested := testPaths(ctx, s.Members.Pool, absentMembers(c.members))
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

// resultsOf returns a copy of the results that a survey has so far. The caller must hold s.mu.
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

// broadcast registers the survey so that its reports are accepted, and sends it by gossip every
// rebroadcastInterval. It returns when all reports have arrived, ctx is done, or a broadcast fails.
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

// testLate waits for lateDelay, and then sends gossip probes to the members that have not reported
// yet. It returns nil if the survey completes or ctx is done before then.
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
