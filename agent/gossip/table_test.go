package gossip

import (
	"net/netip"
	"testing"
	"time"
)

// deaf is an observer that does nothing.
type deaf struct{}

func (deaf) changed()                                     {}
func (deaf) statusChanged(*record, Status, time.Duration) {}
func (deaf) renamed(_, old *record)                       {}

// story is a table for scripted scenarios. It has this member, two other servers and a client
// agent.
type story struct {
	*table
	t   *testing.T
	now time.Time
}

func newStory(t *testing.T) *story {
	self, err := newIdentity(Config{Self: Member{Name: "self", ID: nodeID(0), Tags: map[string]string{"role": RoleServer}}, Datacenter: "dc1"})
	if err != nil {
		t.Fatal(err)
	}
	s := &story{table: newTable(self, time.Hour, 2*time.Hour), t: t, now: time.Unix(1e9, 0)}
	s.observer = deaf{}
	for i, name := range []string{"self", "s1", "s2"} {
		s.alive(name, i, RoleServer, 1)
	}
	s.alive("client", 3, RoleClient, 1)
	return s
}

// alive simulates memberlist's report that an incarnation of a member is alive.
func (s *story) alive(name string, i int, role string, incarnation uint64) {
	m := meta{incarnation: incarnation, tags: map[string]string{"role": role, "dc": "dc1", "id": nodeID(i)}}
	raw, err := m.encode()
	if err != nil {
		s.t.Fatal(err)
	}
	s.joined(name, netip.AddrPortFrom(netip.MustParseAddr("192.0.2.1"), uint16(1+i)), raw, m, s.now)
}

// leave applies a leave of the client's first incarnation.
func (s *story) leave(at uint64, flags byte) {
	s.applyLeave(s.records["client"], message{kind: kindLeave, time: at, name: "client", incarnation: 1, flags: flags}, s.now)
}

// report applies a crash report from a member about the client's first incarnation.
func (s *story) report(from string, at uint64) {
	s.applyReport(message{kind: kindReport, time: at, name: "client", incarnation: 1, from: from}, s.now)
}

func (s *story) refutes(at uint64) {
	s.applyRefutation(message{kind: kindAlive, time: at, name: "client", incarnation: 1}, s.now)
}

// A member's status follows from the leaves, reports and memberlist's view, whatever their order.
func TestTableSettlesTheStatus(t *testing.T) {
	client := incarnationKey{"client", 1}
	for _, c := range []struct {
		what    string
		happens func(*story)
		want    Status
	}{
		{"nothing", func(*story) {}, Alive},
		{"memberlist gives it up", func(s *story) { s.died("client", s.now) }, Failed},
		{"it leaves", func(s *story) { s.leave(5, leaveOwn) }, Leaving},
		{"it has left", func(s *story) { s.leave(5, leaveOwn); s.leave(6, leaveOwn|leaveFinal) }, Left},
		{"it is forced to leave and lives", func(s *story) { s.leave(5, 0) }, Alive},
		{"it is forced to leave and is gone", func(s *story) { s.leave(5, 0); s.died("client", s.now) }, Left},
		{"it refutes a leave and dies later", func(s *story) { s.leave(5, 0); s.refutes(6); s.died("client", s.now) }, Failed},
		{"it starts again after it left", func(s *story) { s.leave(5, leaveOwn|leaveFinal); s.alive("client", 3, RoleClient, 2) }, Alive},
		{"one of three servers reports it", func(s *story) { s.report("s1", 5) }, Alive},
		{"one server reports it twice", func(s *story) { s.report("s1", 5); s.report("s1", 6) }, Alive},
		{"two servers report it", func(s *story) { s.report("s1", 5); s.report("s2", 6) }, Failed},
		{"a client reports it", func(s *story) { s.report("s1", 5); s.report("client", 6) }, Alive},
		{"it is heard after two reports", func(s *story) {
			s.report("s1", 5)
			s.report("s2", 6)
			s.clock.witness(6)
			if _, clears := s.heard(client, s.now); !clears {
				s.t.Error("nobody is told that it was heard")
			}
		}, Alive},
		{"it refutes the first of two reports", func(s *story) { s.report("s1", 5); s.refutes(6); s.report("s2", 7) }, Alive},
	} {
		s := newStory(t)
		c.happens(s)
		if got := s.records["client"].status; got != c.want {
			t.Errorf("%s: it is %s, want %s", c.what, got, c.want)
		}
	}
}

// reap removes failed and departed members after their timeouts, and returns them.
func TestTableForgets(t *testing.T) {
	s := newStory(t)
	s.leave(5, leaveOwn|leaveFinal)
	s.died("client", s.now)
	s.died("s1", s.now)
	for _, c := range []struct {
		after time.Duration
		want  string
	}{{time.Hour - 1, ""}, {time.Hour, "client"}, {2*time.Hour - 1, ""}, {2 * time.Hour, "s1"}} {
		got := ""
		for _, r := range s.reap(s.now.Add(c.after)) {
			got += r.name
		}
		if got != c.want {
			t.Errorf("after %s it forgets %q, want %q", c.after, got, c.want)
		}
	}
}

// A dropped member of another cluster is not added again by a state exchange. The other side may
// list it as failed, with old tags that name no cluster.
func TestTableAdoptsNoStranger(t *testing.T) {
	raw, err := meta{incarnation: 7, tags: map[string]string{"role": RoleClient, "dc": "dc1", "id": nodeID(9), "vsn": "2", "vsn_min": "2", "vsn_max": "3"}}.encode()
	if err != nil {
		t.Fatal(err)
	}
	told := exchange{name: "s1", incarnation: 1, members: []sharedMember{{name: "stranger", addr: netip.MustParseAddr("192.0.2.2"), port: 1, meta: raw, status: Failed}}}
	for _, stranger := range []bool{false, true} {
		s := newStory(t)
		if stranger {
			s.droppedForeign[incarnationKey{"stranger", 7}] = s.now
		}
		s.merge(told, s.now)
		if _, adopted := s.records["stranger"]; adopted == stranger {
			t.Errorf("stranger: %v, adopted: %v", stranger, adopted)
		}
	}
}

func TestFlapsAreCounted(t *testing.T) {
	c := &changeNotifier{}
	c.count(Alive, None, 0)
	c.count(Failed, Alive, time.Hour)
	c.count(Alive, Failed, time.Second)
	c.count(Alive, Failed, time.Hour)
	if joined, flapped := c.joined.Load(), c.flapped.Load(); joined != 3 || flapped != 1 {
		t.Errorf("%d joined and %d flapped, want 3 and 1", joined, flapped)
	}
}
