package simulator

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/muster-sd/muster/agent/cluster/leader"
)

// scenario runs a fixed story on three servers. It is for faults after which the servers are
// allowed to differ from the committed log, so they are not compared with it.
func scenario(t *testing.T, story func(h *history, leader *server, followers []*server)) {
	t.Parallel()
	runHistory(t, 0, func(h *history) {
		h.reference.fail = func(string, ...any) {}
		h.addServers(1, 1, 1)
		h.form()
		if first := h.leader(); first != nil {
			story(h, first, slices.DeleteFunc(slices.Clone(h.servers), func(s *server) bool { return s == first }))
		}
	})
}

func (h *history) awaitRequest(s *server, line, body string) (r response) {
	h.await(line+" succeeds", convergeTime, func() (err error) {
		r, err = h.request(h.ctx, s, line, body, nil)
		return err
	})
	return r
}

func (h *history) awaitUnhealthy(s *server) {
	h.await(s.name+" is reported as unhealthy", 3*leader.StatsInterval, func() error {
		if err := h.healthy(); err == nil || !strings.Contains(err.Error(), "status 429") {
			return errors.Join(errors.New("the health report has no error status"), err)
		}
		return nil
	})
}

// corrupt makes a server apply a write with another value.
func (h *history) corrupt(s *server) {
	tamper := func(entries []*raft.Log) {
		for i, e := range entries {
			changed := *e
			changed.Data = bytes.ReplaceAll(e.Data, []byte("right"), []byte("wrong"))
			entries[i] = &changed
		}
	}
	s.tamper.Store(&tamper)
	h.awaitRequest(s, "PUT /v1/kv/key", "right")
	if got := h.awaitRequest(s, "GET /v1/kv/key?raw", "").body; got != "wrong" {
		h.fail("%s was not corrupted: it has %q", s.name, got)
	}
	s.tamper.Store(nil)
}

func (h *history) awaitRepair() {
	for _, s := range h.servers {
		h.await(s.name+" has the quorum's value", 2*leader.HashInterval, func() error {
			r, err := h.request(h.ctx, s, "GET /v1/kv/key?raw", "", nil)
			if err == nil && r.body != "right" {
				return fmt.Errorf("it has %q", r.body)
			}
			return err
		})
	}
	h.await("all servers are healthy", convergeTime, h.healthy)
}

func TestDivergedLeaderIsOutvoted(t *testing.T) {
	scenario(t, func(h *history, leader *server, _ []*server) {
		h.corrupt(leader)
		h.awaitRepair()
	})
}

func TestDisputeWaitsForTheAbsentVoter(t *testing.T) {
	scenario(t, func(h *history, first *server, followers []*server) {
		absent := followers[1].running()
		absent.crash()
		<-absent.ended
		h.corrupt(first)
		sleep(h.ctx, 2*leader.HashInterval)
		if got := h.awaitRequest(followers[0], "GET /v1/kv/key?raw", "").body; got != "right" {
			h.fail("the correct follower has adopted %q", got)
		}
		if err := h.healthy(); err == nil || strings.Contains(err.Error(), `"Healthy":true`) {
			h.fail("a server is reported as healthy: %v", err)
		}
		followers[1].start()
		h.awaitRepair()
	})
}

// A server must find and repair a row that is corrupt in memory even if it is idle. Without writes
// or backups, it takes no snapshot that would reveal the corruption.
func TestIdleServerRepairsCorruptRow(t *testing.T) {
	if testing.Short() {
		t.Skip("the race detector would report the corruption")
	}
	scenario(t, func(h *history, _ *server, followers []*server) {
		h.awaitRequest(followers[0], "PUT /v1/kv/key", "right")
		if sleep(h.ctx, time.Minute) { // pending snapshots are written
			copy(entry(followers[0].running().machine.View(), "key").Value, "wrong")
		}
		sleep(h.ctx, 5*time.Minute)
		h.awaitRepair()
	})
}

// A server that is stuck must be reported as unhealthy. It falls behind by only one write, far less
// than max_trailing_logs, so only its lack of progress reveals the fault.
func TestStuckServerIsUnhealthy(t *testing.T) {
	for name, fault := range map[string]func(*server) *period{
		"writes fail":         func(s *server) *period { return &s.diskFails },
		"disk hangs":          func(s *server) *period { return &s.diskHangs },
		"state machine hangs": func(s *server) *period { return &s.applyHangs },
	} {
		t.Run(name, func(t *testing.T) {
			scenario(t, func(h *history, leader *server, followers []*server) {
				fault(followers[0]).start(15 * time.Second)
				h.awaitRequest(leader, "PUT /v1/kv/key", "")
				h.awaitUnhealthy(followers[0])
				if report := h.awaitRequest(leader, "GET /v1/operator/autopilot/state", "").body; strings.Count(report, `"Reason"`) != 1 {
					h.fail("the report does not give one reason: %s", report)
				}
				h.await("the metrics show a disk fault", 6*time.Second, func() error {
					metrics := h.awaitRequest(followers[0], "GET /v1/agent/metrics?format=prometheus", "").body
					if name != "state machine hangs" && !strings.Contains(metrics, "\nmuster_raft_impaired 1\n") {
						return errNotFound
					}
					return nil
				})
				h.await("it has recovered", convergeTime, h.healthy)
			})
		})
	}
}

