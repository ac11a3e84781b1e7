package leader

import (
	"context"
	"errors"
	"maps"
	"reflect"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/kv"
)

// inTestTime runs the leader tasks in virtual time while check runs, and verifies that they stop
// when their context is canceled. The state already has the settings that a first leader stores.
func inTestTime(t *testing.T, check func(t *testing.T, w *world)) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.do(&state.SetAutopilot{})
		w.do(&state.RecordProtocol{Version: state.BaseVersion})
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() { ended <- Run(ctx, w.deps()) }()
		synctest.Wait()
		check(t, w)
		cancel()
		synctest.Wait()
		select {
		case err := <-ended:
			if !errors.Is(err, context.Canceled) {
				t.Errorf("the duties ended with %v", err)
			}
		default:
			t.Error("the duties go on")
		}
	})
}

func TestLeaderRegistersItself(t *testing.T) {
	inTestTime(t, func(t *testing.T, w *world) {
		if got := w.took(); len(got) != 1 {
			t.Fatalf("it took the commands %+v, want one", got)
		}
		detail := w.node("s1")
		if detail == nil {
			t.Fatal("the node is not there")
		}
		n := detail.Node
		if n.ID != w.self.ID || n.Address != w.self.Address || !maps.Equal(n.TaggedAddresses, w.self.TaggedAddresses) || !maps.Equal(n.Meta, w.self.Meta) {
			t.Errorf("the node is %+v", n)
		}
		if len(detail.Services) != 1 {
			t.Fatalf("the services are %+v", detail.Services)
		}
		s := detail.Services[0]
		if s.ID != "consul" || s.Name != "consul" || s.Port != 8300 || len(s.Tags) != 0 {
			t.Errorf("the service is %+v", s)
		}
		want := map[string]string{
			"non_voter": "false", "read_replica": "false", "raft_version": "3", "version": "1.2.3",
			"serf_protocol_current": "2", "serf_protocol_min": "1", "serf_protocol_max": "5",
		}
		if !maps.Equal(s.Meta, want) {
			t.Errorf("the service's metadata is %v, want %v", s.Meta, want)
		}
		c := w.liveness("s1")
		if c == nil || c.Status != health.Passing || c.Name != "Serf Health Status" || c.Output != "Agent alive and reachable" || c.ServiceID != "" {
			t.Errorf("its liveness is %+v", c)
		}
	})
}

func TestNothingIsWrittenWhenAllIsInPlace(t *testing.T) {
	inTestTime(t, func(t *testing.T, w *world) {
		w.took()
		w.change(w.members...)
		time.Sleep(10 * ReconcileInterval)
		if got := w.took(); len(got) != 0 {
			t.Errorf("it took the commands %+v", got)
		}
	})
}

func TestLeaderRepairsWhatSomebodyChanged(t *testing.T) {
	register := func(r *health.Register) *health.Register {
		if err := r.Normalize(); err != nil {
			panic(err)
		}
		return r
	}
	for _, c := range []struct {
		name string
		cmd  func(w *world) any
	}{
		{"its node is gone", func(*world) any { return &catalog.Deregister{Node: "s1"} }},
		{"its service is gone", func(*world) any { return &catalog.Deregister{Node: "s1", ServiceID: "consul"} }},
		{"its liveness is gone", func(*world) any { return &catalog.Deregister{Node: "s1", CheckID: health.SerfHealth} }},
		{"its address is wrong", func(w *world) any {
			n := w.self
			n.Address = "192.0.2.99"
			return register(&health.Register{Node: n})
		}},
		{"its metadata is wrong", func(w *world) any {
			n := w.self
			n.Meta = nil
			return register(&health.Register{Node: n})
		}},
		{"its service is wrong", func(w *world) any {
			return register(&health.Register{Node: w.self, Service: &catalog.Service{ID: "consul", Name: "consul", Port: 1}})
		}},
		{"its liveness is wrong", func(w *world) any {
			return register(&health.Register{Node: w.self, Checks: []health.Check{liveness("s1", health.Critical, "no")}})
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			inTestTime(t, func(t *testing.T, w *world) {
				w.took()
				before := w.node("s1")
				w.do(c.cmd(w))
				time.Sleep(ReconcileInterval)
				synctest.Wait()
				if got := w.took(); len(got) != 1 {
					t.Errorf("it took the commands %+v, want one", got)
				}
				after := w.node("s1")
				if after == nil || !after.Node.Equal(before.Node) || len(after.Services) != 1 || !after.Services[0].Equal(before.Services[0]) {
					t.Errorf("it stands as %+v, before as %+v", after, before)
				}
				if l := w.liveness("s1"); l == nil || l.Status != health.Passing {
					t.Errorf("its liveness is %+v", l)
				}
			})
		})
	}
}

