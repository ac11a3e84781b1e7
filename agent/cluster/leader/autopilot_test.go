package leader

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
)

// servers is a fake Raft configuration, with the status that each server reports.
type servers struct {
	mu       sync.Mutex
	voters   map[string]bool // by ID; false for a non-voter
	stats    map[string]ServerStats
	admitted []string
	forced   []string
	changes  []string
	kept     map[string]string // why servers may not be added, by ID
	needed   map[string]string // why servers may not be removed, by ID
	pruned   []string
	progress map[string]consensus.Progress
}

func (s *servers) Leading() bool { return true }

func (s *servers) FollowerProgress() map[string]consensus.Progress { return s.progress }

func (s *servers) Peers() []consensus.Peer {
	s.mu.Lock()
	defer s.mu.Unlock()
	var out []consensus.Peer
	for _, id := range slices.Sorted(maps.Keys(s.voters)) {
		out = append(out, consensus.Peer{ID: id, Voter: s.voters[id]})
	}
	return out
}

func (s *servers) change(what, id string, fn func()) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.changes = append(s.changes, what+" "+id)
	fn()
	return nil
}

func (s *servers) AddNonvoter(_ context.Context, id string) error {
	return s.change("follow", id, func() { s.voters[id] = false })
}
func (s *servers) AddVoter(_ context.Context, id string) error {
	return s.change("vote", id, func() { s.voters[id] = true })
}
func (s *servers) DemoteVoter(_ context.Context, id string) error {
	return s.change("demote", id, func() { s.voters[id] = false })
}
func (s *servers) Remove(_ context.Context, id string) error {
	return s.change("remove", id, func() { delete(s.voters, id) })
}

func (s *servers) ask(_ context.Context, id string) (ServerStats, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	stats, ok := s.stats[id]
	if !ok {
		return ServerStats{}, errors.New("it does not answer")
	}
	return stats, nil
}

func (s *servers) mayAdd(_ context.Context, id string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if why := s.kept[id]; why != "" {
		return errors.New(why)
	}
	return nil
}

func (s *servers) Check(_ context.Context, id string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if why := s.needed[id]; why != "" {
		return errors.New(why)
	}
	return nil
}

func (s *servers) isPruned(id string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Contains(s.pruned, id)
}

func (s *servers) admit(_ context.Context, id, nonce string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.admitted = append(s.admitted, id)
	if s.stats[id].Uninitialized != nonce {
		return errors.New("another nonce")
	}
	stats := s.stats[id]
	stats.Uninitialized = ""
	s.stats[id] = stats
	return nil
}

// took returns the configuration changes since the previous call.
func (s *servers) took() []string {
	synctest.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.changes
	s.changes = nil
	return c
}

func (s *servers) set(fn func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	fn()
}

// serverMember returns the server with the number n. Its ID equals its name.
func serverMember(n int, status gossip.Status) gossip.Member {
	m := member("s1", gossip.RoleServer, status)
	m.Name = fmt.Sprint("s", n)
	m.ID = m.Name
	return m
}

// looksAfter runs the leader tasks for a cluster of healthy voters, with s1 as the leader, and
// calls check.
func looksAfter(t *testing.T, voters int, config state.AutopilotConfig, check func(w *world, s *servers, p *Autopilot)) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.self.ID = "s1"
		s := &servers{voters: map[string]bool{}, stats: map[string]ServerStats{}}
		w.members = nil
		for n := 1; n <= voters; n++ {
			w.members = append(w.members, serverMember(n, gossip.Alive))
			s.voters[fmt.Sprint("s", n)] = true
			s.stats[fmt.Sprint("s", n)] = ServerStats{LastIndex: 1000, LastTerm: 3}
		}
		w.servers = s
		d := w.deps()
		d.Initial = config
		ctx, cancel := context.WithCancel(t.Context())
		go func() { _ = Run(ctx, d) }()
		synctest.Wait()
		check(w, s, d.Autopilot)
		cancel()
		synctest.Wait()
	})
}

