package cluster_test

import (
	"bytes"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/agent/consensus"
)

func TestServerStopsAtAnEntryOfANewerRelease(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		var upgraded atomic.Bool
		c := agenttest.StartCluster(t, 3, 0)
		old := c.AddServer("old", agenttest.OnDisk(t.TempDir()), agenttest.Faults(consensus.Faults{Apply: func(entries []*raft.Log) {
			for i, e := range entries {
				if !upgraded.Load() && bytes.Contains(e.Data, []byte("newer-key")) {
					unknown := *e
					unknown.Data = append([]byte{99}, e.Data[1:]...)
					entries[i] = &unknown
				}
			}
		}}))
		votes(c, c.Leader(), t, "s1", "s2", "s3", "old")
		c.Leader().Put(t, "/v1/kv/newer-key", "kept")
		if err := old.Wait(); err == nil || !strings.Contains(err.Error(), "needs a newer Muster") {
			t.Fatalf("the server stopped with %v", err)
		}
		upgraded.Store(true)
		old.Rerun()
		integration.ExpectBody(t, old, "/v1/kv/newer-key?raw&stale", "kept")
	})
}
