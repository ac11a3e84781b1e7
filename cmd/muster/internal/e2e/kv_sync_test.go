package e2e

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/internal/testenv"
)

// Syncs alternate between two directories, which differ in every value and in half of their names.
// The leader is killed repeatedly meanwhile. A watcher on each agent must see only whole directories.
func TestKVSyncIsAtomicWhenTheLeaderDies(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	const keys = 1000
	var dirs [2]string
	for version := range dirs {
		dirs[version] = t.TempDir()
		for i := range keys {
			if err := os.WriteFile(filepath.Join(dirs[version], fmt.Sprint(i+version*keys/2)), fmt.Append(nil, version), 0o600); err != nil {
				t.Fatal(err)
			}
		}
	}
	c, program := startFastCluster(t, 3, 1, ""), binary(t)
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	var synced, seen atomic.Int64
	for _, a := range c.Agents() {
		running.Go(func() { watchWholeVersions(ctx, t, a, keys, &seen) })
	}
	running.Go(func() {
		for round := 0; ctx.Err() == nil; round++ {
			out, err := exec.CommandContext(ctx, program, "kv", "sync", "-delete", "-http-addr="+c.Clients[0].Address(), dirs[round%2], "app").CombinedOutput()
			switch {
			case err == nil:
				synced.Add(1)
			case ctx.Err() == nil:
				t.Logf("sync %d: %s", round, strings.TrimSpace(string(out)))
			}
		}
	})
	awaitProgress := func() {
		wantSynced, wantSeen := synced.Load()+3, seen.Load()+3
		eventually(t, time.Minute, "syncs succeed, and the watchers see them", func(context.Context) error {
			if synced.Load() < wantSynced || seen.Load() < wantSeen {
				return fmt.Errorf("%d syncs, and %d versions seen", synced.Load(), seen.Load())
			}
			return nil
		})
	}
	for range 3 {
		awaitProgress()
		leader := c.Leader(t)
		leader.Kill(t)
		awaitProgress()
		leader.Start(t)
		c.AwaitHealthy(t)
	}
	t.Logf("%d syncs succeeded, and the watchers saw %d versions", synced.Load(), seen.Load())
}

// watchWholeVersions follows the prefix app/ on one agent until ctx is done, and counts the versions
// in seen. It fails the test unless each version has the given number of keys, all from one write.
func watchWholeVersions(ctx context.Context, t *testing.T, a *proctest.Agent, keys int, seen *atomic.Int64) {
	var index uint64
	for retry := time.Tick(10 * time.Millisecond); ctx.Err() == nil; <-retry {
		var pairs []api.KVPair
		if a.Get(ctx, fmt.Sprintf("/v1/kv/app/?recurse&stale&wait=1s&index=%d", index), &pairs) != nil || len(pairs) == 0 {
			continue // the agent is down, or has no keys yet
		}
		for _, p := range pairs {
			if len(pairs) != keys || p.ModifyIndex != pairs[0].ModifyIndex || string(p.Value) != string(pairs[0].Value) {
				t.Errorf("%s shows a mixed state of %d keys, with %+v and %+v", a.Name, len(pairs), pairs[0], p)
				return
			}
		}
		if pairs[0].ModifyIndex != index {
			index = pairs[0].ModifyIndex
			seen.Add(1)
		}
	}
}
