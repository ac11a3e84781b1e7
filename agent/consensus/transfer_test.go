package consensus

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// A server rejects a delayed TimeoutNow request if another term has begun, or if it has had no
// recent contact with the leader.
func TestLateHandOverIsRefused(t *testing.T) {
	t.Parallel()
	several(t, three, func(t *testing.T, m *members) {
		leader := m.leader()
		apply(t, leader.Node, 1)
		m.agree(1, m.all...)
		target := m.others(leader)[0]
		ask := func(term uint64, from string) error {
			return target.transport.checkTransfer(&raft.TimeoutNowRequest{
				ID: []byte(from), Addr: binary.BigEndian.AppendUint64([]byte(transferMark), term)})
		}
		term := leader.raft.CurrentTerm()
		if err := ask(term, leader.cfg.ID); err != nil {
			t.Errorf("the leader: %v", err)
		}
		for name, err := range map[string]error{
			"an older term":    ask(term-1, leader.cfg.ID),
			"another server":   ask(term, m.others(leader)[1].cfg.ID),
			"no term":          target.transport.checkTransfer(&raft.TimeoutNowRequest{}),
			"a term cut short": target.transport.checkTransfer(&raft.TimeoutNowRequest{Addr: []byte(transferMark + "1234")}),
		} {
			if err == nil || !strings.HasPrefix(err.Error(), transferRefused) {
				t.Errorf("%s: %v", name, err)
			}
		}
		m.net.Isolate(target.cfg.ID)
		time.Sleep(BaseTimeout + time.Millisecond)
		if err := ask(target.raft.CurrentTerm(), leader.cfg.ID); err == nil {
			t.Error("the leader was not heard of, and it takes over")
		}
		m.net.Heal()
	})
}

// A transfer to a server that cannot take over fails with the reason, each time that it is tried.
// The leader remains the leader, and accepts writes.
func TestTransferIsRefused(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name   string
		before func(m *members, leader, target *member) (undo func())
		says   string
	}{
		{"cut off", func(m *members, _, target *member) func() { m.net.Isolate(target.cfg.ID); return m.net.Heal }, "does not respond"},
		{"stopped", func(m *members, _, target *member) func() { stop(m.t, target.Node); return nothing }, "does not respond"},
		{"its disk hangs", func(m *members, leader, target *member) func() {
			release := target.disk.block()
			apply(m.t, leader.Node, 1)
			return release
		}, "does not respond"},
		{"far behind", func(m *members, leader, target *member) func() {
			target.disk.fail(errDisk, nil)
			apply(m.t, leader.Node, 5)
			return nothing
		}, "has not caught up"},
		{"no voter", func(m *members, leader, target *member) func() {
			if err := leader.DemoteVoter(m.t.Context(), target.cfg.ID); err != nil {
				m.t.Fatal(err)
			}
			return nothing
		}, "is not a voter"},
		{"the leader itself", func(_ *members, leader, target *member) func() { target.cfg.ID = leader.cfg.ID; return nothing }, "is already the leader"},
		{"unknown", func(_ *members, _, target *member) func() { target.cfg.ID = "x"; return nothing }, "is not part of the cluster"},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m, leader := trio(t)
				defer m.stop()
				term := leader.raft.CurrentTerm()
				target := m.others(leader)[0]
				defer c.before(m, leader, target)()
				for range 3 {
					err := leader.TransferLeadership(t.Context(), target.cfg.ID)
					if err == nil || !strings.Contains(err.Error(), fmt.Sprintf("server %q %s", target.cfg.ID, c.says)) {
						t.Errorf("the error is %v, want one that names the server and says %q", err, c.says)
					}
					apply(t, leader.Node, 1)
				}
				m.leader(leader)
				if now := leader.raft.CurrentTerm(); now != term {
					t.Errorf("term %d became %d", term, now)
				}
			})
		})
	}
}

func nothing() {}

// If no target is named, the leader skips an unreachable server and transfers to one that can take
// over.
func TestTransferPassesOver(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m, leader := trio(t)
		defer m.stop()
		gone := m.others(leader)[0]
		m.net.Isolate(gone.cfg.ID) // the leader has not noticed yet
		if err := leader.TransferLeadership(t.Context(), ""); err != nil {
			t.Fatal(err)
		}
		if next := m.leader(); next != m.others(leader, gone)[0] {
			t.Errorf("%s leads", next.cfg.ID)
		}
	})
}