func TestLeaderFollowsItsOwnMetadata(t *testing.T) {
	inTestTime(t, func(t *testing.T, w *world) {
		w.took()
		changed := w.self
		changed.Meta = map[string]string{"rack": "r2"}
		w.current.Store(&changed)
		time.Sleep(ReconcileInterval)
		synctest.Wait()
		if got := w.node("s1").Node.Meta; got["rack"] != "r2" || len(w.took()) != 1 {
			t.Errorf("the metadata is %v", got)
		}
	})
}

func TestMembersComeAndGo(t *testing.T) {
	alone := member("s1", gossip.RoleServer, gossip.Alive)
	inTestTime(t, func(t *testing.T, w *world) {
		w.took()
		w.change(alone, member("c1", gossip.RoleClient, gossip.Alive), member("s2", gossip.RoleServer, gossip.Alive))
		if got := w.took(); len(got) != 2 {
			t.Errorf("two members came by the commands %+v", got)
		}
		c1, s2 := w.node("c1"), w.node("s2")
		if c1 == nil || c1.Node.Address != "192.0.2.1" || len(c1.Services) != 0 || w.liveness("c1").Status != health.Passing {
			t.Errorf("the client stands as %+v", c1)
		}
		if s2 == nil || len(s2.Services) != 1 || s2.Services[0].ID != "consul" {
			t.Errorf("the server stands as %+v", s2)
		}

		// The leader must not overwrite what the member's own agent has written to its node.
		own := *c1.Node
		own.Meta = map[string]string{"own": "1"}
		r := &health.Register{Node: own, Service: &catalog.Service{ID: "web", Name: "web"}}
		if err := r.Normalize(); err != nil {
			t.Fatal(err)
		}
		w.do(r)

		w.change(alone, member("c1", gossip.RoleClient, gossip.Failed), member("s2", gossip.RoleServer, gossip.Leaving))
		if got := w.took(); len(got) != 1 {
			t.Errorf("a failure was written by the commands %+v", got)
		}
		if l := w.liveness("c1"); l.Status != health.Critical || l.Output != "Agent not live or unreachable" {
			t.Errorf("the failed member's liveness is %+v", l)
		}
		if n := w.node("c1"); len(n.Services) != 1 || n.Node.Meta["own"] != "1" {
			t.Errorf("what stands on the failed member is %+v", n)
		}
		if l := w.liveness("s2"); l.Status != health.Passing {
			t.Errorf("a member that is leaving is %+v", l)
		}

		w.change(alone, member("c1", gossip.RoleClient, gossip.Alive), member("s2", gossip.RoleServer, gossip.Left))
		if got := w.took(); len(got) != 2 {
			t.Errorf("a return and a leave were written by the commands %+v", got)
		}
		if l, n := w.liveness("c1"), w.node("c1"); l.Status != health.Passing || n.Node.Meta["own"] != "1" {
			t.Errorf("the member that came back is %+v with %+v", n.Node, l)
		}
		if n := w.node("s2"); n != nil {
			t.Errorf("the server that left stands as %+v", n)
		}
		w.change(w.members...)
		if got := w.took(); len(got) != 0 {
			t.Errorf("a member that stays left is written by %+v", got)
		}
		w.change(alone)
		if w.node("c1") != nil || len(w.took()) != 1 {
			t.Error("a node whose member was reaped is still there")
		}
	})
}

