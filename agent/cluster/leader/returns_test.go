package leader

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/health"
)

// A thousand failed members announce that they are alive. Among them, one has an unreachable
// address, one receives no pings, and one has an outdated gossip entry.
func TestOnlyRespondingMembersReturn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		for i := range 1000 {
			m := member("c10", gossip.RoleClient, gossip.Alive)
			m.Name, m.ID = fmt.Sprint("c", 10+i), fmt.Sprintf("00000000-0000-0000-0001-%012d", i)
			w.members = append(w.members, m)
		}
		var repaired atomic.Bool
		d := w.deps()
		w.crashed = func(string) bool { return true }
		w.listens = func(name string) bool { return name == "c11" }
		w.verify = func(m *gossip.Member) bool { return m.Name != "c12" || repaired.Load() }
		w.reach = func(_ context.Context, names []string) map[string]bool {
			reached := map[string]bool{}
			for _, name := range names[:min(len(names), MaxReach)] {
				reached[name] = name != "c11" && (name != "c10" || repaired.Load())
			}
			return reached
		}
		go func() { _ = Run(t.Context(), d) }()
		for _, status := range []gossip.Status{gossip.Alive, gossip.Failed, gossip.Alive} {
			time.Sleep(time.Second)
			members := slices.Clone(w.Members())
			for i := range members[1:] {
				members[1+i].Status = status
			}
			w.change(members...)
			synctest.Wait()
		}
		for _, m := range w.Members() {
			if status := w.liveness(m.Name).Status; (status == health.Passing) == (m.Name == "c10" || m.Name == "c12") {
				t.Errorf("%s is %s right after its claim", m.Name, status)
			}
		}
		repaired.Store(true)
		if time.Sleep(2 * confirmInterval); w.liveness("c10").Status != health.Passing {
			t.Error("c10 does not return once it responds")
		}
		if w.liveness("c12").Status != health.Passing {
			t.Error("c12 does not return once it is verified")
		}
	})
}

func TestFailedNodeWaitsForItsFirstSync(t *testing.T) {
	for _, name := range []string{"a client", "the leader", "a new node ID"} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t)
			w.members = append(w.members, member("c1", gossip.RoleClient, gossip.Alive))
			subject := len(w.members) - 1
			if name == "the leader" {
				subject = 0
			}
			go func() { _ = Run(t.Context(), w.deps()) }()
			m := w.Members()[subject]
			announce := func(status gossip.Status, unsynced string, want health.Status) {
				t.Helper()
				members := slices.Clone(w.Members())
				m.Status, m.Tags = status, maps.Clone(m.Tags)
				m.Tags[gossip.UnsyncedTag] = unsynced
				members[subject] = m
				w.change(members...)
				synctest.Wait()
				if got := w.liveness(m.Name).Status; got != want {
					t.Errorf("%s is %s, want %s", name, got, want)
				}
			}
			announce(gossip.Alive, "1", health.Passing) // a first start, or a quick restart
			if name == "a new node ID" {
				m.ID = "00000000-0000-0000-0001-000000000000"
			} else {
				announce(gossip.Failed, "", health.Critical)
			}
			announce(gossip.Alive, "1", health.Critical)
			announce(gossip.Alive, "", health.Passing)
		})
	}
}

// A member that restarts while its failure is being confirmed must not be failed afterwards. That
// would end its sessions, and its old check results would return with the node.
func TestMemberRejoinsWhileItsFailureIsConfirmed(t *testing.T) {
	for name, c := range map[string]struct {
		status   gossip.Status
		responds bool
		want     health.Status
	}{
		"restarted":    {gossip.Alive, true, health.Passing},
		"dead address": {gossip.Alive, false, health.Critical},
		"not rejoined": {gossip.Failed, true, health.Critical},
	} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t)
			others := slices.Clip(w.members)
			announce := func(status gossip.Status) {
				w.change(append(others, member("c1", gossip.RoleClient, status))...)
				synctest.Wait()
			}
			responses := make(chan bool)
			d := w.deps()
			w.reach = func(context.Context, []string) map[string]bool { return map[string]bool{"c1": <-responses} }
			w.verify = func(*gossip.Member) bool { return false } // a failure stays visible
			go func() { _ = Run(t.Context(), d) }()
			defer close(responses)
			announce(gossip.Alive)
			announce(gossip.Failed)
			announce(c.status)
			responses <- false
			synctest.Wait()
			select {
			case responses <- c.responds:
			default:
			}
			synctest.Wait()
			if got := w.liveness("c1").Status; got != c.want {
				t.Errorf("%s: the node is %s, want %s", name, got, c.want)
			}
		})
	}
}
