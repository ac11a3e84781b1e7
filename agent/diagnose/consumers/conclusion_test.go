package consumers

import (
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/consumer"
	"github.com/muster-sd/muster/health"
)

// scene starts as the evidence of a confirmed wait, which each test then modifies. It has the
// servers s1 and s2. s1 has noted that the client agent lb reads the service, and the client agent
// app does not read it.
type scene struct{ evidence }

func newScene() *scene {
	s := &scene{evidence{waits: true, target: needs(10), began: time.Unix(1e9, 0), now: time.Unix(1e9, 0), agents: map[string]*memberState{}}}
	for _, name := range []string{"s1", "s2", "lb", "app"} {
		m := gossip.Member{Name: name, ID: name, Status: gossip.Alive, Tags: map[string]string{"role": gossip.RoleClient}}
		if name != "app" {
			s.agents[name] = &memberState{listing: &listing{Reach: testIdle, Consumers: []consumer.Consumer{{State: consumer.Current}, {State: consumer.Idle}}}}
		}
		if name[0] == 's' {
			m.Tags["role"], s.agents[name].notes = gossip.RoleServer, &notes{Readers: map[string]time.Duration{}, Reach: testIdle, Applied: 10}
		}
		s.members = append(s.members, m)
	}
	s.read("lb", 0)
	return s
}

func (s *scene) member(name string) *gossip.Member {
	return &s.members[slices.IndexFunc(s.members, func(m gossip.Member) bool { return m.Name == name })]
}

func (s *scene) read(name string, age time.Duration) { s.agents["s1"].notes.Readers[name] = age }

func (s *scene) end(name string, status gossip.Status, age time.Duration) {
	s.member(name).Status, s.member(name).Since = status, s.now.Add(-age)
	delete(s.agents, name)
}

func (s *scene) last(d time.Duration) { s.now = s.now.Add(d) }

func (s *scene) restart(name string, after time.Duration) {
	s.judge()
	s.last(after)
	s.agents[name].accept(listing{SinceStart: true}, s.now)
}

func (s *scene) list() { s.waits, s.agents["app"] = false, &memberState{listing: &listing{}} }