// A new server can take over as soon as it has been promoted, even before the next heartbeat.
func TestTransferToNewVoter(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := gather(t, "", "a")
		defer m.stop()
		leader := m.leader()
		added := m.open("", "b")
		if err := leader.AddNonvoter(t.Context(), "b"); err != nil {
			t.Fatal(err)
		}
		m.until("the new server has the log", BaseTimeout, func() bool { return leader.FollowerProgress()["b"].Match > 0 })
		if p := leader.FollowerProgress()["b"]; !p.Uninitialized {
			t.Fatalf("the server is not fresh before its admission: %+v", p)
		}
		admit(t, added.Node)
		if err := leader.AddVoter(t.Context(), "b"); err != nil {
			t.Fatal(err)
		}
		if p := leader.FollowerProgress()["b"]; p.Uninitialized {
			t.Errorf("the new voter still counts as fresh: %+v", p)
		}
		if err := leader.TransferLeadership(t.Context(), ""); err != nil {
			t.Fatal(err)
		}
		if next := m.leader(); next != added {
			t.Errorf("%s leads", next.cfg.ID)
		}
	})
}

// The leader does not choose a voter that has lost its Raft state if an intact voter is available.
// A transfer to the wiped server fails when the leader asks for that server's log, even if the
// server has been demoted to a non-voter in the meantime.
func TestTransferToWipedVoter(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m, leader := trio(t)
		defer m.stop()
		wiped, intact := m.others(leader)[0], m.others(leader)[1]
		stop(t, wiped.Node)
		m.start(wiped) // its data was in memory
		m.until("the leader notices the loss", 10*BaseTimeout, func() bool { return leader.FollowerProgress()[wiped.cfg.ID].Uninitialized })
		if got, want := leader.successors(), []string{intact.cfg.ID}; !slices.Equal(got, want) {
			t.Errorf("the candidates are %v, want %v", got, want)
		}
		err := leader.TransferLeadership(t.Context(), wiped.cfg.ID)
		if err == nil || !strings.Contains(err.Error(), "has lost its Raft state") || !leader.Leading() {
			t.Errorf("the transfer returned %v, and Leading is %t; want a refusal that keeps the leader", err, leader.Leading())
		}
		if err := leader.DemoteVoter(t.Context(), wiped.cfg.ID); err != nil {
			t.Fatal(err)
		}
		_, err = leader.transport.hasEntry(wiped.cfg.ID, leader.raft.CurrentTerm(), leader.raft.LastIndex())
		if err == nil || !strings.Contains(err.Error(), "has lost its Raft state") {
			t.Errorf("the query of the demoted server returned %v; want a refusal that names the lost state", err)
		}
	})
}

// If the target fails just as it is told to take over, the leader steps down and another server is
// elected.
func TestSuccessorFails(t *testing.T) {
	t.Parallel()
	for name, fail := range map[string]func(m *members, target *member) (undo func()){
		"cut off":        func(m *members, target *member) func() { m.net.Isolate(target.cfg.ID); return m.net.Heal },
		"its disk hangs": func(_ *members, target *member) func() { return target.disk.block() },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m, leader := trio(t)
				defer m.stop()
				term := leader.raft.CurrentTerm()
				target := m.others(leader)[0]
				defer fail(m, target)()
				yielding := begin(func() error { return leader.yieldTo(target.cfg.ID, term) })
				synctest.Wait()
				if leader.Leading() {
					t.Error("it leads while another was told to take over")
				}
				if o := <-yielding; o.err == nil {
					t.Error("no error")
				}
				began := time.Now()
				next := m.leader(m.others(target)...)
				if took := time.Since(began); took > 3*BaseTimeout || next.raft.CurrentTerm() <= term {
					t.Errorf("%s leads in term %d after %v", next.cfg.ID, next.raft.CurrentTerm(), took)
				}
				apply(t, next.Node, 1)
			})
		})
	}
}

// A leadership transfer first finishes the writes in flight. Writes that arrive during the transfer
// wait, and then fail with an error that says that they had no effect.
func TestWritesDuringTransfer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m, leader := trio(t)
		defer m.stop()
		m.delay(10 * time.Millisecond)
		writes := make(chan error, 200)
		go func() {
			for range cap(writes) {
				go func() { _, err := leader.Apply(t.Context(), number(1), ApplyOptions{}); writes <- err }()
				time.Sleep(time.Millisecond)
			}
		}()
		time.Sleep(50 * time.Millisecond)
		if err := leader.TransferLeadership(t.Context(), ""); err != nil {
			t.Fatal(err)
		}
		done := uint64(1)
		for range cap(writes) {
			switch err := <-writes; {
			case err == nil:
				done++
			case !errors.Is(err, ErrNotLeader) || errors.Is(err, ErrUncertain):
				t.Errorf("a write: %v", err)
			}
		}
		m.agree(done, m.all...)
	})
}