// numbers makes writes in all three protocols, and returns the resulting fencing token, etcd
// revision and zxid.
func (h *history) numbers(s *server) (n [3]int64) {
	etcd, zk := h.dialEtcd()[slices.Index(h.servers, s)], h.dialZooKeeper(h.client)
	h.await("all protocols accept writes", convergeTime, func() error {
		var created struct{ ID string }
		_, err := h.request(h.ctx, s, "PUT /v1/session/create", `{"NodeChecks": []}`, &created)
		if err = errors.Join(err, etcd.put(h.ctx, "key", ""), zk.put(h.ctx, "/key", "")); err != nil {
			return err
		}
		r, err := h.request(h.ctx, s, "PUT /v1/kv/"+unique()+"?acquire="+created.ID, "", nil)
		_, revision, listErr := etcd.list(h.ctx, "key")
		_, stat, getErr := zk.conn.Get("/key")
		if err = errors.Join(err, listErr, getErr); err == nil {
			n = [3]int64{int64(r.number("X-Muster-Fence")), revision, stat.Mzxid}
		}
		return err
	})
	return n
}

// Fencing tokens, revisions and zxids must increase across a recovery. The test recovers twice from
// the same copy of a server that has missed all writes.
func TestRecoveryAdvancesNumbers(t *testing.T) {
	scenario(t, func(h *history, leader *server, followers []*server) {
		survivor := followers[0]
		crashAll(survivor)
		backup := survivor.dir
		seen := h.numbers(leader)
		for i := range 2 {
			crashAll(h.servers...)
			survivor.dir = fmt.Sprint(backup, "-copy", i)
			if err := errors.Join(os.CopyFS(survivor.dir, os.DirFS(backup)), os.WriteFile(filepath.Join(survivor.dir, "raft", "peers.json"),
				fmt.Appendf(nil, `[{"id": %q, "address": %q}]`, survivor.id, survivor.address(serverPort)), 0o600)); err != nil {
				h.t.Fatal(err)
			}
			survivor.start()
			next := h.numbers(survivor)
			if next[0] <= seen[0] || next[1] <= seen[1] || next[2] <= seen[2] {
				h.fail("after recovery %d, the fencing token, revision and zxid %v follow %v", i+1, next, seen)
			}
			seen = next
		}
	})
}

func TestRenewalsDoNotWaitForTheStateMachine(t *testing.T) {
	scenario(t, func(h *history, leader *server, _ []*server) {
		c := &clients{history: h, load: h.ctx}
		session, err := c.createSession(h.ctx, h.random())
		lease, grantErr := grantEtcdLease(h.ctx, h.dialEtcd(), h.random())
		if err = errors.Join(err, grantErr); err != nil {
			h.fail("%v", err)
			return
		}
		leader.applyHangs.start(3 * ttl)
		h.tasks.Go(func() { h.write(h.ctx, consulStore{h, leader}, "backlog", unique()) })
		for range 3 * ttl / renewInterval {
			sleep(h.ctx, renewInterval)
			began, at := time.Now(), slices.Index(h.servers, leader)
			if err := lease.renew(h.ctx, at); err != nil || time.Since(began) > renewInterval {
				h.fail("the renewal of a lease took %v: %v", time.Since(began), err)
			}
			h.tasks.Go(func() { _ = session.renew(h.ctx, at) })
		}
		if sleep(h.ctx, time.Second); !session.exists(h.reference.current()) || !lease.exists(h.reference.current()) {
			h.fail("a renewed session or lease has ended")
		}
	})
}

func TestOnlyAQuorumOfClocksResetsTheTime(t *testing.T) {
	for name, skew := range map[string]time.Duration{"slow leader": -time.Hour, "fast leader": time.Hour} {
		t.Run(name, func(t *testing.T) {
			scenario(t, func(h *history, leader *server, _ []*server) {
				h.awaitRequest(leader, "PUT /v1/kv/key", "")
				leader.skew.Store(int64(skew))
				h.awaitRequest(leader, "PUT /v1/kv/key", "skewed")
				sleep(h.ctx, 5*time.Second)
				check := func() {
					if at := time.UnixMilli(h.reference.current().At); time.Since(at).Abs() > time.Minute {
						h.fail("the state's time is %v at %v", at.UTC(), time.Now())
					}
				}
				if skew < 0 {
					check()
				}
				leader.skew.Store(0)
				sleep(h.ctx, 5*time.Second)
				check()
			})
		})
	}
}

func TestServerThatWasRolledBackIsRemoved(t *testing.T) {
	scenario(t, func(h *history, leader *server, followers []*server) {
		old := followers[0]
		expectListed := func(want bool) {
			h.await(fmt.Sprint("the server is in the Raft configuration: ", want), convergeTime, func() error {
				if peers := h.awaitRequest(leader, "GET /v1/operator/raft/configuration", "").body; strings.Contains(peers, old.id) != want {
					return errors.New(peers)
				}
				return nil
			})
		}
		for _, old.old = range []bool{true, false} {
			crashAll(old)
			old.start()
			expectListed(!old.old)
			sleep(h.ctx, 20*time.Second)
			expectListed(!old.old)
		}
		h.await("all servers are healthy voters", convergeTime, h.healthy)
	})
}