func TestJudge(t *testing.T) {
	const recently = testIdle - 1
	for _, c := range []struct {
		name   string
		change func(*scene)
		// ask names the members that the conclusion must want to ask. unknown has the node name and a
		// part of the reason for each of the conclusion's unknown entries.
		ask     string
		unknown []string
		notes   bool
		absent  bool
	}{
		{name: "all are current", change: func(*scene) {}},
		{name: "the servers come first", change: func(s *scene) { clear(s.agents) }, ask: "s1 s2"},
		{name: "no question to a failed member", change: func(s *scene) { s.end("app", gossip.Failed, 0); clear(s.agents) }, ask: "s1 s2"},
		{name: "a reader is not asked yet", change: func(s *scene) { s.read("app", time.Hour) }, ask: "app", unknown: []string{"app: no time"}},
		{name: "behind", change: func(s *scene) { s.agents["lb"].listing.Consumers[0].State = consumer.Behind }, ask: "lb"},
		{name: "behind without a note", change: func(s *scene) {
			s.agents["app"] = &memberState{listing: &listing{Reach: testIdle, Consumers: []consumer.Consumer{{State: consumer.Behind}}}}
		}, ask: "app"},
		{name: "silent", change: func(s *scene) { s.agents["lb"].silent = true }, ask: "lb", unknown: []string{"lb: does not respond"}},
		{name: "silent, but no reader", change: func(s *scene) { s.agents["app"] = &memberState{silent: true} }},
		{name: "restarted", change: func(s *scene) { s.agents["lb"].listing.Reach = recently }, ask: "lb", unknown: []string{"lb: only 34s"}},
		{name: "TTL", change: func(s *scene) { s.agents["lb"].listing.Cached = 1 }, ask: "lb", unknown: []string{"lb: another 1s"}},
		{name: "just failed", change: func(s *scene) { s.read("lb", time.Hour); s.end("lb", gossip.Failed, recently) }, unknown: []string{"lb: has failed"}, notes: true},
		{name: "failed, but still reads", change: func(s *scene) { s.end("lb", gossip.Failed, time.Hour) }, unknown: []string{"lb: has failed"}, notes: true},
		{name: "failed long ago", change: func(s *scene) { s.read("lb", testIdle); s.end("lb", gossip.Failed, testIdle) }, absent: true},
		{name: "failed during the wait", change: func(s *scene) {
			s.read("lb", time.Hour)
			s.end("lb", gossip.Failed, 0)
			s.now = s.now.Add(time.Hour)
		}, unknown: []string{"lb: has failed"}, notes: true},
		{name: "a server with clients failed during the wait", change: func(s *scene) {
			report := s.agents["s2"]
			s.end("s2", gossip.Failed, 0)
			s.agents["s2"], s.now = report, s.now.Add(time.Hour)
		}, unknown: []string{"s2: has failed"}, notes: true},
		{name: "failed, but no reader", change: func(s *scene) { s.end("app", gossip.Failed, 0) }},
		{name: "just left", change: func(s *scene) { s.end("lb", gossip.Left, recently) }, unknown: []string{"lb: has left"}},
		{name: "left long ago", change: func(s *scene) { s.end("lb", gossip.Left, testIdle) }, absent: true},
		{name: "left during the wait", change: func(s *scene) { s.end("lb", gossip.Left, 0); s.last(recently) }, unknown: []string{"lb: has left"}},
		{name: "left during a long wait", change: func(s *scene) { s.last(testIdle); s.end("lb", gossip.Left, 0) }, absent: true},
		{name: "left, with a TTL", change: func(s *scene) { s.end("lb", gossip.Left, testIdle); s.last(testIdle); s.agents["s2"].listing.TTL = 1 }, unknown: []string{"lb: has left"}},
		{name: "silent during a long wait", change: func(s *scene) { s.last(time.Hour); s.agents["lb"].silent = true }, ask: "lb", unknown: []string{"lb: does not respond"}},
		{name: "overflowed during a long wait", change: func(s *scene) { s.last(time.Hour); s.agents["lb"].listing.Reach = 0 }, ask: "lb", unknown: []string{"lb: only 0s"}},
		{name: "new during a long wait", change: func(s *scene) {
			s.last(testIdle)
			s.agents["s2"].listing, s.agents["s2"].notes.Reach = &listing{SinceStart: true}, 0
			s.agents["app"] = &memberState{listing: &listing{SinceStart: true}}
		}, absent: true},
		{name: "returned during a long wait", change: func(s *scene) { s.restart("lb", time.Hour) }, ask: "lb", unknown: []string{"lb: only 0s"}},
		{name: "keeps restarting", change: func(s *scene) { s.restart("lb", time.Second); s.restart("lb", testIdle) }, absent: true},
		{name: "restarted long ago", change: func(s *scene) { s.agents["lb"].listing.SinceStart = true }},
		{name: "restarted, with a TTL", change: func(s *scene) { s.agents["lb"].listing = &listing{SinceStart: true, Reach: testIdle, TTL: 1} }, ask: "lb", unknown: []string{"lb: only 35s"}},
		{name: "another datacenter during a long wait", change: func(s *scene) { s.last(testIdle); s.read(otherDatacenters, 0) }, absent: true},
		{name: "renamed", change: func(s *scene) {
			s.members = append(s.members, gossip.Member{Name: "former", ID: "lb", Status: gossip.Left, Since: s.now})
		}},
		{name: "a silent server", change: func(s *scene) { s.agents["s2"] = &memberState{silent: true} }, ask: "s2 app", unknown: []string{"s2: respond", "app: no time"}},
		{name: "a server has just failed", change: func(s *scene) { s.end("s2", gossip.Failed, recently) }, ask: "app", unknown: []string{"s2: failed", "app: no time"}, notes: true},
		{name: "a server failed long ago", change: func(s *scene) { s.end("s2", gossip.Failed, testIdle) }},
		{name: "the notes of a failed server age", change: func(s *scene) {
			notes := s.agents["s1"]
			s.end("s1", gossip.Failed, testIdle)
			s.agents["s1"], notes.notes.Reach = notes, 0
		}, absent: true},
		{name: "a server with young notes has just failed", change: func(s *scene) {
			report := s.agents["s2"]
			s.end("s2", gossip.Failed, 0)
			s.agents["s2"], report.notes.Reach = report, recently
		}, ask: "app", unknown: []string{"s2: failed", "app: no time"}, notes: true},
		{name: "young notes", change: func(s *scene) { s.agents["s2"].notes.Reach = recently }, ask: "s2 app", unknown: []string{"s2: notes", "app: no time"}, notes: true},
		{name: "a server lags", change: func(s *scene) { s.agents["s2"].notes.Applied = 9 }, ask: "s2", unknown: []string{"s2: not applied"}, notes: true},
		{name: "no member", change: func(s *scene) { s.read("x", recently); s.read("y", testIdle) }, unknown: []string{": 1 of"}, notes: true},
		{name: "another datacenter", change: func(s *scene) { s.read(otherDatacenters, recently) }, unknown: []string{": datacenter"}, notes: true},
		{name: "another datacenter long ago", change: func(s *scene) { s.read(otherDatacenters, testIdle) }},
		{name: "a list asks all", change: func(s *scene) { s.waits = false }, ask: "app", unknown: []string{"app: no time"}},
		{name: "a list accepts a short reach", change: (*scene).list},
		{name: "a list names all that it cannot ask", change: func(s *scene) {
			s.list()
			s.end("s2", gossip.Failed, time.Hour)
			s.end("lb", gossip.Left, time.Hour)
			s.read(otherDatacenters, time.Hour)
		}, unknown: []string{"s2: failed", "lb: has left", ": datacenter"}, notes: true},
	} {
		s := newScene()
		c.change(s)
		v := s.judge()
		var ask []string
		for _, m := range v.ask {
			ask = append(ask, m.Name)
		}
		matches := slices.EqualFunc(v.unknown, c.unknown, func(u consumer.Unknown, want string) bool {
			node, reason, _ := strings.Cut(want, ": ")
			return u.Node == node && strings.Contains(u.Reason, reason)
		})
		if strings.Join(ask, " ") != c.ask || !matches || v.needsNotes != c.notes || (len(v.absent) > 0) != c.absent || v.confirms() != (c.ask == "" && c.unknown == nil) {
			t.Errorf("%s: asks %v, unknown %v, needs notes: %t, confirms: %t", c.name, ask, v.unknown, v.needsNotes, v.confirms())
		}
	}
}