// A server that may belong to another cluster is never added to Raft. The reason is logged once,
// and again when it changes.
func TestStrangersAreNotAdded(t *testing.T) {
	looksAfter(t, 3, state.DefaultAutopilot(), func(w *world, s *servers, _ *Autopilot) {
		s.set(func() { s.kept = map[string]string{"s4": "it does not say"} })
		w.change(append(slices.Clone(w.members), serverMember(4, gossip.Alive), serverMember(5, gossip.Alive))...)
		if got := s.took(); !slices.Equal(got, []string{"follow s5"}) {
			t.Errorf("with a server that may not be added, and one that may, the changes are %q", got)
		}
		time.Sleep(20 * addRetryInterval)
		s.set(func() { s.kept["s4"] = "it is foreign" })
		time.Sleep(20 * addRetryInterval)
		if got := s.took(); len(got) != 0 {
			t.Errorf("the server that may not be added came to %q", got)
		}
		for _, why := range []string{"it does not say", "it is foreign"} {
			if n := strings.Count(w.logged(), why); n != 1 {
				t.Errorf("the log says %d times that %s", n, why)
			}
		}
		s.set(func() { delete(s.kept, "s4") })
		time.Sleep(2 * addRetryInterval)
		if got := s.took(); !slices.Equal(got, []string{"follow s4"}) {
			t.Errorf("once it may be added the changes are %q", got)
		}
	})
}

func TestNewServerVotesOnceItIsStable(t *testing.T) {
	looksAfter(t, 3, state.DefaultAutopilot(), func(w *world, s *servers, p *Autopilot) {
		s.set(func() { s.stats["s4"] = ServerStats{LastIndex: 10, LastTerm: 3, Uninitialized: "n"} })
		w.change(append(slices.Clone(w.members), serverMember(4, gossip.Alive))...)
		if got := s.took(); !slices.Equal(got, []string{"follow s4"}) {
			t.Fatalf("it was added by %v", got)
		}
		time.Sleep(30 * time.Second) // the server lags too far behind to be promoted
		if got := s.took(); len(got) > 0 {
			t.Errorf("a server that is behind led to %v", got)
		}
		s.set(func() { s.stats["s4"] = ServerStats{LastIndex: 990, LastTerm: 3, Uninitialized: "n"} })
		time.Sleep(9 * time.Second)
		if got := s.took(); len(got) > 0 {
			t.Errorf("before it was stable for long enough: %v", got)
		}
		time.Sleep(5 * time.Second)
		if got := s.took(); !slices.Equal(got, []string{"vote s4"}) || !slices.Equal(s.admitted, []string{"s4"}) {
			t.Errorf("it got its vote by %v, admitted %v", got, s.admitted)
		}
	})
}

func TestFormerVoterSkipsStabilizationWhileVotersAreMissing(t *testing.T) {
	for _, c := range []struct {
		voters int
		stats  ServerStats
		want   bool
	}{
		{2, ServerStats{LastIndex: 1000, LastTerm: 3}, true},
		{3, ServerStats{LastIndex: 1000, LastTerm: 3}, false},
		{2, ServerStats{LastIndex: 10, LastTerm: 3}, false},
		{2, ServerStats{LastIndex: 1000, LastTerm: 3, Uninitialized: "n"}, false},
	} {
		looksAfter(t, c.voters, state.DefaultAutopilot(), func(w *world, s *servers, _ *Autopilot) {
			s.set(func() { s.stats["s4"] = c.stats })
			w.change(append(slices.Clone(w.members), serverMember(4, gossip.Alive))...)
			time.Sleep(2 * StatsInterval)
			if got := s.took(); slices.Contains(got, "vote s4") != c.want {
				t.Errorf("%+v: got %v", c, got)
			}
		})
	}
}

