package consensus

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// These tests pin undocumented behavior of hashicorp/raft. See DESIGN.md.

func TestForgetOnlyClearsLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log lines
		cfg := alone("", new(counter))
		cfg.Logger = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
		n := open(t, cfg)
		defer stop(t, n)
		bootstrap(t, n)
		apply(t, n, 3)
		before, warnings := n.Stats(), log.count("\n")
		n.transport.forgetLeader(before.Term)
		synctest.Wait()
		after := n.Stats()
		if _, known := n.Leader(); known || after.State != "Follower" ||
			after.Term != before.Term || after.LastLogIndex != before.LastLogIndex || after.CommitIndex != before.CommitIndex {
			t.Errorf("before: %+v\nafter: %+v", before, after)
		}
		if log.count("\n") != warnings {
			t.Errorf("unexpected warning: %s", &log.text)
		}
	})
}

func TestFailedHeartbeatIsDebug(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log lines
		cfg := alone("", new(counter))
		cfg.Logger = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelDebug}))
		n := open(t, cfg)
		bootstrap(t, n)
		if err := n.AddNonvoter(t.Context(), "absent"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Second)
		stop(t, n)
		time.Sleep(time.Minute) // pending dials time out
		if log.count(`level=DEBUG msg="failed to heartbeat`) == 0 {
			t.Errorf("log: %s", &log.text)
		}
	})
}

func TestBarrierFollowsSlowMembershipChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, leader := trio(t)
		defer m.stop()
		followers := m.others(leader)
		releaseFirst, releaseSecond := followers[0].disk.block(), followers[1].disk.block()
		change := begin(func() error { return leader.DemoteVoter(t.Context(), followers[0].cfg.ID) })
		time.Sleep(2 * changeBarrierInterval)
		var entry raft.Log
		if err := leader.stores.log.GetLog(leader.PeersIndex()+1, &entry); err != nil || entry.Type != raft.LogBarrier {
			t.Errorf("the pending configuration is followed by %v, %v", entry.Type, err)
		}
		releaseFirst()
		releaseSecond()
		if result := <-change; result.err != nil {
			t.Error(result.err)
		}
	})
}

func TestRestoredSnapshotCountsAsApplied(t *testing.T) {
	dir, _ := stored(t)
	machine := &counter{hold: make(chan struct{})}
	defer close(machine.hold)
	n := open(t, alone(dir, machine))
	if got, want := n.applied.index.Load(), n.Stats().LastSnapshotIndex; got != want || want == 0 {
		t.Errorf("applied index %d, snapshot index %d", got, want)
	}
}

func TestInspectReadsVote(t *testing.T) {
	dir, _ := stored(t)
	if in, err := Inspect(dir); err != nil || in.Term != 2 || in.VotedTerm != 2 || in.VotedFor != "a" {
		t.Errorf("%+v, %v", in, err)
	}
}

func TestBootstrapWriteOrder(t *testing.T) {
	cfg, store := alone("", nil).raftConfigForBench(), raft.NewInmemStore()
	_, transport := raft.NewInmemTransport("a")
	var termAtAppend uint64
	log := &faultyLog{store, func() (err error) { termAtAppend, err = store.GetUint64(keyCurrentTerm); return err }}
	err := raft.BootstrapCluster(cfg, log, store, raft.NewInmemSnapshotStore(), transport, configurationOf([]Peer{{ID: "a", Voter: true}}))
	if last, _ := store.LastIndex(); err != nil || termAtAppend != 1 || last != 1 {
		t.Errorf("entry %d was appended with stored term %d, %v", last, termAtAppend, err)
	}
}