// TestLaterAnswersDoNotProlongCaching verifies that new DNS answers with a TTL do not prolong a
// wait, as they could for a service that keeps changing.
func TestLaterAnswersDoNotProlongCaching(t *testing.T) {
	var a memberState
	for i, step := range []struct {
		state        consumer.State
		cached, want time.Duration
	}{{consumer.Current, 2, 2}, {consumer.Current, 9, 1}, {consumer.Current, 9, 0}, {consumer.Behind, 0, 0}, {consumer.Current, 5, 5}} {
		a.accept(listing{Consumers: []consumer.Consumer{{State: step.state}}, Cached: step.cached}, time.Unix(1e9, int64(i)))
		if a.listing.Cached != step.want {
			t.Errorf("step %d: got %v, want %v", i, a.listing.Cached, step.want)
		}
	}
}

func TestDescribe(t *testing.T) {
	entry := func(node, id string, status health.Status) health.Entry {
		return health.Entry{
			Node: &catalog.Node{Name: node}, Service: &catalog.Service{ID: id, Weights: catalog.Weights{Passing: 1, Warning: 1}},
			Checks: []*health.Check{{Status: status}},
		}
	}
	entries := []health.Entry{entry("a", "1", health.Passing), entry("a", "2", health.Critical), entry("b", "1", health.Warning), entry("b", "2", health.Critical)}
	entries[3].FailOpen = true
	for q, want := range map[consumer.Request]string{
		{}:                   "0 [] false",
		{Node: "A"}:          "2 [{a 1}] true",
		{ID: "1"}:            "2 [{a 1} {b 1}] true",
		{Node: "a", ID: "2"}: "1 [] true",
		{Node: "b", ID: "2"}: "1 [{b 2}] true",
		{ID: "3"}:            "0 [] true",
	} {
		if s := describe(&q, entries, at(1)); fmt.Sprint(s.selected, s.available, s.target.EmptySuffices) != want {
			t.Errorf("%+v: got %+v, want %s", q, s, want)
		}
	}
	if !describe(&consumer.Request{}, nil, at(1)).target.EmptySuffices {
		t.Error("an empty list does not suffice for a service without instances")
	}
}

