package e2e

// This file creates and checks the data that log protocol 12 added, in release 0.8.

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/hashicorp/consul/api"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/kv"
)

// clusterIdentity has the IDs of a recovered cluster, and of the cluster from whose data it was recovered.
type clusterIdentity struct {
	ID          string `json:"id"`
	Predecessor string `json:"predecessor"`
}

// awaitIdentity returns the identity that a recovered server publishes in gossip.
func awaitIdentity(t *testing.T, p *proctest.Agent) (c clusterIdentity) {
	t.Helper()
	eventually(t, settleLimit, "the server names its cluster and a predecessor", func(ctx context.Context) error {
		var self struct {
			Member struct{ Tags map[string]string }
		}
		err := p.Get(ctx, "/v1/agent/self", &self)
		c = clusterIdentity{self.Member.Tags["cluster"], self.Member.Tags["recovered_from"]}
		if err == nil && (c.ID == "" || c.Predecessor == "" || c.ID == c.Predecessor) {
			err = fmt.Errorf("they are %+v", c)
		}
		return err
	})
	return c
}

// expectIdentity checks a server's identity, if one was recorded under that name.
func (r recorded) expectIdentity(t *testing.T, p *proctest.Agent, name string) {
	t.Helper()
	if want, ok := r.Clusters[name]; ok {
		if got := awaitIdentity(t, p); got != want {
			t.Errorf("the cluster is %+v, and was %+v", got, want)
		}
	}
}

// recordedDeletions describes a recorded server that has deleted etcd keys and reaped KV
// tombstones. The KV store keeps the indexes of reaped tombstones in [kv.LastModified] rows.
type recordedDeletions struct {
	Sets    []deletionSet             `json:"sets"`
	Answers map[string]recordedAnswer `json:"answers"`
	Marks   map[string]uint64         `json:"marks"` // the indexes of the KV store's marks, by name
}

// deletionSet identifies KV and etcd keys, most of which are deleted.
type deletionSet struct {
	Name     string `json:"name"`     // the prefix of the keys
	Revision int64  `json:"revision"` // at which all etcd keys existed
}

// deletedEtcdKeys is the number of deleted etcd keys in a deletionSet. Its square exceeds the
// number of keys that a transaction may visit, which [deletionSet.writeAfterScans] relies on.
const deletedEtcdKeys = 3000

// deletionFlags returns more, plus a flag that opens the etcd port and allows transactions of
// deletedEtcdKeys+1 operations.
func deletionFlags(ports storePorts, more ...string) []string {
	return append(more, fmt.Sprintf("-hcl=ports { etcd = %d }\netcd { max_txn_ops = %d }", ports.etcd, deletedEtcdKeys+1))
}

// recordDeletions records the server that [recordedDeletions] describes, and its snapshot file. It
// needs a separate server, because the other recorded servers have too much memory for [reapEarly].
func recordDeletions(t *testing.T, binary, folder string, want *recorded) {
	t.Helper()
	const lowMemory = "-hcl=limits { memory_bytes = 67108864 }"
	s, ports, d := recordedSettings(t, recordedDeleting, true), newStorePorts(t), &recordedDeletions{}
	p := launchBinary(t, binary, s, deletionFlags(ports, lowMemory)...)
	d.Sets = append(d.Sets, createDeletionSet(t, p, ports, "in-snapshot"))
	awaitStoredSnapshot(t, p)
	p.Stop(t, syscall.SIGTERM)
	p = launchBinary(t, binary, s, deletionFlags(ports, lowMemory, "-hcl="+logOnly)...)
	d.Sets = append(d.Sets, createDeletionSet(t, p, ports, "in-log"))

	archive := saveSnapshot(t, p)
	if err := os.WriteFile(filepath.Join(folder, "deletions.tgz"), archive, 0o644); err != nil {
		t.Fatal(err)
	}
	d.Marks, d.Answers = kvMarks(t, archive), map[string]recordedAnswer{}
	for _, set := range d.Sets {
		for _, prefix := range []string{"/key/", "/tree/", "/reused/"} {
			if d.Marks["prefix/"+set.Name+prefix] == 0 {
				t.Fatalf("%s has no mark: %v", set.Name+prefix, d.Marks)
			}
		}
		maps.Copy(d.Answers, recordAnswers(t, p, set.paths()...))
	}
	want.Deletions = d
	want.NodeIDs[recordedDeleting] = packData(t, p, filepath.Join(folder, "deletions.tar.gz"))
}