// A member whose node was lost is told to register again when it returns. New members are not told,
// because they have registered nothing yet.
func TestMemberIsToldOfItsLostNode(t *testing.T) {
	inTestTime(t, func(t *testing.T, w *world) {
		s1, c1, c2 := member("s1", gossip.RoleServer, gossip.Alive), member("c1", gossip.RoleClient, gossip.Alive), member("c2", gossip.RoleClient, gossip.Alive)
		for _, step := range []struct {
			name    string
			members []gossip.Member
			told    []string
		}{
			{"two are new", []gossip.Member{s1, c1, c2}, nil},
			{"one was taken for gone", []gossip.Member{s1, member("c1", gossip.RoleClient, gossip.Left), c2}, nil},
			{"it is there", []gossip.Member{s1, c1, c2}, []string{"c1"}},
			{"one failed", []gossip.Member{s1, c1, member("c2", gossip.RoleClient, gossip.Failed)}, nil},
			{"it is back", []gossip.Member{s1, c1, c2}, nil},
		} {
			w.change(step.members...)
			w.mu.Lock()
			if !slices.Equal(w.told, step.told) {
				t.Errorf("%s: told were %v, want %v", step.name, w.told, step.told)
			}
			w.told = nil
			w.mu.Unlock()
		}
	})
}

// A node that was deregistered while its member is failed stays deregistered until the member
// returns.
func TestFailedMemberIsNotRegisteredAnew(t *testing.T) {
	inTestTime(t, func(t *testing.T, w *world) {
		alone, c1 := member("s1", gossip.RoleServer, gossip.Alive), member("c1", gossip.RoleClient, gossip.Alive)
		w.change(alone, c1)
		c1.Status = gossip.Failed
		w.change(alone, c1)
		if l := w.liveness("c1"); l.Status != health.Critical {
			t.Fatalf("the failed member's liveness is %+v", l)
		}
		w.do(&catalog.Deregister{Node: "c1"})
		w.took()
		time.Sleep(2 * ReconcileInterval)
		if got := w.took(); len(got) != 0 || w.node("c1") != nil {
			t.Errorf("the removed node was registered anew by %+v", got)
		}
		c1.Status = gossip.Alive
		w.change(alone, c1)
		if w.node("c1") == nil {
			t.Error("the member that came back has no node")
		}
	})
}

func TestLeaderNeverRemovesItself(t *testing.T) {
	inTestTime(t, func(t *testing.T, w *world) {
		w.took()
		w.change(member("s1", gossip.RoleServer, gossip.Left))
		if w.node("s1") == nil {
			t.Error("it removed itself as a member that left")
		}
		// A real member list always includes the leader. Even with an empty list, the leader must
		// not remove its own node.
		w.change()
		if w.node("s1") == nil {
			t.Error("it removed itself as a node without a member")
		}
		if got := w.took(); len(got) != 0 {
			t.Errorf("it took the commands %+v", got)
		}
	})
}

func TestExternalNodesAreLeftAlone(t *testing.T) {
	inTestTime(t, func(t *testing.T, w *world) {
		w.took()
		r := &health.Register{
			Node: catalog.Node{Name: "external", Address: "203.0.113.1"}, Service: &catalog.Service{ID: "db", Name: "db"},
			Checks: []health.Check{{ID: "own", Name: "own", Status: health.Critical}},
		}
		if err := r.Normalize(); err != nil {
			t.Fatal(err)
		}
		w.do(r)
		before := w.node("external")
		w.change(w.members...)
		time.Sleep(2 * ReconcileInterval)
		if got := w.took(); len(got) != 0 || !reflect.DeepEqual(w.node("external"), before) {
			t.Errorf("it took the commands %+v", got)
		}
	})
}

func TestAFailedWriteIsTriedAgainSoon(t *testing.T) {
	inTestTime(t, func(t *testing.T, w *world) {
		w.took()
		w.failWith(errors.New("no quorum"))
		w.change(w.members[0], member("c1", gossip.RoleClient, gossip.Alive), member("s2", gossip.RoleServer, gossip.Alive))
		if got := w.took(); len(got) != 2 {
			t.Errorf("one failure kept the other member waiting: %+v", got)
		}
		time.Sleep(retryInterval)
		synctest.Wait()
		if got := w.took(); len(got) != 2 {
			t.Errorf("tried again by %+v", got)
		}
		w.failWith(nil)
		time.Sleep(retryInterval)
		synctest.Wait()
		if w.node("c1") == nil || w.node("s2") == nil {
			t.Error("the members are not there")
		}
		w.took()
		time.Sleep(retryInterval)
		synctest.Wait()
		if got := w.took(); len(got) != 0 {
			t.Errorf("once in place, it is written again: %+v", got)
		}
	})
}

