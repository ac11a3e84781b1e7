package replica

import (
	"testing"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv/etcd"
	"github.com/muster-sd/muster/kv/znode"
)

func TestStoreCommandsFromOtherAgents(t *testing.T) {
	s := newLeader(t)
	s.Quotas.Etcd = 1 << 20
	send := func(cmd any, byServer bool) error {
		entry, err := state.Encode(cmd, 1, mvcc.Origin{})
		if err == nil {
			_, err = s.ApplyEncoded(t.Context(), mvcc.WriteOptions{}, entry, byServer)
		}
		return err
	}
	if err := send(&znode.Write{}, false); mvcc.CodeOf(err) != mvcc.Denied {
		t.Errorf("a client agent's ZooKeeper write: %v", err)
	}
	err := send(&etcd.Write{Op: etcd.Op{Put: &etcd.Put{Key: "a"}}, Quota: 1}, true)
	if status, _ := s.Machine.View().Etcd.Status(nil); err != nil || status.Quota != s.Quotas.Etcd {
		t.Errorf("quota = %d, want the leader's; error: %v", status.Quota, err)
	}
}