func createDeletionSet(t *testing.T, p *proctest.Agent, ports storePorts, name string) deletionSet {
	t.Helper()
	p.AwaitLeader(t)
	// Wait for the leader's own catalog entry, which shows that the leader has recorded the
	// protocol version.
	expectPorts(t, p, "consul.service.consul.", uint16(p.Ports.Server))
	top := "/v1/kv/" + name
	remove := func(path string) { sendChange(t, p, http.MethodDelete, recordedChange{path: top + path}) }
	for _, key := range []string{"/quiet/kept", "/key/kept", "/key/gone", "/tree/kept", "/tree/gone/1", "/reused/kept", "/reused/gone/1", "/recent/kept", "/recent/gone"} {
		sendChanges(t, p, []recordedChange{{top + key, key}})
	}
	remove("/key/gone")
	remove("/tree/gone/?recurse")
	remove("/reused/gone/?recurse")
	sendChanges(t, p, []recordedChange{{top + "/reused/gone/", "named like a deleted tree"}})
	remove("/reused/gone/")
	reapEarly(t, p)
	remove("/recent/gone")

	s, c := deletionSet{Name: name}, dialEtcd(t, ports)
	var puts []*pb.RequestOp
	for i := range deletedEtcdKeys {
		puts = append(puts, etcdPutOp(fmt.Sprintf("/%s/gone/%d", name, i)))
	}
	written, err := c.Txn(t.Context(), &pb.TxnRequest{Success: puts})
	if err != nil {
		t.Fatal(err)
	}
	s.Revision = written.Header.Revision
	if _, err := c.DeleteRange(t.Context(), &pb.DeleteRangeRequest{Key: s.deleted(0).Key, RangeEnd: s.deleted(0).RangeEnd}); err != nil {
		t.Fatal(err)
	}
	s.writeAfterScans(t, c, "/"+name+"/scanned")
	return s
}

// reapEarly makes a server with a memory limit of 64 MiB reap all KV tombstones, by creating more
// tombstones than fit. The server would otherwise keep them for 15 minutes.
func reapEarly(t *testing.T, p *proctest.Agent) {
	t.Helper()
	const keyBytes, total = 100_000, 14_000_000
	for i := range total / keyBytes {
		key := fmt.Sprint("ballast/", i, strings.Repeat("x", keyBytes))
		ops := api.TxnOps{{KV: &api.KVTxnOp{Verb: api.KVSet, Key: key}}, {KV: &api.KVTxnOp{Verb: api.KVDelete, Key: key}}}
		if ok, _, _, err := p.Client.Txn().Txn(ops, nil); !ok {
			t.Fatalf("cannot add tombstone %d: %.300v", i, err)
		}
	}
	// Delete the whole prefix. Its single tombstone replaces the tombstones that have not been
	// reaped yet.
	sendChanges(t, p, []recordedChange{{"/v1/kv/ballast/last", ""}})
	sendChange(t, p, http.MethodDelete, recordedChange{path: "/v1/kv/ballast/?recurse"})
}

// kvMarks returns the last-modified indexes in a snapshot file's [kv.LastModified] rows, by name.
func kvMarks(t *testing.T, archive []byte) map[string]uint64 {
	t.Helper()
	marks := map[string]uint64{}
	if _, err := state.ScanSnapshotFile(bytes.NewReader(archive), func(row any) {
		if m, ok := row.(*kv.LastModified); ok {
			marks[m.Name] = m.Index
		}
	}); err != nil {
		t.Fatal(err)
	}
	return marks
}

func etcdPutOp(key string) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte(key), Value: []byte("1")}}}
}

