package leader

import (
	"net/netip"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/kv/session"
)

const formerAddress, newAddress = "192.0.2.1", "192.0.2.9"

// moveScene has a running leader, and the client agent c1 at formerAddress with the session "a".
type moveScene struct {
	*world
	found       atomic.Int64           // the result of the leader's pings
	deaf        atomic.Bool            // the address from gossip accepts no connections
	duringPings atomic.Pointer[func()] // runs once, while the leader waits for its next pings
}

func newMoveScene(t *testing.T) *moveScene {
	s := &moveScene{world: newWorld(t)}
	s.members = append(s.members, member("c1", gossip.RoleClient, gossip.Alive))
	d := s.deps()
	s.locate = func(*gossip.Member, netip.Addr) gossip.Location {
		if act := s.duringPings.Swap(nil); act != nil {
			(*act)()
		}
		return gossip.Location(s.found.Load())
	}
	s.listens = func(string) bool { return !s.deaf.Load() }
	go func() { _ = Run(t.Context(), d) }()
	synctest.Wait()
	s.createSession("a")
	return s
}

// createSession creates a session whose ID ends in the given hexadecimal digit.
func (s *moveScene) createSession(digit string) {
	s.do(&session.Create{Session: session.Session{
		ID: "00000000-0000-4000-8000-00000000000" + digit, Node: "c1", Behavior: session.Release, NodeChecks: []string{health.SerfHealth},
	}})
}

// sync writes c1's node at newAddress, as its agent does.
func (s *moveScene) sync(meta map[string]string) {
	id := member("c1", gossip.RoleClient, gossip.Alive).ID
	s.do(&health.Register{Node: catalog.Node{ID: id, Name: "c1", Address: newAddress, Meta: meta}})
}

// report sets c1's gossip entry and the result of the pings, and lets the leader act on them.
func (s *moveScene) report(status gossip.Status, address string, found gossip.Location, tags ...string) {
	m := member("c1", gossip.RoleClient, status)
	m.Addr = netip.MustParseAddr(address)
	for _, tag := range tags {
		m.Tags[tag] = "1"
	}
	s.found.Store(int64(found))
	s.change(s.members[0], m)
	time.Sleep(time.Second)
	synctest.Wait()
}

func (s *moveScene) expect(t *testing.T, address string, liveness health.Status, sessions string) {
	t.Helper()
	list, _ := s.machine.View().Sessions.List(&session.List{}, nil)
	var digits []byte
	for _, one := range list {
		digits = append(digits, one.ID[len(one.ID)-1])
	}
	slices.Sort(digits)
	if gotAddress, got := s.node("c1").Node.Address, s.liveness("c1").Status; gotAddress != address || got != liveness || string(digits) != sessions {
		t.Errorf("the node is %s at %s with the sessions %q, want %s at %s with %q", got, gotAddress, digits, liveness, address, sessions)
	}
}

// In each case, an agent has written its new address to the catalog, and has then created the
// session "b" and changed its metadata. Gossip still lists the former address.
func TestLeaderKeepsTheAddressOfAMovedAgent(t *testing.T) {
	for name, c := range map[string]struct {
		status   gossip.Status // what gossip and the pings report next
		gossiped string
		found    gossip.Location

		address  string
		liveness health.Status
		sessions string
	}{
		"gossip has not noticed":    {gossip.Alive, formerAddress, gossip.AtOtherAddress, newAddress, health.Passing, "ab"},
		"pings are lost":            {gossip.Alive, formerAddress, gossip.Nowhere, newAddress, health.Passing, "ab"},
		"the former address fails":  {gossip.Failed, formerAddress, gossip.AtOtherAddress, newAddress, health.Passing, "b"},
		"gossip catches up at once": {gossip.Alive, newAddress, gossip.AtListedAddress, newAddress, health.Passing, "b"},
		"the newcomer was a clone":  {gossip.Alive, formerAddress, gossip.AtListedAddress, formerAddress, health.Passing, "ab"},
		"the agent has stopped":     {gossip.Failed, formerAddress, gossip.Nowhere, newAddress, health.Critical, ""},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newMoveScene(t)
				s.sync(nil)
				s.createSession("b")
				s.report(gossip.Alive, formerAddress, gossip.AtOtherAddress)
				s.sync(map[string]string{"rack": "7"})
				s.report(c.status, c.gossiped, c.found)
				s.expect(t, c.address, c.liveness, c.sessions)
			})
		})
	}
}

// The leader has seen neither the failure of the former address, nor a disagreement.
func TestMoveBetweenTwoPassesEndsEarlierSessions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newMoveScene(t)
		s.sync(nil)
		s.createSession("b")
		s.report(gossip.Alive, newAddress, gossip.AtListedAddress)
		s.expect(t, newAddress, health.Passing, "b")
		s.sync(map[string]string{"rack": "7"})
		s.report(gossip.Alive, newAddress, gossip.AtListedAddress)
		s.expect(t, newAddress, health.Passing, "b")
	})
}

