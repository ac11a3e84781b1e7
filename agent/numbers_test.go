package agent_test

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/process/datadir"
	"github.com/muster-sd/muster/agent/state"
)

// expectDigits writes a key, and checks the length of its index.
func expectDigits(t *testing.T, a *agenttest.Agent, when string, want int) {
	t.Helper()
	integration.AwaitResponse(t, a, "PUT /v1/kv/probe", http.StatusOK, "true")
	var entries []struct{ ModifyIndex uint64 }
	if err := a.GetJSON(t.Context(), "/v1/kv/probe", &entries); err != nil {
		t.Fatal(err)
	}
	if index := entries[0].ModifyIndex; len(fmt.Sprint(index)) != want {
		t.Errorf("%s, the index is %d, want %d digits", when, index, want)
	}
}

func save(t *testing.T, a *agenttest.Agent) string {
	t.Helper()
	return integration.AwaitResponse(t, a, "GET /v1/snapshot", http.StatusOK, "")
}

// saveAsEarlierRelease returns a snapshot as a release without short indexes has saved it.
func saveAsEarlierRelease(t *testing.T, a *agenttest.Agent) string {
	t.Helper()
	meta, view, err := state.VerifySnapshotFile(strings.NewReader(save(t, a)), nil)
	if err != nil {
		t.Fatal(err)
	}
	var file strings.Builder
	meta.ShortNumbers = false
	if _, err := state.WriteSnapshotFile(&file, view, meta); err != nil {
		t.Fatal(err)
	}
	return file.String()
}

// An earlier release gave long indexes (16 digits) after a restore. Its snapshot must therefore get
// long ones when it is restored into new servers, or their numbers could be lower.
func TestNumbersAfterARestore(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		source := agenttest.Start(t)
		current, earlier := save(t, source), saveAsEarlierRelease(t, source)
		for backup, digits := range map[string]int{current: 13, earlier: 16} {
			restored := agenttest.Start(t, agenttest.Name(fmt.Sprint("restored-", digits)))
			restored.Put(t, "/v1/snapshot", backup)
			expectDigits(t, restored, "after a restore into a new server", digits)
			restored.Put(t, "/v1/snapshot", current)
			expectDigits(t, restored, "after a further restore", digits)

			dir := t.TempDir()
			if err := os.WriteFile(filepath.Join(dir, datadir.RecoveryFile), []byte(backup), 0o600); err != nil {
				t.Fatal(err)
			}
			recovered := agenttest.Start(t, agenttest.Name(fmt.Sprint("recovered-", digits)), agenttest.OnDisk(dir))
			expectDigits(t, recovered, "after a recovery from the snapshot", digits)
		}
	})
}

// A cluster that restores its own snapshot from before an upgrade has never given out long indexes.
func TestOwnSnapshotFromBeforeAnUpgradeHasShortNumbers(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := agenttest.StartCluster(t, 3, 0)
		c.Leader().Put(t, "/v1/snapshot", saveAsEarlierRelease(t, c.Leader()))
		expectDigits(t, c.Leader(), "after the restore", 13)
	})
}

// A restore must keep short indexes (13 digits) while one server has been down since the others
// started, because gossip does not know that server's release. Long numbers would not be safe,
// because the same snapshot gets short ones elsewhere.
func TestRestoreWithAnAbsentServerHasShortNumbers(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := agenttest.StartCluster(t, 3, 0)
		backup := save(t, c.Leader())
		for _, s := range c.Servers {
			if err := s.Stop(); err != nil {
				t.Fatal(err)
			}
		}
		c.Servers[0].Rerun()
		c.Servers[1].Rerun()
		c.Leader().Put(t, "/v1/snapshot", backup)
		expectDigits(t, c.Leader(), "after the restore", 13)
		c.Leader().Put(t, "/v1/snapshot", save(t, c.Leader()))
		expectDigits(t, c.Leader(), "after the restore of a snapshot that was saved meanwhile", 13)
	})
}

// The servers stop so soon after an election that they cannot have updated any file in its term.
func TestRecoveryJustAfterAnElectionHasShortNumbers(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		dirs := map[string]string{}
		c := agenttest.StartCluster(t, 3, 0, agenttest.Each(func(name string) []agenttest.Option {
			dirs[name] = t.TempDir()
			return []agenttest.Option{agenttest.OnDisk(dirs[name])}
		}))
		time.Sleep(10 * time.Second)
		survivor := c.Followers()[0]
		peers := fmt.Appendf(nil, `[{"id": %q}]`, survivor.NodeID())
		record := filepath.Join(dirs[survivor.Name], "raft", "upgraded.json")
		for _, s := range c.Servers {
			if err := s.Stop(); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := os.Stat(record); err != nil {
			t.Fatal(err)
		}
		// This is the record that release 0.15 leaves if it has missed all terms after the first.
		err := errors.Join(os.WriteFile(record, []byte(`{"Term":1}`), 0o600),
			os.WriteFile(filepath.Join(dirs[survivor.Name], "raft", consensus.PeersFile), peers, 0o600))
		if err != nil {
			t.Fatal(err)
		}
		survivor.Rerun()
		expectDigits(t, survivor, "after the recovery", 13)
	})
}

func TestNumbersAfterARecoveryFromAServer(t *testing.T) {
	for name, c := range map[string]struct {
		digits   int
		upgraded bool
	}{
		"the data of this release":       {13, true},
		"the data of an earlier release": {16, false},
	} {
		t.Run(name, func(t *testing.T) {
			agenttest.Virtual(t, func(t *testing.T) {
				dirs := map[string]string{}
				cluster := agenttest.StartCluster(t, 3, 0, agenttest.Each(func(name string) []agenttest.Option {
					dirs[name] = t.TempDir()
					return []agenttest.Option{agenttest.OnDisk(dirs[name])}
				}))
				survivor := cluster.Leader()
				time.Sleep(10 * time.Second)
				peers := fmt.Appendf(nil, `[{"id": %q}]`, survivor.NodeID())
				for _, s := range append(cluster.Followers(), survivor) {
					if err := s.Stop(); err != nil {
						t.Fatal(err)
					}
				}
				raft := filepath.Join(dirs[survivor.Name], "raft")
				if !c.upgraded {
					if err := os.Remove(filepath.Join(raft, "upgraded.json")); err != nil {
						t.Fatal(err)
					}
				}
				if err := os.WriteFile(filepath.Join(raft, consensus.PeersFile), peers, 0o600); err != nil {
					t.Fatal(err)
				}
				survivor.Rerun()
				expectDigits(t, survivor, "after the recovery", c.digits)
			})
		})
	}
}
