package consensus

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/muster-sd/muster/agent/agenttest/memnet"
	"github.com/muster-sd/muster/agent/consensus/internal/storage"
	"github.com/muster-sd/muster/internal/wallclock/clocktest"
)

// script plays the other servers of a cluster for one real follower, "a".
type script struct {
	*members
	*member
	t      *testing.T
	sender *raft.NetworkTransport
}

var firstPeers = []Peer{{ID: "a", Voter: true}, {ID: "x", Voter: true}, {ID: "y", Voter: true}}

// scripted runs a test against a follower that has the bootstrap entry of three servers.
func scripted(t *testing.T, test func(s *script)) {
	t.Parallel()
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		m := &members{t: t, net: memnet.New(1, 0)}
		s := &script{members: m, member: m.open(dir, "a"), t: t}
		m.bootstrap([]string{"a", "x", "y"})
		s.sender = raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
			Stream: newStreamLayer(m.net.Peer("x"), "x"), Logger: newLogger(s.Node.cfg.Logger), MsgpackUseNewTimeFormat: true,
		})
		defer m.stop()
		defer s.sender.Close()
		test(s)
	})
}

func from(id string) raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(id), Addr: []byte(id)}
}

// send acts as the leader of term, and sends the follower count entries that follow the position
// after.
func (s *script) send(term uint64, after storage.Position, count, commit uint64) error {
	request := &raft.AppendEntriesRequest{RPCHeader: from("x"), Term: term, PrevLogEntry: after.Index, PrevLogTerm: after.Term, LeaderCommitIndex: commit}
	for i := range count {
		request.Entries = append(request.Entries, &raft.Log{Index: after.Index + 1 + i, Term: term, Data: number(term)})
	}
	var response raft.AppendEntriesResponse
	err := s.sender.AppendEntries("a", "a", request, &response)
	if synctest.Wait(); err == nil && !response.Success {
		return errRefused
	}
	return err
}

// install sends a snapshot in which the state machine has counted count numbers.
func (s *script) install(term uint64, last storage.Position, count uint64) error {
	return s.installAfter(bytes.NewReader(nil), term, last, count)
}

// installAfter is like install, but sends the snapshot's data only after gate, a reader without
// data, has ended.
func (s *script) installAfter(gate io.Reader, term uint64, last storage.Position, count uint64) error {
	data := append(number(0), number(count)...)
	var response raft.InstallSnapshotResponse
	err := s.sender.InstallSnapshot("a", "a", &raft.InstallSnapshotRequest{
		RPCHeader: from("x"), SnapshotVersion: 1, Term: term, LastLogIndex: last.Index, LastLogTerm: last.Term, Size: int64(len(data)),
		Configuration: raft.EncodeConfiguration(configurationOf(firstPeers)), ConfigurationIndex: 1,
	}, &response, io.MultiReader(gate, bytes.NewReader(data)))
	if err == nil && !response.Success {
		return errRefused
	}
	return err
}

func (s *script) vote(candidate string, term uint64, last storage.Position) (bool, error) {
	var response raft.RequestVoteResponse
	err := s.sender.RequestVote("a", "a", &raft.RequestVoteRequest{
		RPCHeader: from(candidate), Term: term, LastLogIndex: last.Index, LastLogTerm: last.Term,
	}, &response)
	return response.Granted, err
}

func (s *script) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *script) wantCount(want uint64) {
	s.t.Helper()
	if _, count := s.machine.state(); count != want {
		s.t.Errorf("the state machine has %d numbers, want %d", count, want)
	}
}

func (s *script) restart() {
	stop(s.t, s.Node)
	s.sender.CloseStreams()
	s.start(s.member)
}

func at(index, term uint64) storage.Position { return storage.Position{Index: index, Term: term} }

func TestFollowerCommitsOnlyVerifiedEntries(t *testing.T) {
	scripted(t, func(s *script) {
		s.must(s.send(2, at(1, 1), 5, 0))
		s.must(s.send(3, at(3, 2), 0, 6)) // entries 4 to 6 are different on this leader
		s.wantCount(2)
	})
}

