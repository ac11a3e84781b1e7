package agent_test

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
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

// advertise makes a server claim a protocol version, and waits until the others have noticed.
func advertise(t *testing.T, server *agenttest.Agent, version int) {
	t.Helper()
	if err := server.ReadsLog(version); err != nil {
		t.Fatal(err)
	}
	time.Sleep(10 * time.Second)
}

func save(t *testing.T, a *agenttest.Agent) string {
	t.Helper()
	return integration.AwaitResponse(t, a, "GET /v1/snapshot", http.StatusOK, "")
}

// A restore in a partly upgraded cluster gives long indexes (16 digits). A snapshot from such a
// cluster must therefore get long ones when it is restored into new servers, or their numbers could
// be lower.
func TestNumbersAfterARestore(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := agenttest.StartCluster(t, 3, 0)
		upgraded := save(t, c.Leader())
		advertise(t, c.Followers()[0], state.BaseVersion)
		mixed := save(t, c.Leader())
		c.Leader().Put(t, "/v1/snapshot", upgraded)
		expectDigits(t, c.Leader(), "beside a server that was rolled back", 16)
		advertise(t, c.Followers()[0], state.ProtocolVersion)
		c.Leader().Put(t, "/v1/snapshot", upgraded)
		expectDigits(t, c.Leader(), "in a cluster that has had long numbers", 16)
		advertise(t, c.Followers()[0], state.BaseVersion)
		var config struct{ Servers []struct{ Node string } }
		if err := c.Leader().GetJSON(t.Context(), "/v1/operator/raft/configuration", &config); len(config.Servers) != 3 {
			t.Errorf("no entry needed the new protocol, but after a rollback the servers are %v, %v", config.Servers, err)
		}

		for backup, digits := range map[string]int{upgraded: 13, mixed: 16} {
			restored := agenttest.Start(t, agenttest.Name(fmt.Sprint("restored-", digits)))
			restored.Put(t, "/v1/snapshot", backup)
			expectDigits(t, restored, "after a restore into a new server", digits)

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
		advertise(t, c.Followers()[0], state.BaseVersion)
		mixed := save(t, c.Leader())
		advertise(t, c.Followers()[0], state.ProtocolVersion)
		c.Leader().Put(t, "/v1/snapshot", mixed)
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
		version, digits int
		stops           bool // whether the other follower is down for a while at the end
	}{
		"all servers were upgraded":  {state.ProtocolVersion, 13, false},
		"an upgraded server is down": {state.ProtocolVersion, 13, true},
		"a server was rolled back":   {state.BaseVersion, 16, false},
		"an older server is down":    {state.BaseVersion, 16, true},
	} {
		t.Run(name, func(t *testing.T) {
			agenttest.Virtual(t, func(t *testing.T) {
				dirs := map[string]string{}
				cluster := agenttest.StartCluster(t, 3, 0, agenttest.Each(func(name string) []agenttest.Option {
					dirs[name] = t.TempDir()
					return []agenttest.Option{agenttest.OnDisk(dirs[name])}
				}))
				survivor, other := cluster.Followers()[0], cluster.Followers()[1]
				integration.AwaitResponse(t, cluster.Leader(), "POST /v1/operator/raft/transfer-leader?id="+survivor.NodeID(), http.StatusOK, "")
				time.Sleep(10 * time.Second)
				advertise(t, other, c.version) // in the same term
				if c.stops {
					if err := other.Stop(); err != nil {
						t.Fatal(err)
					}
					time.Sleep(time.Minute)
				}
				peers := fmt.Appendf(nil, `[{"id": %q}]`, survivor.NodeID())
				for _, s := range append(cluster.Followers(), survivor) {
					if err := s.Stop(); err != nil {
						t.Fatal(err)
					}
				}
				if err := os.WriteFile(filepath.Join(dirs[survivor.Name], "raft", consensus.PeersFile), peers, 0o600); err != nil {
					t.Fatal(err)
				}
				survivor.Rerun()
				expectDigits(t, survivor, "after the recovery", c.digits)
			})
		})
	}
}