// deleted returns a request that counts the set's deleted etcd keys at a revision.
func (s deletionSet) deleted(revision int64) *pb.RangeRequest {
	return &pb.RangeRequest{Key: []byte("/" + s.Name + "/gone/"), RangeEnd: []byte("/" + s.Name + "/gone0"), Revision: revision, CountOnly: true}
}

// writeAfterScans puts a key in a transaction that succeeds only if its ranges skip deleted keys.
func (s deletionSet) writeAfterScans(t *testing.T, c etcdClient, key string) {
	t.Helper()
	var ops []*pb.RequestOp
	for range deletedEtcdKeys {
		ops = append(ops, &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: s.deleted(0)}})
	}
	if _, err := c.Txn(t.Context(), &pb.TxnRequest{Success: append(ops, etcdPutOp(key))}); err != nil {
		t.Fatalf("%s: %v", key, err)
	}
}

// paths returns the HTTP paths that read the set's content. The response bodies stay the same
// after a snapshot restore.
func (s deletionSet) paths() []string {
	paths := []string{"/v1/etcd/key?key=/" + s.Name + "/scanned"}
	for _, prefix := range []string{"/quiet/", "/key/", "/key/k", "/tree/", "/reused/", "/recent/"} {
		paths = append(paths, "/v1/kv/"+s.Name+prefix+"?recurse")
	}
	return paths
}

// use checks that the etcd keys stay deleted. They remain in the history, unless a restore has compacted it.
func (s deletionSet) use(t *testing.T, c etcdClient, restored bool) {
	t.Helper()
	counts := map[int64]int64{0: 0}
	if !restored {
		counts[s.Revision], counts[s.Revision+1] = deletedEtcdKeys, 0
	}
	for revision, want := range counts {
		if got, err := c.Range(t.Context(), s.deleted(revision)); err != nil || got.Count != want {
			t.Errorf("%s at revision %d: %v, %v; want %d keys", s.Name, revision, got, err, want)
		}
	}
	s.writeAfterScans(t, c, "/"+s.Name+"/new")
}

// open starts the recorded server. Each prefix must have exactly its recorded index, whatever was deleted elsewhere.
func (d *recordedDeletions) open(t *testing.T, folder, nodeID string) {
	ports := newStorePorts(t)
	p := startServer(t, unpackedSettings(t, filepath.Join(folder, "deletions.tar.gz"), recordedDeleting, true), deletionFlags(ports)...)
	expectAnswers(t, p, d.Answers, nodeID, nil)
	for path, want := range d.Answers {
		if got, err := getAnswer(t.Context(), p, path); err != nil || got.Index != want.Index {
			t.Errorf("%s has the index %d, and had %d: %v", path, got.Index, want.Index, err)
		}
	}
	// Compare only the recorded marks, because the leader adds further marks when it reaps the
	// remaining tombstones.
	marks := kvMarks(t, saveSnapshot(t, p))
	for _, set := range d.Sets {
		for name, want := range d.Marks {
			if strings.HasPrefix(name, "prefix/"+set.Name) && marks[name] != want {
				t.Errorf("the mark %q has the index %d, and had %d", name, marks[name], want)
			}
		}
		set.use(t, dialEtcd(t, ports), false)
	}
}

// restore checks the marks in the recorded snapshot file, and restores it in another cluster.
func (d *recordedDeletions) restore(t *testing.T, folder string) {
	archive := []byte(readPage(t, filepath.Join(folder, "deletions.tgz")))
	if got := kvMarks(t, archive); !maps.Equal(got, d.Marks) {
		t.Errorf("the marks are %v, and were %v", got, d.Marks)
	}
	ports := newStorePorts(t)
	p := startServer(t, recordedSettings(t, restorer, true), deletionFlags(ports)...)
	restoreThroughLog(t, p, archive, "restored")
	expectAnswers(t, p, d.Answers, "", nil)
	for _, set := range d.Sets {
		set.use(t, dialEtcd(t, ports), true)
	}
}