func TestDeletionsAreForgottenAfterTheirTime(t *testing.T) {
	inTestTime(t, func(t *testing.T, w *world) {
		w.took()
		w.do(&kv.Set{Key: "a"})
		w.do(&kv.Delete{Key: "a"})
		const ttl = kv.TombstoneTTL * time.Millisecond
		time.Sleep(ttl - time.Second)
		synctest.Wait()
		if got := w.took(); len(got) != 0 {
			t.Errorf("a deletion was forgotten early: %+v", got)
		}
		w.failWith(errors.New("no quorum"))
		time.Sleep(2 * ReapInterval)
		synctest.Wait()
		if got := w.took(); len(got) == 0 {
			t.Error("the deletion is not forgotten")
		}
		w.failWith(nil)
		time.Sleep(ReapInterval)
		synctest.Wait()
		if got := w.took(); len(got) != 1 {
			t.Errorf("it is not tried again, but by %+v", got)
		}
		time.Sleep(ttl)
		synctest.Wait()
		if got := w.took(); len(got) != 0 {
			t.Errorf("nothing is left to forget, but it took %+v", got)
		}
	})
}

// After a restart of all servers, the leader does not know the other members at once. It must not
// remove their nodes and services for that reason.
func TestNodesOfMembersNotYetSeenAreKept(t *testing.T) {
	inTestTime(t, func(t *testing.T, w *world) {
		r := &health.Register{
			Node:   catalog.Node{Name: "c9", Address: "192.0.2.9"},
			Checks: []health.Check{liveness("c9", health.Passing, health.SerfAlive)},
		}
		if err := r.Normalize(); err != nil {
			t.Fatal(err)
		}
		w.do(r)
		w.change(w.members...)
		if w.node("c9") == nil {
			t.Error("the node went at once")
		}
		time.Sleep(OrphanGrace + ReconcileInterval)
		synctest.Wait()
		if w.node("c9") != nil {
			t.Error("the node of nobody stands for ever")
		}
	})
}

// New servers drop a client agent from the pool until it has left its former cluster. If they
// restore a snapshot just before or after that drop, the agent's node must stay in the catalog.
func TestRestoredNodeOfADroppedMemberIsKept(t *testing.T) {
	inTestTime(t, func(t *testing.T, w *world) {
		s1 := member("s1", gossip.RoleServer, gossip.Alive)
		w.change(s1, member("c1", gossip.RoleClient, gossip.Alive))
		snapshots := raft.NewInmemSnapshotStore()
		sink, err := snapshots.Create(1, w.machine.View().Index, 1, raft.Configuration{}, 0, nil)
		if err != nil {
			t.Fatal(err)
		}
		snapshot, _ := w.machine.Snapshot()
		if err := snapshot.Persist(sink); err != nil {
			t.Fatal(err)
		}
		if w.change(s1); w.node("c1") != nil {
			t.Fatal("the node of a dropped member stays")
		}
		_, saved, err := snapshots.Open(sink.ID())
		if err == nil {
			err = w.machine.Restore(saved)
		}
		if synctest.Wait(); err != nil || w.node("c1") == nil {
			t.Fatalf("the restored node is missing; error: %v", err)
		}
		w.change(s1, member("c1", gossip.RoleClient, gossip.Alive))
		if w.change(s1); w.node("c1") == nil {
			t.Fatal("the node is removed when its member is dropped after the restore")
		}
		time.Sleep(OrphanGrace + ReconcileInterval)
		if synctest.Wait(); w.node("c1") != nil {
			t.Error("the node stays although its agent has not returned")
		}
	})
}

