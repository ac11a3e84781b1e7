package agent_test

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/agent/cluster/operator"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv"
)

// A leader that learns that its state differs from the other servers' transfers leadership and
// adopts their state, instead of imposing its own.
func TestLeaderThatDiffersTakesTheOthersState(t *testing.T) {
	agenttest.Virtual(t, testLeaderThatDiffersTakesTheOthersState)
}

func testLeaderThatDiffersTakesTheOthersState(t *testing.T) {
	c := agenttest.StartCluster(t, 3, 0)
	if err := integration.WriteKey(t, c.Leader(), "key", "1"); err != nil {
		t.Fatal(err)
	}
	integration.AwaitSameState(t, c)
	odd, right := c.Leader(), c.Followers()[0]
	if err := odd.Corrupt(); err != nil {
		t.Fatal(err)
	}
	// Write through the server whose state differs, and ignore the errors. A command that this
	// server skips must be reported as failed, so that no acknowledged write is lost.
	for i := range 3 {
		_ = integration.WriteKey(t, odd, fmt.Sprint("more", i), "2")
	}
	c.Eventually("another one leads, and it has the others' state", func() error {
		if odd.Leads() {
			return fmt.Errorf("it leads: %v", odd.ProposeCheckOf(t.Context(), right.Agent))
		}
		if odd.Differs() {
			return errors.New("it differs")
		}
		return nil
	})
	integration.AwaitSameState(t, c)
	for _, a := range c.Servers {
		if got, err := integration.ReadKey(t, a, "corrupt", "&stale"); err == nil && got != "" {
			t.Errorf("%s has %q", a.Name, got)
		}
	}
}

func TestServerThatDiffersTakesTheLeadersState(t *testing.T) {
	agenttest.Virtual(t, testServerThatDiffersTakesTheLeadersState)
}

func testServerThatDiffersTakesTheLeadersState(t *testing.T) {
	log := &agenttest.Buffer{}
	c := agenttest.StartCluster(t, 3, 0, agenttest.Log(log))
	if err := integration.WriteKey(t, c.Leader(), "key", "1"); err != nil {
		t.Fatal(err)
	}
	integration.AwaitSameState(t, c)
	odd := c.Followers()[0]
	if err := odd.Corrupt(); err != nil {
		t.Fatal(err)
	}
	for i := range 3 { // the server whose state differs skips one of these writes
		if err := integration.WriteKey(t, c.Leader(), fmt.Sprint("more", i), "2"); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := integration.ReadKey(t, odd, "corrupt", "&stale"); err != nil || got != "1" {
		t.Fatalf("it is not corrupt: %q %v", got, err)
	}
	if err := c.Leader().ProposeCheck(t.Context()); err != nil {
		t.Fatal(err)
	}
	c.Eventually("it has the leader's state", func() error {
		if !strings.Contains(log.String(), operator.PhraseDiffers) {
			return errors.New("nothing was said")
		}
		if odd.Differs() {
			return errors.New("it differs")
		}
		return nil
	})
	integration.AwaitSameState(t, c)
	if err := odd.Stop(); err != nil { // the repaired state must also be on disk
		t.Fatal(err)
	}
	odd.Rerun()
	c.Eventually("it answers", func() error {
		_, err := integration.ReadKey(t, odd, "more2", "")
		return err
	})
	integration.AwaitSameState(t, c)
}

func TestCorruptRowIsRepaired(t *testing.T) {
	for _, test := range []struct {
		name    string
		servers int
		// snapshots is the interval of Raft snapshots. If it is long, only the periodic check of
		// the state or a backup can find the corrupted row.
		snapshots string
		backup    bool
	}{{"periodic check", 1, "24h", false}, {"backup", 1, "24h", true}, {"snapshot", 3, "5s", false}} {
		t.Run(test.name, func(t *testing.T) {
			agenttest.Virtual(t, func(t *testing.T) {
				c := agenttest.StartCluster(t, test.servers, 0, agenttest.HCL(fmt.Sprintf(`raft_snapshot_threshold = 1 raft_snapshot_interval = %q`, test.snapshots)))
				s := c.Leader()
				s.Put(t, "/v1/kv/key", "right")
				time.Sleep(15 * time.Second) // so that only the second key is after a snapshot
				s.Put(t, "/v1/kv/later", "right")
				row, _, err := s.Store().Read(t.Context(), mvcc.ReadOptions{}, &kv.Get{Key: "key"})
				if err != nil {
					t.Fatal(err)
				}
				row.(*kv.Entry).Value = []byte("wrong")
				if got, err := s.ReadKey(t.Context(), "key", ""); got != "wrong" {
					t.Fatalf("the row was not corrupted: %q, %v", got, err)
				}
				if test.backup {
					if status, _, err := s.Do(t.Context(), http.MethodGet, "/v1/snapshot", nil); status == http.StatusOK && err == nil {
						t.Error("a backup of the corrupt state succeeded")
					}
				} else if test.snapshots == "24h" {
					time.Sleep(5 * time.Minute)
				}
				c.Eventually("the server has its data again", func() error {
					for _, key := range []string{"key", "later"} {
						if got, err := s.ReadKey(t.Context(), key, "&stale"); got != "right" {
							return fmt.Errorf("%s is %q, %v", key, got, err)
						}
					}
					return nil
				})
				_, backup, err := s.Do(t.Context(), http.MethodGet, "/v1/snapshot", nil)
				if err != nil {
					t.Fatal(err)
				}
				s.Put(t, "/v1/snapshot", backup)
			})
		})
	}
}

// A sole server whose state hash differs has no other server to fetch a state from. It logs the
// mismatch and keeps serving.
func TestLoneServerThatDiffersGoesOn(t *testing.T) {
	agenttest.Virtual(t, testLoneServerThatDiffersGoesOn)
}

func testLoneServerThatDiffersGoesOn(t *testing.T) {
	log := &agenttest.Buffer{}
	c := agenttest.StartCluster(t, 1, 0, agenttest.Log(log))
	only := c.Servers[0]
	for i := range 2 {
		if err := integration.WriteKey(t, only, "key", fmt.Sprint(i)); err != nil {
			t.Fatal(err)
		}
		if err := only.ProposeOther(t.Context()); err != nil {
			t.Fatal(err)
		}
		c.Eventually("it goes on, and says so", func() error {
			if only.Differs() || strings.Count(log.String(), operator.PhraseGoesOn) <= i {
				return errors.New("it does not")
			}
			return nil
		})
		if got, err := integration.ReadKey(t, only, "key", "&consistent"); err != nil || got != fmt.Sprint(i) {
			t.Errorf("it answers %q, %v", got, err)
		}
		if err := only.ProposeCheck(t.Context()); err != nil {
			t.Fatal(err)
		}
		if only.Differs() {
			t.Error("it differs from itself")
		}
	}
}
