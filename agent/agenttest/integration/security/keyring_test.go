package security_test

import (
	"context"
	"encoding/base64"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/internal/testenv"
)

// Rotating the gossip keys must not disturb the agents. An agent that restarts afterwards must use
// the new key, whichever key its configuration names.
func TestGossipKeysAreReplacedUnderLoad(t *testing.T) {
	testenv.Long(t)
	agenttest.Virtual(t, testGossipKeysAreReplacedUnderLoad)
}

func testGossipKeysAreReplacedUnderLoad(t *testing.T) {
	key := func(i int) string {
		return base64.StdEncoding.EncodeToString([]byte(fmt.Sprintf("a key of 16 b %02d", i)))
	}
	folder := t.TempDir()
	c := agenttest.StartCluster(t, 3, 1, agenttest.Each(func(name string) []agenttest.Option {
		return []agenttest.Option{agenttest.HCL(fmt.Sprintf("encrypt = %q", key(0))), agenttest.OnDisk(filepath.Join(folder, name))}
	}))
	client := c.Clients[0]

	ctx, stop := context.WithCancel(t.Context())
	var written atomic.Int64
	done := make(chan error, 1)
	go func() {
		for ctx.Err() == nil {
			if err := client.WriteKey(ctx, "x", "y"); err != nil && ctx.Err() == nil {
				done <- err
				return
			}
			written.Add(1)
		}
		done <- nil
	}()
	const rounds = 3
	for i := range rounds {
		for _, step := range []struct {
			method string
			key    string
		}{{http.MethodPost, key(i + 1)}, {http.MethodPut, key(i + 1)}, {http.MethodDelete, key(i)}} {
			status, text, err := client.Do(t.Context(), step.method, "/v1/operator/keyring", strings.NewReader(`{"Key": "`+step.key+`"}`))
			if err != nil || status != http.StatusOK {
				t.Fatalf("round %d: %s: %d %s %v", i, step.method, status, text, err)
			}
		}
	}
	stop()
	if err := <-done; err != nil {
		t.Errorf("a write failed meanwhile: %v", err)
	}
	t.Logf("%d writes meanwhile", written.Load())

	keysAre := func(a *agenttest.Agent) {
		t.Helper()
		status, got, err := a.Do(t.Context(), http.MethodGet, "/v1/operator/keyring", nil)
		last := key(rounds)
		want := fmt.Sprintf(`[{"WAN":true,"Datacenter":"dc1","Segment":"","Keys":{%q:3},"PrimaryKeys":{%q:3},"NumNodes":3},`+
			`{"WAN":false,"Datacenter":"dc1","Segment":"","Keys":{%q:4},"PrimaryKeys":{%q:4},"NumNodes":4}]`, last, last, last, last)
		if err != nil || status != http.StatusOK || got != want {
			t.Errorf("%s lists %d %s %v\nwant %s", a.Name, status, got, err, want)
		}
	}
	keysAre(c.Servers[1])
	client.Restart()
	c.Eventually("the client agent is back", func() error {
		if pool := integration.Stats(t, c.Servers[0])["serf_lan"]; pool["failed"] != "0" || pool["left"] != "0" {
			return fmt.Errorf("the pool is %v", pool)
		}
		return nil
	})
	keysAre(client)
	info, err := os.Stat(filepath.Join(folder, client.Name, "serf", "local.keyring"))
	if err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the file of keys: %v %v", info, err)
	}
}

// A new Raft connection takes four round trips until its first response, which exceeds the election
// timeout here.
func TestKeyRotationKeepsADistantLeader(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		const oldKey, newKey = "YSBrZXkgb2YgMTYgYiAwMA==", "YSBrZXkgb2YgMTYgYiAwMQ=="
		c := agenttest.StartCluster(t, 3, 0, agenttest.HCL(fmt.Sprintf("encrypt = %q\nperformance { raft_multiplier = 2 }", oldKey)))
		time.Sleep(10 * time.Second)
		c.Net.Delay(150*time.Millisecond, 0)
		time.Sleep(10 * time.Second)
		leader := c.Leader()
		term := integration.Stats(t, leader)["raft"]["term"]
		for _, step := range [][2]string{{http.MethodPost, newKey}, {http.MethodPut, newKey}, {http.MethodDelete, oldKey}} {
			if status, text, err := leader.Do(t.Context(), step[0], "/v1/operator/keyring", strings.NewReader(`{"Key": "`+step[1]+`"}`)); status != http.StatusOK {
				t.Fatalf("%s: %d %s %v", step[0], status, text, err)
			}
		}
		time.Sleep(20 * time.Second)
		leader.Put(t, "/v1/kv/key", "value")
		if now := integration.Stats(t, leader)["raft"]["term"]; now != term || term == "" {
			t.Errorf("the term has changed from %q to %q", term, now)
		}
	})
}
