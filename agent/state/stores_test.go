package state

import (
	"bytes"
	"crypto/sha256"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv"
	"github.com/muster-sd/muster/kv/etcd"
	"github.com/muster-sd/muster/kv/znode"
)

// machineWithStores applies a write to each store, between writes of a Consul key.
func machineWithStores(t *testing.T) *Machine {
	t.Helper()
	m := NewMachine()
	for i, cmd := range []any{
		&kv.Set{Key: "a"},
		&etcd.Write{Op: etcd.Op{Put: &etcd.Put{Key: "k"}}},
		&znode.Connect{PasswordHash: make([]byte, sha256.Size), Timeout: 4000},
		&znode.Write{Batches: []znode.Batch{{Session: znode.SessionRef{ID: 1, Epoch: 1}, Requests: []znode.Request{{
			{Verb: znode.Create, Path: "/kept"}, {Verb: znode.Create, Path: "/lock", Ephemeral: true},
		}}}}},
		&kv.Set{Key: "b"},
		&kv.Set{Key: "c"},
	} {
		StampQuota(cmd, Quotas{Etcd: 1 << 20, ZooKeeper: 1 << 20})
		entry, err := Encode(cmd, 1, mvcc.Origin{})
		if err != nil {
			t.Fatal(err)
		}
		m.Apply(&raft.Log{Index: uint64(i + 1), Data: entry})
	}
	if v := m.View(); !v.Etcd.HasData() || v.Znodes.Node("/lock") == nil {
		t.Fatal("the writes failed")
	}
	return m
}

func TestHistoryOmitsStores(t *testing.T) {
	m := machineWithStores(t)
	steps, err := m.History().Since(0)
	if err != nil || len(steps) != 3 || steps[2].View.UsesStores() {
		t.Fatalf("got %d steps, want 3 without store rows; error: %v", len(steps), err)
	}
	past, _, err := m.View().AsOf(mvcc.PointInTime{Index: 5}, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := past.Query(&etcd.KeyQuery{Key: "k"}, nil); mvcc.CodeOf(err) != mvcc.Invalid {
		t.Errorf("point-in-time read: %v", err)
	}
}

func TestReplacingStores(t *testing.T) {
	empty, used := newView(), machineWithStores(t).View()
	if empty.replacing(t, empty).UsesStores() {
		t.Error("a restore added rows to unused stores")
	}
	for name, c := range map[string]struct {
		file, current *View
		missing       []string
	}{
		"same cluster": {used, used, nil},
		"new cluster":  {used, empty, nil},
		"old backup":   {empty, used, []string{"etcd", "ZooKeeper"}},
	} {
		if got := c.file.MissingStores(c.current); !slices.Equal(got, c.missing) {
			t.Errorf("%s: missing stores = %v, want %v", name, got, c.missing)
		}
		var snapshot bytes.Buffer
		if err := WriteSnapshot(&snapshot, c.file.replacing(t, c.current)); err != nil {
			t.Fatal(err)
		}
		v, err := ReadSnapshot(&snapshot)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if v.Etcd.Revision() <= used.Etcd.Revision() || v.Znodes.Zxid() <= used.Znodes.Zxid() {
			t.Errorf("%s: revision %d, zxid %d", name, v.Etcd.Revision(), v.Znodes.Zxid())
		}
		if !slices.Equal(v.MissingStores(used), c.missing) || v.Znodes.Node("/lock") != nil || v.Znodes.Session(1) != nil {
			t.Errorf("%s: want the file's data, without its session and ephemeral node", name)
		}
	}
}

func TestEtcdSnapshotTrailer(t *testing.T) {
	var archive bytes.Buffer
	if _, err := WriteSnapshotFile(&archive, machineWithStores(t).View(), SnapshotFileMeta{}); err != nil {
		t.Fatal(err)
	}
	padded := append(archive.Bytes(), make([]byte, -archive.Len()&(etcdBlock-1))...)
	sum := sha256.Sum256(padded)
	for _, c := range []struct {
		trailer []byte
		want    string
	}{
		{sum[:], ""},
		{sum[:31], "unexpected data"},
		{append(sum[:], make([]byte, 2*etcdBlock)...), "unexpected data"},
		{make([]byte, sha256.Size), "checksum at its end"},
	} {
		_, _, err := InspectSnapshotFile(iotest.OneByteReader(bytes.NewReader(slices.Concat(padded, c.trailer))), InspectOptions{})
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("trailer of %d bytes: got %v, want %q", len(c.trailer), err, c.want)
		}
	}
}