// Each kind of removal waits while the quorum depends on the server, and takes place afterwards.
func TestRemovalsWaitForTheQuorum(t *testing.T) {
	const why = "the quorum depends on s4"
	outdated := serverMember(4, gossip.Alive)
	outdated.Tags = maps.Clone(outdated.Tags)
	outdated.Tags["outdated"] = "yes"
	for name, c := range map[string]struct {
		member   []gossip.Member
		pruned   []string
		reported bool // whether the Autopilot report explains the wait
	}{
		"left":     {member: []gossip.Member{serverMember(4, gossip.Left)}, reported: true},
		"pruned":   {pruned: []string{"s4"}, reported: true},
		"failed":   {member: []gossip.Member{serverMember(4, gossip.Failed)}},
		"outdated": {member: []gossip.Member{outdated}},
	} {
		t.Run(name, func(t *testing.T) {
			looksAfter(t, 4, state.DefaultAutopilot(), func(w *world, s *servers, p *Autopilot) {
				s.set(func() {
					s.needed, s.pruned = map[string]string{"s4": why}, c.pruned
					delete(s.stats, "s4")
				})
				w.change(slices.Concat(w.members[:3], c.member)...)
				time.Sleep(CleanupInterval + StatsInterval)
				if got := s.took(); len(got) > 0 {
					t.Errorf("while the server is needed, the changes are %q", got)
				}
				if n := strings.Count(w.logged(), why); n < 1 || n > 2 { // Autopilot's cleanup logs it too
					t.Errorf("the log gives the reason %d times", n)
				}
				if reason := p.Report().Servers[3].Reason; strings.Contains(reason, why) != c.reported {
					t.Errorf("the report says %q", reason)
				}
				s.set(func() { s.needed = nil })
				time.Sleep(CleanupInterval + StatsInterval)
				if got := s.took(); !slices.Contains(got, "remove s4") {
					t.Errorf("once the server is not needed, the changes are %q", got)
				}
			})
		})
	}
}

func TestWipedVoterLosesItsVoteUntilItHasCaughtUp(t *testing.T) {
	looksAfter(t, 3, state.DefaultAutopilot(), func(w *world, s *servers, p *Autopilot) {
		s.set(func() { s.stats["s2"] = ServerStats{LastIndex: 1, LastTerm: 3, Uninitialized: "n"} })
		time.Sleep(2 * StatsInterval)
		if got := s.took(); !slices.Equal(got, []string{"demote s2"}) {
			t.Fatalf("it led to %v", got)
		}
		s.set(func() { s.stats["s2"] = ServerStats{LastIndex: 1000, LastTerm: 3, Uninitialized: "n"} })
		time.Sleep(15 * time.Second)
		if got := s.took(); !slices.Equal(got, []string{"vote s2"}) {
			t.Errorf("it led to %v", got)
		}
	})
}

func TestServerThatLeftIsRemoved(t *testing.T) {
	looksAfter(t, 3, state.DefaultAutopilot(), func(w *world, s *servers, p *Autopilot) {
		w.change(serverMember(1, gossip.Alive), serverMember(2, gossip.Alive), serverMember(3, gossip.Left))
		if got := s.took(); !slices.Equal(got, []string{"remove s3"}) {
			t.Errorf("it led to %v", got)
		}
	})
}