// Entries that arrive while a snapshot is being installed must not be appended. They follow the
// follower's old snapshot, but would leave a gap in the log before the new one.
func TestLateAppendDuringInstall(t *testing.T) {
	scripted(t, func(s *script) {
		s.must(s.install(2, at(10, 2), 100))
		gate, open := io.Pipe()
		install := begin(func() error { return s.installAfter(gate, 2, at(1000, 2), 200) })
		synctest.Wait()
		late := begin(func() error {
			return s.sender.AppendEntries("a", "a", &raft.AppendEntriesRequest{
				RPCHeader: from("x"), Term: 2, PrevLogEntry: 10, PrevLogTerm: 2, Entries: []*raft.Log{{Index: 11, Term: 2, Data: number(1)}},
			}, new(raft.AppendEntriesResponse))
		})
		synctest.Wait()
		_ = open.Close()
		s.must(errors.Join((<-install).err, (<-late).err))
		s.must(s.send(2, at(1000, 2), 1, 1001))
		s.wantCount(201)
	})
}

func TestLateSnapshotKeepsALaterConfiguration(t *testing.T) {
	scripted(t, func(s *script) {
		s.must(s.send(2, at(1, 1), 20, 0))
		four := raft.EncodeConfiguration(configurationOf(append(slices.Clone(firstPeers), Peer{ID: "z", Voter: true})))
		s.must(s.sender.AppendEntries("a", "a", &raft.AppendEntriesRequest{
			RPCHeader: from("x"), Term: 2, PrevLogEntry: 21, PrevLogTerm: 2, Entries: []*raft.Log{{Index: 22, Term: 2, Type: raft.LogConfiguration, Data: four}},
		}, new(raft.AppendEntriesResponse)))
		s.must(s.install(2, at(21, 2), 20))
		s.must(s.send(2, at(22, 2), 0, 22))
		s.wantCount(20)
		if servers := s.raft.GetConfiguration().Configuration().Servers; len(servers) != 4 {
			s.t.Errorf("entry 22 adds a fourth server, but Raft uses %v", servers)
		}
	})
}

func TestSnapshotReplacesConflictingLog(t *testing.T) {
	for name, restart := range map[string]bool{"running": false, "restarted": true} {
		t.Run(name, func(t *testing.T) {
			scripted(t, func(s *script) {
				s.must(s.send(2, at(1, 1), 50, 0))
				s.must(s.install(3, at(20, 3), 100))
				if restart {
					s.restart()
				}
				if err := s.stores.log.GetLog(10, new(raft.Log)); !errors.Is(err, raft.ErrLogNotFound) {
					s.t.Errorf("an entry of the deposed leader can still be read: %v", err)
				}
				s.must(s.send(3, at(20, 3), 2, 22))
				s.wantCount(102)
				s.restart()
				s.must(s.send(3, at(22, 3), 1, 23))
				s.wantCount(103)
			})
		})
	}
}

func TestRequestsThatOverlapTheSnapshot(t *testing.T) {
	scripted(t, func(s *script) {
		s.must(s.install(2, at(20, 2), 100))
		s.must(s.send(2, at(20, 2), 5, 25))
		s.must(s.send(2, at(20, 2), 6, 26)) // the first response was lost
		s.must(s.send(2, at(10, 2), 17, 27))
		s.wantCount(107)
		s.must(s.install(2, at(15, 2), 95)) // an older snapshot that was delayed in the network
		s.wantCount(107)
	})
}

func TestUncommittedSnapshotServesNoRead(t *testing.T) {
	scripted(t, func(s *script) {
		s.must(s.install(2, at(1000, 2), 100))
		ctx, cancel := context.WithTimeout(s.t.Context(), time.Second)
		defer cancel()
		if s.WaitApplied(ctx, 5) == nil {
			s.t.Error("a read was served from a snapshot that no leader has confirmed")
		}
		if err := s.send(3, at(4, 2), 1, 5); err == nil || s.Forked() == nil {
			s.t.Errorf("an entry that contradicts the snapshot: %v; Forked: %v", err, s.Forked())
		}
		s.must(s.install(3, at(2000, 3), 7))
		s.must(s.send(3, at(2000, 3), 1, 2001))
		s.must(s.Forked())
		s.wantCount(8)
	})
}