// An agent that returns under the same name with a new ID replaces its old node, even if gossip
// never reported a failure.
func TestReplacedMemberTakesItsName(t *testing.T) {
	inTestTime(t, func(t *testing.T, w *world) {
		before := member("c1", gossip.RoleClient, gossip.Alive)
		w.change(member("s1", gossip.RoleServer, gossip.Alive), before)
		after := before
		after.ID = "00000000-0000-4000-8000-000000000009"
		w.change(member("s1", gossip.RoleServer, gossip.Alive), after)
		synctest.Wait()
		if n := w.node("c1"); n == nil || n.Node.ID != after.ID {
			t.Errorf("the node is %+v, want the ID %s", n, after.ID)
		}
		if c := w.liveness("c1"); c == nil || c.Status != health.Passing {
			t.Errorf("its liveness is %+v", c)
		}
	})
}

// Two nodes that swap their names do not inherit each other's services.
func TestMembersExchangeTheirNames(t *testing.T) {
	inTestTime(t, func(t *testing.T, w *world) {
		leader, one, other := member("s1", gossip.RoleServer, gossip.Alive), member("c1", gossip.RoleClient, gossip.Alive), member("s2", gossip.RoleServer, gossip.Alive)
		w.change(leader, one, other)
		w.took()
		one.Name, other.Name = other.Name, one.Name
		w.change(leader, one, other)
		w.took()
		for _, m := range []gossip.Member{one, other} {
			n := w.node(m.Name)
			if n == nil || n.Node.ID != m.ID || len(n.Services) != map[bool]int{true: 1}[m.IsServer()] {
				t.Errorf("%s stands as %+v", m.Name, n)
			}
		}
	})
}

// If a member changes only the case of its name, its catalog node gets the new spelling.
func TestMemberChangesCapitalLetters(t *testing.T) {
	inTestTime(t, func(t *testing.T, w *world) {
		leader, m := member("s1", gossip.RoleServer, gossip.Alive), member("c1", gossip.RoleClient, gossip.Alive)
		w.change(leader, m)
		w.took()
		m.Name = "C1"
		w.change(leader, m)
		w.took()
		if n := w.node("c1"); n == nil || n.Node.Name != "C1" {
			t.Errorf("the node is %+v", n)
		}
	})
}

// Two members whose names differ only in case map to one catalog node, and must not keep taking it
// from each other.
func TestNamesInCapitalLettersAreOneNode(t *testing.T) {
	inTestTime(t, func(t *testing.T, w *world) {
		one := member("c1", gossip.RoleClient, gossip.Alive)
		other := member("C1", gossip.RoleClient, gossip.Alive)
		other.ID = "00000000-0000-4000-8000-000000000009"
		w.change(member("s1", gossip.RoleServer, gossip.Alive), one)
		w.took()
		w.change(member("s1", gossip.RoleServer, gossip.Alive), one, other)
		if got := w.took(); len(got) != 0 {
			t.Errorf("it took the commands %+v", got)
		}
		if n := w.node("c1"); n == nil || n.Node.ID != one.ID || n.Node.Name != "c1" {
			t.Errorf("the node is %+v", n)
		}
		// When one of the two members leaves, the node must go to the live member, instead of being
		// removed.
		one.Status = gossip.Left
		w.change(member("s1", gossip.RoleServer, gossip.Alive), one, other)
		if n := w.node("c1"); n == nil || n.Node.ID != other.ID {
			t.Errorf("the node is %+v, want the ID %s", n, other.ID)
		}
	})
}

// A new member's agent can register its node while the leader's command for that node is in flight.
func TestLeaderKeepsANodeThatItsAgentHasJustWritten(t *testing.T) {
	w, s2 := newWorld(t), member("s2", gossip.RoleServer, gossip.Alive)
	own := catalog.Node{ID: s2.ID, Name: s2.Name, Address: s2.Addr.String(), Meta: map[string]string{"rack": "r2"}}
	d := w.deps()
	w.propose = func(ctx context.Context, cmd any) error {
		w.do(&health.Register{Node: own})
		return w.apply(ctx, cmd)
	}
	if err := d.memberAlive(t.Context(), &s2); err != nil {
		t.Fatal(err)
	}
	if got := w.node("s2"); !got.Node.Equal(&own) || len(got.Services) != 1 || w.liveness("s2") == nil {
		t.Errorf("got the node %+v with %d services", got.Node, len(got.Services))
	}
}