func TestDeadServersAreRemovedAsFarAsIsSafe(t *testing.T) {
	off, least := state.DefaultAutopilot(), state.DefaultAutopilot()
	off.CleanupDeadServers = false
	least.MinQuorum = 5
	for _, c := range []struct {
		name   string
		voters int
		dead   []int
		config state.AutopilotConfig
		expect string // bootstrap_expect of the last server
		want   []string
	}{
		{"one of three", 3, []int{2}, state.DefaultAutopilot(), "", nil},
		{"replaced one of three", 4, []int{2}, state.DefaultAutopilot(), "3", []string{"force s2", "remove s2"}},
		{"two of five", 5, []int{2, 3}, state.DefaultAutopilot(), "", []string{"force s2", "remove s2", "force s3", "remove s3"}},
		{"one of five that are expected", 5, []int{2}, state.DefaultAutopilot(), "5", nil},
		{"two of five, one replaced", 6, []int{2, 3}, state.DefaultAutopilot(), "5", []string{"force s2", "remove s2"}},
		{"switched off", 4, []int{2}, off, "", nil},
		{"below the least", 5, []int{2}, least, "", nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			looksAfter(t, c.voters, c.config, func(w *world, s *servers, p *Autopilot) {
				members := slices.Clone(w.members)
				last := &members[c.voters-1]
				last.Tags = maps.Clone(last.Tags)
				last.Tags["expect"] = c.expect
				s.set(func() {
					for _, n := range c.dead {
						members[n-1].Status = gossip.Failed
						delete(s.stats, fmt.Sprint("s", n))
					}
				})
				w.change(members...)
				if got := s.took(); len(got) > 0 {
					t.Errorf("at once: %v", got)
				}
				time.Sleep(CleanupInterval + StatsInterval)
				if got := s.took(); !slices.Equal(got, c.want) {
					t.Errorf("it led to %v, want %v", got, c.want)
				}
			})
		})
	}
}

func TestReport(t *testing.T) {
	looksAfter(t, 3, state.DefaultAutopilot(), func(w *world, s *servers, p *Autopilot) {
		if r := p.Report(); r == nil || !r.Healthy || r.FailureTolerance != 1 || r.Leader != "s1" || len(r.Servers) != 3 {
			t.Fatalf("the report is %+v", r)
		}
		for name, sick := range map[string]ServerStats{
			"out of contact": {LastIndex: 1000, LastTerm: 3, LastContact: time.Second},
			"another term":   {LastIndex: 1000, LastTerm: 2},
			"far behind":     {LastIndex: 700, LastTerm: 3},
			"its disk full":  {LastIndex: 1000, LastTerm: 3, Full: true},
		} {
			s.set(func() { s.stats["s3"] = sick })
			time.Sleep(StatsInterval)
			synctest.Wait()
			r := p.Report()
			if r.Healthy || r.FailureTolerance != 0 || r.Servers[2].Healthy {
				t.Errorf("%s: the report is %+v", name, r)
			}
		}
	})
}

// A server whose disk is full is reported as unhealthy, but remains a voter.
func TestFullServerKeepsItsVote(t *testing.T) {
	looksAfter(t, 3, state.DefaultAutopilot(), func(w *world, s *servers, p *Autopilot) {
		s.set(func() { s.stats["s3"] = ServerStats{LastIndex: 1000, LastTerm: 3, Full: true} })
		time.Sleep(10 * CleanupInterval)
		if got := s.took(); len(got) > 0 {
			t.Errorf("it led to %v", got)
		}
		if r := p.Report(); r.Healthy || r.Servers[2].Healthy || !r.Servers[2].Voter {
			t.Errorf("the report is %+v", r)
		}
		s.set(func() { s.stats["s3"] = ServerStats{LastIndex: 1000, LastTerm: 3} })
		time.Sleep(StatsInterval)
		synctest.Wait()
		if r := p.Report(); !r.Healthy || r.FailureTolerance != 1 {
			t.Errorf("when it has room again the report is %+v", r)
		}
	})
}

// A server that lost its data returns under the same name with a new ID. Its old ID is removed from
// Raft as quickly as a dead server, even if another server was the leader at the time.
func TestTheVoteOfALostIDIsNotWaitedFor(t *testing.T) {
	for name, known := range map[string]func(w *world, p *Autopilot){
		"it was a member before this server led": func(_ *world, p *Autopilot) { p.Meet("lost") },
		"the catalog has it by that name": func(w *world, _ *Autopilot) {
			node := catalog.Node{ID: "lost", Name: "s3", Address: "192.0.2.3"}
			r := &health.Register{Node: node, Checks: []health.Check{liveness("s3", health.Passing, health.SerfAlive)}}
			w.do(&catalog.Deregister{Node: "s3"})
			w.do(r)
		},
	} {
		t.Run(name, func(t *testing.T) {
			looksAfter(t, 3, state.DefaultAutopilot(), func(w *world, s *servers, p *Autopilot) {
				s.set(func() { s.voters["lost"] = true })
				known(w, p)
				w.change(w.members...)
				s.took()
				time.Sleep(CleanupInterval + StatsInterval)
				if got := s.took(); !slices.Equal(got, []string{"remove lost"}) {
					t.Errorf("it led to %v", got)
				}
			})
		})
	}
}

