package gossip

import (
	"fmt"
	"maps"
	"net/netip"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"
)

// terminated adds n failed client agents at silent addresses to the table of each host.
func (v virtualPool) terminated(n int, hosts ...*host) {
	at := netip.MustParseAddr("10.9.0.1")
	silent := v.Host("terminated", at)
	v.Isolate("terminated")
	for i := range n {
		port := uint16(1 + i)
		silent.Claim(netip.AddrPortFrom(at, port))
		m := meta{incarnation: 1, tags: maps.Clone(hosts[0].Self().Tags)}
		m.tags["id"], m.tags["role"] = nodeID(1000+i), RoleClient
		raw, err := m.encode()
		if err != nil {
			v.t.Fatal(err)
		}
		for _, h := range hosts {
			h.table.mu.Lock()
			h.table.addAbsent(&sharedMember{name: fmt.Sprint("old-", i), addr: at, port: port, meta: raw, status: Failed}, m, time.Now())
			h.table.mu.Unlock()
		}
	}
}

// keptIn gives each member a snapshot in dir.
func keptIn(dir string) func(*Config) {
	return func(cfg *Config) { cfg.SnapshotPath = filepath.Join(dir, cfg.Self.Name) }
}

// reopen restarts the member with the number i, at the address that belongs to the member number
// at.
func (v virtualPool) reopen(h *host, i, at int, change ...func(*Config)) *host {
	_ = h.Close()
	return v.open(at, append([]func(*Config){func(cfg *Config) {
		cfg.Self.Name, cfg.Self.ID, cfg.Self.Tags["role"] = h.self.name, nodeID(i), h.Self().Tags["role"]
	}}, change...)...)
}

func wantReunion(t *testing.T, hosts ...*host) {
	t.Helper()
	took := untilLive(t, len(hosts), hosts...)
	if t.Logf("the members found each other after %s", took); took > 30*time.Second {
		t.Fail()
	}
}

func TestPartitionHealsBesideTerminatedHosts(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		servers, restart bool
		reapAfter        time.Duration
	}{
		"client agent":         {},
		"servers":              {servers: true},
		"reaped client agent":  {reapAfter: time.Minute},
		"reaped servers":       {servers: true, reapAfter: time.Minute},
		"reaped and restarted": {restart: true, reapAfter: time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			settings := func(cfg *Config) {
				if cfg.ReconnectTimeout = c.reapAfter; c.servers {
					server(cfg)
				}
				if c.restart {
					keptIn(dir)(cfg)
				}
			}
			synctest.Test(t, func(t *testing.T) {
				v, hosts := newVirtualPool(t, 2, settings)
				v.Isolate("node-1")
				time.Sleep(3 * time.Minute)
				if c.restart {
					hosts[1] = v.reopen(hosts[1], 1, 1, settings)
					time.Sleep(time.Minute)
				}
				if reaped := hosts[1].Size() == 1; reaped != (c.reapAfter > 0) || !hosts[1].MissesDatacenter() {
					t.Fatalf("the members are %v", hosts[1].Members())
				}
				v.terminated(10_000, hosts...)
				v.Reconnect("node-1")
				wantReunion(t, hosts...)
			})
		})
	}
}

func TestMovedServerFindsItsClients(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		terminated  int
		failedFirst bool // the client agent failed before the terminated hosts
	}{{10_000, false}, {1500, true}} {
		saved := keptIn(t.TempDir())
		synctest.Test(t, func(t *testing.T) {
			v, hosts := newVirtualPool(t, 2, saved)
			if v.Isolate("node-0"); c.failedFirst {
				time.Sleep(3 * time.Minute)
			}
			v.terminated(c.terminated, hosts[0])
			_ = hosts[0].Close()
			time.Sleep(3 * time.Minute)
			wantReunion(t, v.reopen(hosts[0], 0, 7, saved), hosts[1])
		})
	}
}

// An agent must rejoin after isolation even if it has not marked any server as failed. In a large
// pool, that would take many minutes, and periodic state exchanges are just as rare.
func TestAgentThatMissedNoServerReturns(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		v, hosts := newVirtualPool(t, 1)
		unaware := v.open(1, func(cfg *Config) { cfg.Timing.SuspicionMult, cfg.Timing.PushPullInterval = 1000, 100*time.Hour })
		if _, err := unaware.Join(t.Context(), []string{hosts[0].Addr().String()}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		v.Isolate("node-1")
		time.Sleep(3 * time.Minute)
		v.terminated(2000, hosts[0])
		v.Reconnect("node-1")
		wantReunion(t, hosts[0], unaware)
	})
}

// An isolated server must keep its members across a restart, because a leader deletes the nodes of
// agents that are not members.
func TestIsolatedServerKeepsItsMembersOverRestart(t *testing.T) {
	t.Parallel()
	saved := keptIn(t.TempDir())
	synctest.Test(t, func(t *testing.T) {
		v, hosts := newVirtualPool(t, 2, saved)
		v.Isolate("node-0")
		again := v.reopen(hosts[0], 0, 0, saved)
		if time.Sleep(time.Minute); again.Size() != 2 {
			t.Errorf("the members are %v", again.Members())
		}
	})
}

func TestSearchIgnoresReusedAddress(t *testing.T) {
	t.Parallel()
	saved := keptIn(t.TempDir())
	noCluster := func(cfg *Config) { delete(cfg.Self.Tags, ClusterTag) } // as on a client agent without a server
	synctest.Test(t, func(t *testing.T) {
		v, hosts := newVirtualPool(t, 3, saved, noCluster)
		_, _ = hosts[0].Close(), hosts[1].Close()
		time.Sleep(2 * time.Minute)
		other := v.open(1, server, func(cfg *Config) { cfg.Self.Name, cfg.Self.ID = "other", nodeID(9) })
		time.Sleep(3 * time.Minute)
		v.reopen(hosts[2], 2, 2, saved, noCluster)
		if time.Sleep(time.Minute); other.Size() != 1 {
			t.Errorf("the other cluster has the members %v", other.Members())
		}
	})
}

func TestNoSearchAfterLeave(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		v, hosts := newVirtualPool(t, 2)
		_ = hosts[0].Close()
		time.Sleep(2 * time.Minute)
		_ = hosts[1].Leave(t.Context())
		again := v.open(0)
		n, _ := hosts[1].Rejoin(t.Context(), []string{again.Addr().String()})
		if time.Sleep(time.Minute); n > 0 || hosts[1].Live() > 0 {
			t.Errorf("%d joins; the members are %v", n, hosts[1].Members())
		}
	})
}

func TestFewAgentsOfLargePoolSeekServer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		v, _ := newVirtualPool(t, 1)
		h, turns := v.open(1), 0
		h.pad(10_000)
		for range 10_000 {
			if h.ShouldSeekServer() {
				turns++
			}
		}
		if turns == 0 || turns > 3*smallPool {
			t.Errorf("%d of 10,000 agents would search", turns)
		}
	})
}
