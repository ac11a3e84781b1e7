package witness

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/transport/method"
	"github.com/muster-sd/muster/internal/mvcc"
)

func (s *testServer) ask(t *testing.T, r Request) (out Statement, err error) {
	reply, err := s.call(t.Context(), method.Witness.Request(encode(r)))
	if err == nil {
		err = json.Unmarshal(reply, &out)
	}
	return out, err
}

func TestFollowerAsksItsLeaderOnlyIfNeeded(t *testing.T) {
	leader, follower := newServer(1, ownCluster, 1), newServer(2, ownCluster, 1)
	follower.leader.Store(leader)
	leader.write()
	for name, c := range map[string]struct {
		request        Request
		relayed, lacks bool
	}{
		"a new agent":           {Request{}, false, false},
		"an entry that it has":  {Request{Cluster: ownCluster, Position: leader.PositionAt(10)}, false, false},
		"an entry on its way":   {Request{Cluster: ownCluster, Position: leader.PositionAt(11)}, true, false},
		"an entry that is lost": {Request{Cluster: ownCluster, Position: leader.PositionAt(12)}, true, true},
		"another cluster":       {Request{Cluster: otherCluster, Position: leader.PositionAt(12)}, true, false},
	} {
		got, err := follower.ask(t, c.request)
		if relayed := leader.calls.Swap(0) > 0; err != nil || relayed != c.relayed || got.Lacks != c.lacks || got.Server.Gossip != host(2) || len(got.Voters) != 1 || len(got.Live) != 2 || got.Now.IsZero() {
			t.Errorf("for %s, the statement is %+v, relayed: %t, error: %v", name, got, relayed, err)
		}
	}

	ahead := Request{Cluster: ownCluster, Position: leader.PositionAt(11)}
	leader.leader.Store(follower) // each believes in the other
	if _, err := follower.ask(t, ahead); mvcc.CodeOf(err) != mvcc.NoLeader {
		t.Errorf("with a deposed leader, the error is %v", err)
	}
}

// A new leader has no cluster ID yet. Its statement would make an agent discard its memory.
func TestNoStatementWithoutAClusterID(t *testing.T) {
	if _, err := newServer(1, "", 1).ask(t, Request{Cluster: ownCluster}); mvcc.CodeOf(err) != mvcc.NoLeader {
		t.Errorf("the error is %v", err)
	}
}

func TestStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, closing, replies := newServer(1, ownCluster, 1), make(chan struct{}), make(chan Statement, 100)
		go func() {
			defer close(replies)
			_ = s.Stream(t.Context(), encode(Request{Cluster: ownCluster, Position: s.PositionAt(11)}), closing, func(reply []byte) error {
				var got Statement
				err := json.Unmarshal(reply, &got)
				replies <- got
				return err
			})
		}()
		expect := func(after time.Duration, want ...string) {
			t.Helper()
			time.Sleep(after)
			var got []string
			for synctest.Wait(); len(replies) > 0; {
				r := <-replies
				got = append(got, fmt.Sprint(r.Position.Index, " ", r.Lacks, " ", r.Elapsed))
			}
			if !slices.Equal(got, want) {
				t.Fatalf("the statements are %q, want %q", got, want)
			}
		}
		expect(0, "0 false 0s", "10 true 0s")
		expect(2*time.Second, "10 false 2s")
		s.write()
		s.write()
		expect(time.Second, "12 false 2.25s")
		s.write()
		expect(0, "13 false 3s")

		s.leader.Store(nil)
		expect(5 * time.Second)
		s.last.Store(12) // an outdated leader has truncated the log
		s.term.Add(1)
		s.leader.Store(s)
		expect(time.Second, "12 true 9s")

		s.write()
		close(closing)
		expect(0, "13 false 9s")
		if _, open := <-replies; open {
			t.Error("the stream outlasts the server")
		}
	})
}

func TestJoinIsRememberedAcrossARestart(t *testing.T) {
	path := filepath.Join(t.TempDir(), "joined.json")
	synctest.Test(t, func(t *testing.T) {
		start := func() *testServer {
			s := newServer(1, ownCluster, 1)
			s.Path = path
			s.Load()
			return s
		}
		s := start()
		if got, _ := s.ask(t, Request{}); got.Joined != 0 {
			t.Errorf("without a join, its age is %v", got.Joined)
		}
		if err := s.Responder.Join(func() error { return nil }); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		leader, follower := start(), newServer(2, ownCluster, 1)
		follower.leader.Store(leader)
		if got, _ := follower.ask(t, Request{Cluster: otherCluster}); got.Joined != time.Minute {
			t.Errorf("after a restart, the age of the join is %v", got.Joined)
		}
		_ = follower.Responder.Join(func() error { return nil })
		time.Sleep(time.Second)
		if got, _ := follower.ask(t, Request{Cluster: otherCluster}); got.Joined != time.Second {
			t.Errorf("after a later join at the follower, the age is %v", got.Joined)
		}
	})
}

func TestJoinSucceedsWithoutADisk(t *testing.T) {
	for _, hangs := range []bool{false, true} {
		var log strings.Builder
		s := newServer(1, ownCluster, 1)
		s.Path, s.Logger = filepath.Join(t.TempDir(), "unmounted", "serf", "joined.json"), slog.New(slog.NewTextHandler(&log, nil))
		if hangs {
			s.saving.Lock()
			defer s.saving.Unlock()
		}
		err := s.Responder.Join(func() error { return nil })
		if got, _ := s.ask(t, Request{}); err != nil || got.Joined == 0 || !strings.Contains(log.String(), "level=WARN") {
			t.Errorf("with a hung disk: %t, the join returns %v, has the age %v, and logs %q", hangs, err, got.Joined, &log)
		}
	}
}

func TestRefusers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newServer(1, ownCluster, 1)
		report := func(name string, reason Reason, remaining time.Duration) {
			_, _ = s.ask(t, Request{Agent: name, Refusal: ServerRefusal{Reason: reason, Remaining: remaining}, Repeat: time.Hour})
		}
		report("a", Rehearsal, time.Minute)
		report("b", "<script>", time.Hour)
		report(strings.Repeat("c", maxReportBytes), Rehearsal, time.Minute)
		if got := s.Warning(); !strings.HasPrefix(got, "2 client agents refuse this server for another 10m0s, because the server lacks the data") {
			t.Errorf("the warning is %q", got)
		}
		report("b", "", 0)
		if got := s.Refusers(); len(got) != 1 || got[0].Name != "a" {
			t.Errorf("after one agent has followed, the refusers are %v", got)
		}
		if time.Sleep(3*maxRepeat + 1); s.Warning() != "" {
			t.Error("the report of a silent agent does not expire")
		}
		for i := range 2 * maxRefusers {
			report(fmt.Sprint(i), Rehearsal, time.Minute)
		}
		if n := len(s.Refusers()); n > maxRefusers {
			t.Errorf("the server lists %d agents", n)
		}
	})
}