// Writes that wait during a transfer fail before the successor's election, however long that takes.
func TestTransferRejectsWaitingWritesBeforeElection(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m, leader := trio(t)
		defer m.stop()
		target := m.others(leader)[0]
		defer target.disk.block()()
		write := func() error { _, err := leader.Apply(t.Context(), number(1), ApplyOptions{}); return err }
		leader.gate.close()
		defer leader.gate.open()
		waiting := begin(write)
		synctest.Wait()
		yielding := begin(func() error { return leader.yieldTo(target.cfg.ID, leader.raft.CurrentTerm()) })
		synctest.Wait()
		for name, result := range map[string]<-chan outcomeOf{"earlier": waiting, "later": begin(write)} {
			if o := <-result; !errors.Is(o.err, ErrNotLeader) || errors.Is(o.err, ErrUncertain) || o.took != 0 {
				t.Errorf("the %s write: got %v after %v, want an immediate rejection", name, o.err, o.took)
			}
		}
		<-yielding
	})
}

// While a former leader is still storing the new term, LastContact must not count from before its
// own leadership began.
func TestLastContactDuringStepDown(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m, leader := trio(t)
		defer m.stop()
		time.Sleep(10 * BaseTimeout) // a long term, in virtual time
		term, target := leader.raft.CurrentTerm(), m.others(leader)[0]
		for _, voter := range m.others(target) {
			defer voter.disk.block()()
		}
		begin(func() error { return leader.yieldTo(target.cfg.ID, term) })
		synctest.Wait()
		if state, now := leader.raft.State(), leader.raft.CurrentTerm(); state != raft.Follower || now != term {
			t.Fatalf("got %v in term %d, want a follower that is still in term %d", state, now, term)
		}
		if contact := leader.LastContact(); contact > BaseTimeout {
			t.Errorf("the last contact was %v ago, want at most %v", contact, BaseTimeout)
		}
		time.Sleep(3 * BaseTimeout)
		if contact := leader.LastContact(); contact < 3*BaseTimeout {
			t.Errorf("after %v without a leader, the last contact was %v ago", 3*BaseTimeout, contact)
		}
	})
}

// The hooks in Config.Faults can make writes to the stores fail.
func TestConfiguredFaults(t *testing.T) {
	t.Parallel()
	where(t, func(t *testing.T, dir string) {
		synctest.Test(t, func(t *testing.T) {
			var failing atomic.Bool
			broken := errors.New("broken")
			fault := func() error {
				if failing.Load() {
					return broken
				}
				return nil
			}
			cfg := alone(dir, new(counter))
			cfg.Faults = Faults{Log: fault, Stable: fault}
			n := open(t, cfg)
			defer stop(t, n)
			bootstrap(t, n)
			failing.Store(true)
			_, err := n.Apply(t.Context(), number(1), ApplyOptions{})
			isFault(t, "Apply", err, ErrStore, broken.Error())
			failing.Store(false)
			await(t, n)
			apply(t, n, 1)
		})
	})
}

func TestStats(t *testing.T) {
	t.Parallel()
	several(t, three, func(t *testing.T, m *members) {
		leader := m.leader()
		apply(t, leader.Node, 3)
		m.agree(3, m.all...)
		s := leader.Stats()
		if s.State != "Leader" || s.Term == 0 || s.LastLogTerm != s.Term || s.CommitIndex != s.LastLogIndex || len(s.Peers) != 3 || s.PeersIndex != 1 || s.LastContact != 0 || s.LeaseLeft <= 0 {
			t.Errorf("the leader has %+v", s)
		}
		text := s.Map()
		for key, want := range map[string]string{"state": "Leader", "num_peers": "2", "last_contact": "0", "latest_configuration_index": "1"} {
			if text[key] != want {
				t.Errorf("%s is %q, want %q", key, text[key], want)
			}
		}
		follower := m.others(leader)[0].Stats()
		if follower.State != "Follower" || follower.LeaseLeft != 0 || follower.LastContact > BaseTimeout {
			t.Errorf("a follower has %+v", follower)
		}
		for id, p := range leader.FollowerProgress() {
			if !p.Voter || p.Uninitialized || p.LastContact < 0 || p.LastContact > BaseTimeout || p.Match != s.LastLogIndex {
				t.Errorf("of %s the leader knows %+v", id, p)
			}
		}
		if p := m.others(leader)[0].FollowerProgress(); p != nil {
			t.Errorf("a follower knows %v", p)
		}
	})
}