// A voter that the leader has never seen in the pool is kept for OrphanGrace, because it may not
// have found the others yet.
func TestAVoterNeverMetIsWaitedFor(t *testing.T) {
	looksAfter(t, 3, state.DefaultAutopilot(), func(w *world, s *servers, p *Autopilot) {
		s.set(func() { s.voters["late"] = true })
		time.Sleep(OrphanGrace - 2*CleanupInterval)
		if got := s.took(); len(got) > 0 {
			t.Errorf("too soon: %v", got)
		}
		time.Sleep(4 * CleanupInterval)
		if got := s.took(); !slices.Equal(got, []string{"remove late"}) {
			t.Errorf("it led to %v", got)
		}
	})
}

func TestVotersDoNotChangeDuringADispute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		// s3 has another state than the leader, and s4 and s5 report none. If Autopilot removed
		// those two, the leader's state would have a quorum.
		hashes := map[string]mvcc.Hash{"s1": {Lo: 1}, "s2": {Lo: 1}, "s3": {Lo: 2}}
		s := &servers{voters: map[string]bool{"s1": true, "s2": true, "s3": true, "s4": true, "s5": true, "s6": false}}
		w := newWorld(t)
		w.servers = s
		d := w.deps()
		d.Initial = state.DefaultAutopilot()
		w.check = func() *state.CheckHash { return &state.CheckHash{Hash: hashes["s1"]} }
		w.hashAt = func(_ context.Context, id string, _ uint64) (mvcc.Hash, error) {
			if hash, ok := hashes[id]; ok {
				return hash, nil
			}
			return mvcc.Hash{}, errors.New("no response")
		}
		report := &Report{}
		for _, server := range s.Peers() {
			h := ServerHealth{ID: server.ID, Voter: server.Voter, Status: gossip.Failed}
			if _, up := hashes[server.ID]; up || !server.Voter {
				h.Status, h.Responded, h.Healthy = gossip.Alive, true, true
			}
			report.Servers = append(report.Servers, h)
		}
		round := func() []string {
			inDispute := func() bool { return d.inDispute(t.Context()) }
			d.cleanUp(t.Context(), report, inDispute)
			d.promoteStable(t.Context(), report, inDispute)
			return s.took()
		}
		if got := round(); len(got) > 0 {
			t.Errorf("during the dispute: %v", got)
		}
		hashes["s3"] = hashes["s1"]
		if got, want := round(), []string{"remove s4", "remove s5", "vote s6"}; !slices.Equal(got, want) {
			t.Errorf("after the dispute: %v, want %v", got, want)
		}
	})
}

func TestEachRuleCanKeepAServerOut(t *testing.T) {
	w, m, rejected := newWorld(t), serverMember(2, gossip.Alive), map[string]string{}
	w.alone, w.tooOld, w.servers.kept = errors.New("alone"), errors.New("too old"), map[string]string{m.ID: "foreign"}
	d := w.deps()
	for _, step := range []struct {
		reason string
		lift   func()
	}{
		{"alone", func() { w.alone = nil }},
		{"too old", func() { w.tooOld = nil }},
		{"foreign", func() { clear(w.servers.kept) }},
		{"", func() {}},
	} {
		if added := d.mayAdd(t.Context(), &m, rejected); added != (step.reason == "") || rejected[m.ID] != step.reason {
			t.Errorf("got %t with the reason %q, want the reason %q", added, rejected[m.ID], step.reason)
		}
		step.lift()
	}
}