// A session without the node's liveness check survives a failure of the node, and so a move too.
func TestMoveKeepsSessionsThatIgnoreTheNodesLiveness(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newMoveScene(t)
		s.do(&session.Create{Session: session.Session{
			ID: "00000000-0000-4000-8000-00000000000c", Node: "c1", Behavior: session.Release, NodeChecks: []string{},
		}})
		s.sync(nil)
		s.report(gossip.Alive, newAddress, gossip.AtListedAddress)
		s.expect(t, newAddress, health.Passing, "c")
	})
}

// Gossip reports the new address before the agent has synced, and the leader has missed the failure
// of the former address.
func TestMovedAgentReturnsOnlyWithItsNewResults(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newMoveScene(t)
		for range 2 {
			s.report(gossip.Alive, newAddress, gossip.AtListedAddress, gossip.UnsyncedTag)
			s.expect(t, formerAddress, health.Critical, "")
		}
		s.sync(nil)
		s.report(gossip.Alive, newAddress, gossip.AtListedAddress)
		s.expect(t, newAddress, health.Passing, "")
	})
}

// The agent may not write its node, so only the leader can correct the address.
func TestLeaderWritesTheAddressFromGossip(t *testing.T) {
	for _, found := range []gossip.Location{gossip.AtListedAddress, gossip.Nowhere} {
		synctest.Test(t, func(t *testing.T) {
			s := newMoveScene(t)
			s.report(gossip.Alive, newAddress, found)
			s.expect(t, newAddress, health.Passing, "")
		})
	}
}

// The agent has written its new address, and stalls before the leader's first pings.
func TestLeaderDoesNotWriteASilentAddressBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newMoveScene(t)
		s.sync(nil)
		s.deaf.Store(true)
		s.report(gossip.Alive, formerAddress, gossip.Nowhere)
		s.expect(t, newAddress, health.Passing, "a")
		s.report(gossip.Alive, formerAddress, gossip.AtListedAddress) // only TCP is blocked
		s.expect(t, formerAddress, health.Passing, "a")
	})
}

// A host name in the catalog cannot be pinged, so the pings must not decide.
func TestLeaderReplacesAHostNameWithTheAddressFromGossip(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newMoveScene(t)
		node := *s.node("c1").Node
		node.Address = "c1.example.com"
		s.do(&health.Register{Node: node})
		s.report(gossip.Alive, formerAddress, gossip.AtOtherAddress)
		s.expect(t, formerAddress, health.Passing, "a")
	})
}

// The pings find the agent at its former address, but the agent syncs before they have ended. The
// leader must not overwrite that write on the basis of older evidence.
func TestLeaderKeepsANodeThatChangedDuringThePings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newMoveScene(t)
		s.sync(nil)
		s.took()
		s.duringPings.Store(new(func() { s.sync(map[string]string{"rack": "7"}) }))
		s.found.Store(int64(gossip.AtListedAddress))
		s.change(s.members...)
		if commands := s.took(); s.duringPings.Load() != nil || len(commands) != 0 {
			t.Errorf("the leader has sent no pings, or has proposed %+v", commands)
		}
		s.expect(t, newAddress, health.Passing, "a")
	})
}

// A new leader knows no earlier address of the member. It must not take the last change of the node
// for a move.
func TestNewLeaderKeepsTheSessionsOfAnUnmovedAgent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newMoveScene(t)
		node := *s.node("c1").Node
		node.Meta = map[string]string{"rack": "7"}
		s.do(&health.Register{Node: node})
		go func() { _ = Run(t.Context(), s.deps()) }()
		synctest.Wait()
		s.expect(t, formerAddress, health.Passing, "a")
	})
}

// Gossip reports nothing when a clone stops, so the leader must repeat its pings by itself.
func TestLeaderSoonChecksAnUnconfirmedMoveAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newMoveScene(t)
		s.sync(nil)
		s.report(gossip.Alive, formerAddress, gossip.AtOtherAddress)
		s.found.Store(int64(gossip.AtListedAddress))
		time.Sleep(5 * time.Second)
		s.expect(t, formerAddress, health.Passing, "a")
	})
}

func TestFormerServerLeavesTheServerService(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.members = append(w.members, member("s2", gossip.RoleServer, gossip.Alive))
		go func() { _ = Run(t.Context(), w.deps()) }()
		synctest.Wait()
		isListed := func(node string) bool { return w.machine.View().Catalog.Instance(node, catalog.ServerService) != nil }
		if !isListed("s2") {
			t.Fatal("the server is not listed")
		}
		w.change(w.members[0], member("s2", gossip.RoleClient, gossip.Alive))
		if isListed("s2") || !isListed(w.members[0].Name) || w.liveness("s2").Status != health.Passing {
			t.Errorf("the former server has %+v", w.node("s2"))
		}
	})
}

func TestOnlyAnotherAgentsOwnNodeCanMove(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newMoveScene(t)
		d, agent, successor := s.deps(), member("c1", gossip.RoleClient, gossip.Alive), member("c1", gossip.RoleClient, gossip.Alive)
		successor.ID = "00000000-0000-4000-8000-0000000000ff"
		for name, c := range map[string]struct {
			member gossip.Member
			want   bool
		}{"the agent": {agent, true}, "another ID": {successor, false}, "the leader": {s.members[0], false}} {
			if got := d.nodeOfAgent(&c.member) != nil; got != c.want {
				t.Errorf("%s: got %t, want %t", name, got, c.want)
			}
		}
	})
}