func TestSupersedes(t *testing.T) {
	drained, available := service{target: needs(1)}, service{target: needs(1), available: make([]consumer.Instance, 1)}
	for name, c := range map[string]struct {
		earlier, later service
		want           bool
	}{
		"another change":  {drained, service{target: needs(2)}, false},
		"still available": {available, available, false},
		"drained":         {available, drained, true},
		"another cluster": {drained, service{target: target{Version: consumer.Version{Cluster: 2}}}, true},
		"a recovery":      {drained, service{target: target{Version: consumer.Version{Cluster: 1, Recovery: 2}}}, true},
	} {
		if got := c.later.supersedes(&c.earlier); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}

func TestCollectedRowsAreBounded(t *testing.T) {
	s := &survey{Surveyor: &Surveyor{}, evidence: evidence{agents: map[string]*memberState{}}}
	s.rows.Store(maxCollectedRows - 3) // other surveys
	for _, c := range []struct {
		from          string
		state         consumer.State
		kept, omitted int
	}{{"a", consumer.Current, 2, 0}, {"a", consumer.Current, 2, 0}, {"b", consumer.Current, 1, 1}, {"c", consumer.Current, 0, 2}, {"d", consumer.Behind, 1, 1}} {
		s.store(&report{From: c.from, Listing: listing{Consumers: []consumer.Consumer{{State: c.state}, {State: c.state}}}})
		if l := s.evidence.agents[c.from].listing; len(l.Consumers) != c.kept || l.Omitted != c.omitted {
			t.Errorf("%+v: got %+v", c, l)
		}
	}
}

func TestLargestQuestionFitsAPacket(t *testing.T) {
	id := strings.Repeat("x", 36) // a UUID
	const most = math.MaxUint64
	payload, err := json.Marshal(question{
		Server: id, To: id, Nonce: id[:26], Service: make([]byte, maxServiceBytes),
		Target: target{Version: consumer.Version{Index: most, Cluster: most, Recovery: most}, Idle: maxDuration},
	})
	if err != nil || len(payload) > gossip.MaxEvent {
		t.Errorf("got %d bytes, %v", len(payload), err)
	}
}

func TestAdmission(t *testing.T) {
	s := &Surveyor{}
	s.surveys.Store(maxSurveys)
	for request, want := range map[string]string{
		`{"Service": "web", "Idle": 1000000}`:                           "which is the limit",
		`{"Idle": 1000000}`:                                             "the service name",
		`{"Service": "web"}`:                                            "idle must be",
		`{"Service": "web", "Idle": 1000000, "Wait": 3600000000001}`:    "wait must be",
		`{"Service": "web", "Idle": 1000000, "Grace": -1}`:              "grace must be",
		`{"Service": "web", "ID": "` + strings.Repeat("x", 4097) + `"}`: "node and id",
	} {
		if err := s.Serve(t.Context(), &rpc.QueryRequest{}, []byte(request), nil); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.80s: got %v, want %q", request, err, want)
		}
	}
	if got := s.surveys.Load(); got != maxSurveys {
		t.Errorf("%d surveys are counted", got)
	}
}

func FuzzReport(f *testing.F) {
	f.Add([]byte(`{"From": "s1", "Listing": {"Consumers": [{"State": "behind"}], "Omitted": -1}, "Notes": {"Readers": {"x": 1}}}`))
	f.Fuzz(func(_ *testing.T, body []byte) {
		var r report
		if json.Unmarshal(body, &r) == nil {
			s := &survey{Surveyor: &Surveyor{}, evidence: newScene().evidence}
			s.store(&r)
			s.conclusion = s.evidence.judge()
			finish(s.result(false), nil)
		}
	})
}