// A heartbeat with a new term must wait for Raft's main loop. That loop may be about to append an
// entry as the leader, and must not do so in the new term.
func TestOnlyTheMainLoopChangesTheTerm(t *testing.T) {
	scripted(t, func(s *script) {
		s.must(s.send(2, at(1, 1), 1, 0))
		var held atomic.Bool
		release := make(chan struct{})
		stop(s.t, s.Node)
		s.member.cfg.Faults.Log = func() error {
			held.Store(true)
			<-release
			return nil
		}
		s.restart()
		heartbeat := func(term uint64) error {
			return s.sender.AppendEntries("a", "a", &raft.AppendEntriesRequest{RPCHeader: from("x"), Term: term}, new(raft.AppendEntriesResponse))
		}
		appended := begin(func() error {
			return s.sender.AppendEntries("a", "a", &raft.AppendEntriesRequest{
				RPCHeader: from("x"), Term: 2, PrevLogEntry: 2, PrevLogTerm: 2, Entries: []*raft.Log{{Index: 3, Term: 2, Data: number(1)}},
			}, new(raft.AppendEntriesResponse))
		})
		s.until("the main loop is busy", time.Second, held.Load)
		s.must(heartbeat(2))
		later := begin(func() error { return heartbeat(3) })
		s.holds("the term stays", time.Second, func() bool { return s.Term() == 2 })
		close(release)
		s.must(errors.Join((<-appended).err, (<-later).err))
		if s.Term() != 3 {
			s.t.Errorf("the term is %d", s.Term())
		}
	})
}

func TestCrashWhileStoringAVote(t *testing.T) {
	for writes := range int64(4) {
		t.Run("", func(t *testing.T) {
			scripted(t, func(s *script) {
				time.Sleep(BaseTimeout)
				if granted, err := s.vote("x", 2, at(1, 1)); !granted {
					s.t.Fatal("no first vote: ", err)
				}
				s.must(s.send(3, at(1, 1), 5, 0))
				var left atomic.Int64
				left.Store(writes)
				s.member.cfg.Faults.Stable = func() error {
					if left.Add(-1) < 0 {
						return errDisk
					}
					return nil
				}
				s.restart()
				time.Sleep(BaseTimeout)
				voted := begin(func() error { _, err := s.vote("y", 4, at(6, 3)); return err })
				time.Sleep(BaseTimeout)
				s.member.cfg.Faults.Stable = nil
				_ = s.Stop() // Stop may return an error for the write that it abandons
				<-voted
				s.sender.CloseStreams()
				s.start(s.member)
				time.Sleep(BaseTimeout)
				if granted, err := s.vote("x", 4, at(1, 1)); granted || err != nil {
					s.t.Errorf("after %d writes, a candidate without entries 2 to 6 got the vote: %v", writes, err)
				}
			})
		})
	}
}

func TestVoteSurvivesARestart(t *testing.T) {
	scripted(t, func(s *script) {
		for _, candidate := range []string{"x", "y"} {
			time.Sleep(BaseTimeout)
			if granted, err := s.vote(candidate, 2, at(1, 1)); granted != (candidate == "x") || err != nil {
				s.t.Errorf("the vote for %s: %t, %v", candidate, granted, err)
			}
			s.restart()
		}
	})
}

func TestShorterTimeoutKeepsTheEarlierPromise(t *testing.T) {
	scripted(t, func(s *script) {
		for term, c := range []struct {
			multiplier int
			wait       time.Duration
		}{{10, 10 * BaseTimeout}, {1, 10 * BaseTimeout}, {1, BaseTimeout}} {
			s.member.cfg.Multiplier = c.multiplier
			s.restart()
			time.Sleep(c.wait - time.Millisecond)
			early, _ := s.vote("x", uint64(term+2), at(1, 1))
			time.Sleep(2 * time.Millisecond)
			if late, err := s.vote("x", uint64(term+2), at(1, 1)); early || !late {
				s.t.Errorf("%+v: voted before the wait: %t; after it: %t, %v", c, early, late, err)
			}
		}
	})
}

// The lease follows the followers' election timeouts if those are shorter than the leader's. The
// test checks at every millisecond that at most one server holds the lease.
func TestLeaseUsesTheFollowersTimeouts(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		m := &members{t: t, net: memnet.New(1, 0), multiplier: MaxMultiplier}
		for _, id := range three {
			m.open(dir, id)
		}
		m.bootstrap(three)
		defer m.stop()
		leader := m.leader()
		apply(t, leader.Node, 1)
		for _, one := range m.others(leader) {
			stop(t, one.Node)
			one.cfg.Multiplier = 1
			m.start(one)
		}
		time.Sleep(MaxMultiplier * BaseTimeout)
		m.holds("the lease never lapses", 3*time.Second, leader.Leading)
		m.net.Isolate(leader.cfg.ID)
		m.leader(m.others(leader)...)
	})
}

func TestSuspensionEndsTheLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var suspended atomic.Int64
		m := &members{t: t, net: memnet.New(1, 0)}
		for _, id := range three {
			one := m.open("", id)
			stop(t, one.Node)
			one.cfg.Clock = clocktest.Of(func() time.Time { return time.Now().Add(time.Duration(suspended.Load())) })
			m.start(one)
		}
		m.bootstrap(three)
		defer m.stop()
		leader := m.leader()
		m.delay(50 * time.Millisecond)
		time.Sleep(time.Second)
		suspended.Add(int64(time.Minute))
		m.holds("responses to earlier requests do not count", 99*time.Millisecond, func() bool { return !leader.Leading() })
		m.until("a new round trip restores the lease", BaseTimeout/2, leader.Leading)
	})
}

func TestLeaderBacksOffFromAFailingFollower(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, leader := trio(t)
		defer m.stop()
		follower := m.others(leader)[0]
		follower.disk.fail(errDisk, nil)
		apply(t, leader.Node, 1)
		before := m.net.Received(follower.cfg.ID)
		time.Sleep(time.Minute)
		if sent := m.net.Received(follower.cfg.ID) - before; sent > 200<<10 {
			t.Errorf("%d bytes were sent in a minute", sent)
		}
		follower.disk.fail(nil, nil)
		m.until("it catches up", 2*maxStoreBackoff, func() bool { _, count := follower.machine.state(); return count == 2 })
	})
}

// The heartbeats of a server without earlier Raft state must not reset its acknowledged index.
// Autopilot treats a server as stuck if that index does not rise.
func TestFreshServerKeepsItsProgress(t *testing.T) {
	l := &lease{clock: func() time.Duration { return 0 }, wall: time.Now, self: "a", members: func() []Peer { return firstPeers }}
	l.recordMatch(1, "x", 0, 50, false)
	l.recordFresh(1, "x", 0)
	if got := l.progress(1)["x"].Match; got != 0 {
		t.Errorf("a wiped server has entry %d", got)
	}
	l.recordMatch(1, "x", 0, 20, false)
	l.recordFresh(1, "x", 0) // the server's response to the next heartbeat
	if got := l.progress(1)["x"].Match; got != 20 {
		t.Errorf("it has acknowledged entry 20, but is at %d", got)
	}
}

// A response that a server sent while it was still without Raft state can arrive after the server's
// promotion to voter. The leader must ignore it.
func TestLateResponseDoesNotMakeANewVoterFresh(t *testing.T) {
	l := &lease{clock: func() time.Duration { return time.Second }, wall: time.Now, self: "a", members: func() []Peer { return firstPeers }}
	l.recordFresh(1, "x", 0)
	l.recordPromotion(1, "x")
	l.recordFresh(1, "x", time.Second)
	if l.progress(1)["x"].Uninitialized {
		t.Error("a response from before the promotion marks the voter as fresh")
	}
	l.recordFresh(1, "x", 2*time.Second)
	if !l.progress(1)["x"].Uninitialized {
		t.Error("a response from after the promotion does not mark the voter as fresh")
	}
}

// A server whose data was wiped refuses a vote, because it may have voted before the wipe. Refusing
// pre-votes is not enough, because a candidate can skip the pre-vote.
func TestWipedServerGrantsNoVote(t *testing.T) {
	scripted(t, func(s *script) {
		s.member.cfg.Dir = s.t.TempDir()
		s.restart()
		time.Sleep(time.Minute) // in virtual time
		if granted, err := s.vote("x", 2, at(5, 1)); granted || err != nil {
			s.t.Errorf("the vote was granted: %v, %v", granted, err)
		}
	})
}

// A follower refuses a snapshot whose term is later than the request's. With such a snapshot, its
// stored term would look outdated, and it would refuse to start.
func TestSnapshotOfALaterTermIsRefused(t *testing.T) {
	scripted(t, func(s *script) {
		if err := s.install(2, storage.Position{Index: 10, Term: 3}, 9); err == nil {
			t.Error("the snapshot was installed")
		}
		s.must(s.install(3, storage.Position{Index: 10, Term: 3}, 9))
	})
}
