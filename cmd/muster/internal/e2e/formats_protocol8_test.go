package e2e

// This file creates and checks the data that log protocols 7 and 8 added, in release 0.4.

import (
	"bytes"
	"compress/gzip"
	"context"
	"fmt"
	"io"
	"os/exec"
	"regexp"
	"slices"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/cmd/muster/internal/e2e/zktest"
)

// inZoneA puts an agent into the zone that a [zonedService] prefers.
const inZoneA = `locality { region = "fixture" zone = "a" }`

// zonedService is the name of a service with zone preference and an instance in each of two zones.
type zonedService string

func createZonedService(t *testing.T, p *proctest.Agent, name string) zonedService {
	t.Helper()
	s := zonedService(name + "-zoned")
	const instance = `{"Node":%q,"Address":"10.4.0.1","Service":{"ID":%q,"Service":%[1]q,"Port":%[3]d,
		"Weights":{"Passing":%d,"Warning":1},"Locality":{"Region":"fixture","Zone":%[2]q}}}`
	sendChanges(t, p, []recordedChange{
		{"/v1/catalog/register", fmt.Sprintf(instance, s, "a", 85, 1)},
		{"/v1/catalog/register", fmt.Sprintf(instance, s, "b", 86, 3)},
		// Raise MaxOverloadPercent, so that all calls stay in zone a. With the default of 50%, a
		// quarter of the calls would go to zone b.
		{"/v1/traffic/" + string(s), `{"PreferZone":true,"MaxOverloadPercent":100}`},
	})
	expectPorts(t, p, string(s)+".service.consul.", 85)
	return s
}

// use checks that an agent in zone a omits the other zone's instance from DNS, and returns it once
// the zone preference is removed.
func (s zonedService) use(t *testing.T, p *proctest.Agent) {
	t.Helper()
	expectPorts(t, p, string(s)+".service.consul.", 85)
	sendChanges(t, p, []recordedChange{{"/v1/traffic/" + string(s), `{"MinHealthyPercent":1}`}})
	expectPorts(t, p, string(s)+".service.consul.", 85, 86)
}

// concurrentWrites are etcd writes that were sent together, so that they can share a log entry.
type concurrentWrites struct {
	Prefix    string  `json:"prefix"`
	Revisions []int64 `json:"revisions"`         // of the key PREFIX+N, whose value is N
	Entries   uint64  `json:"entries,omitempty"` // how many log entries the writes took
}

// writeConcurrently sends puts, and transactions that put in either branch.
func writeConcurrently(t *testing.T, c etcdClient, prefix string) concurrentWrites {
	t.Helper()
	w := concurrentWrites{Prefix: prefix, Revisions: make([]int64, 12)}
	var group sync.WaitGroup
	for i := range w.Revisions {
		group.Go(func() {
			put := &pb.PutRequest{Key: fmt.Append(nil, prefix, i), Value: fmt.Append(nil, i)}
			branch := []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: put}}}
			absent := []*pb.Compare{{Key: put.Key, Target: pb.Compare_VERSION, Result: pb.Compare_EQUAL}}
			exists := []*pb.Compare{{Key: put.Key, Target: pb.Compare_VERSION, Result: pb.Compare_GREATER}}
			var response interface{ GetHeader() *pb.ResponseHeader }
			var err error
			switch i % 3 {
			case 0:
				response, err = c.Put(t.Context(), put)
			case 1:
				response, err = c.Txn(t.Context(), &pb.TxnRequest{Compare: absent, Success: branch})
			case 2:
				response, err = c.Txn(t.Context(), &pb.TxnRequest{Compare: exists, Failure: branch})
			}
			if err != nil {
				t.Errorf("%s: %v", put.Key, err)
			}
			w.Revisions[i] = response.GetHeader().GetRevision()
		})
	}
	group.Wait()
	return w
}

// createBatch makes concurrent writes on an idle server, and fails unless most of them share log entries.
func createBatch(t *testing.T, p *proctest.Agent, ports storePorts, name string) concurrentWrites {
	t.Helper()
	index := func() uint64 {
		t.Helper()
		return recordAnswers(t, p, "/v1/etcd/status")["/v1/etcd/status"].Index
	}
	c := dialEtcd(t, ports)
	c.change(t, "/"+name+"/batched", "start", 0) // connects, and makes the store's index that of the last entry
	before := index()
	w := writeConcurrently(t, c, "/"+name+"/batched/")
	if w.Entries = index() - before; w.Entries > uint64(len(w.Revisions))/3 {
		t.Fatalf("%d concurrent writes took %d log entries; record again", len(w.Revisions), w.Entries)
	}
	return w
}

// use checks that each write took effect once, at the revision that its client got.
func (w concurrentWrites) use(t *testing.T, ports storePorts) {
	t.Helper()
	c := dialEtcd(t, ports)
	for i, revision := range w.Revisions {
		got, err := c.Range(t.Context(), &pb.RangeRequest{Key: fmt.Append(nil, w.Prefix, i)})
		if kvs := got.GetKvs(); err != nil || len(kvs) != 1 || kvs[0].ModRevision != revision || kvs[0].Version != 1 || string(kvs[0].Value) != fmt.Sprint(i) {
			t.Errorf("%s%d = %v, %v; want its first version, at revision %d", w.Prefix, i, kvs, err, revision)
		}
	}
}

// subtreeImport is the root of an unfinished ZooKeeper import, which has copied the root and one child.
type subtreeImport string

// importedZxid is the transaction ID (zxid) of the ZooKeeper source of an import. It is higher than
// any zxid that a snapshot restore assigns before the year 2190.
const importedZxid = 7_000_000_000_000_000

func beginSubtreeImport(t *testing.T, p *proctest.Agent, name string, zxid int64) subtreeImport {
	t.Helper()
	root := subtreeImport("/" + name + "-imported")
	root.step(t, p, fmt.Sprintf(`"Action":"begin","Position":%d`, zxid))
	root.step(t, p, fmt.Sprintf(`"Action":"copy","Nodes":[{"Path":%q,"Stat":{"Czxid":1,"Mzxid":1,"Pzxid":2}},
		{"Path":"%[1]s/early","Data":"AP8=","Stat":{"Czxid":2,"Mzxid":3,"Pzxid":2,"Version":7}}]`, root))
	return root
}

func (root subtreeImport) step(t *testing.T, p *proctest.Agent, fields string) {
	t.Helper()
	sendChanges(t, p, []recordedChange{{"/v1/zookeeper/import", fmt.Sprintf(`{"Run":"fixture","Root":%q,%s}`, root, fields)}})
}

// finish checks that ZooKeeper clients cannot use the subtree during the import, copies another
// znode, and ends the import. The store's zxid must then exceed the source's zxid.
func (root subtreeImport) finish(t *testing.T, p *proctest.Agent, ports storePorts, zxid int64) {
	t.Helper()
	const noNode, operationTimeout = -101, -7 // the second is the response of 0.4
	var conn *zktest.Conn
	eventually(t, settleLimit, "a ZooKeeper session opens", func(context.Context) (err error) {
		conn, err = zktest.Dial(ports.zooKeeperAddress(), zktest.Session{Timeout: time.Minute}, settleLimit)
		return err
	})
	defer conn.Close()
	sync, early := zktest.Request{Op: zktest.Sync, Path: "/"}, zktest.Request{Op: zktest.GetData, Path: string(root) + "/early"}
	if got, err := conn.Pipeline(sync, early); err != nil || got[1].Code != noNode && got[1].Code != operationTimeout {
		t.Errorf("%s during its import: %+v, %v; want the code %d", early.Path, got, err, noNode)
	}
	root.step(t, p, fmt.Sprintf(`"Action":"copy","Nodes":[{"Path":"%s/late","Stat":{"Czxid":4,"Mzxid":4,"Pzxid":4}}]`, root))
	root.step(t, p, `"Action":"finish"`)
	if got, err := conn.Do(sync, early); err != nil || string(got.Data) != "\x00\xff" || got.Stat.Version != 7 || got.Zxid <= zxid {
		t.Errorf("%s after its import: %+v, %v; want version 7 and a zxid above %d", early.Path, got, err, zxid)
	}
	got, err := conn.Do(zktest.Request{Op: zktest.GetChildren, Path: string(root)})
	if slices.Sort(got.Names); err != nil || !slices.Equal(got.Names, []string{"early", "late"}) {
		t.Errorf("the children of %s are %+v, %v", root, got, err)
	}
}

// endZooKeeperSession opens a session with an ephemeral znode, and ends it as an operator does.
func endZooKeeperSession(t *testing.T, binary string, p *proctest.Agent, ports storePorts, znode string) {
	t.Helper()
	conn, err := zktest.Dial(ports.zooKeeperAddress(), zktest.Session{Timeout: time.Hour}, settleLimit)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := conn.Do(zktest.NewNode(znode, zktest.Ephemeral, nil)); err != nil {
		t.Fatal(err)
	}
	end := exec.Command(binary, "zookeeper", "end-session", "-http-addr="+p.Address(), fmt.Sprintf("%#x", conn.Session.ID))
	if got := resultOf(t, end); got.Code != 0 {
		t.Fatal(got.Err)
	}
}

// saveSnapshot returns a snapshot file of the agent's cluster.
func saveSnapshot(t *testing.T, p *proctest.Agent) []byte {
	t.Helper()
	snapshot, _, err := p.Client.Snapshot().Save(nil)
	if err != nil {
		t.Fatal(err)
	}
	defer snapshot.Close()
	var file bytes.Buffer
	if _, err := file.ReadFrom(snapshot); err != nil {
		t.Fatal(err)
	}
	return file.Bytes()
}

// restoredIndex returns a lower bound for indexes after a snapshot file is restored through the Raft
// log. They have 16 digits, unless the file says that 13 are enough, as since release 0.15.
func restoredIndex(t *testing.T, file []byte) uint64 {
	t.Helper()
	content, err := gzip.NewReader(bytes.NewReader(file))
	if err != nil {
		t.Fatal(err)
	}
	all, _ := io.ReadAll(content) // the restore has verified the file
	if regexp.MustCompile(`"ShortNumbers": ?true`).Match(all) {
		return 1e12
	}
	return 1e15
}

// restoreThroughLog restores a snapshot file through the API. It then writes key, and checks that
// the key's index is at least [restoredIndex].
func restoreThroughLog(t *testing.T, p *proctest.Agent, file []byte, key string) {
	t.Helper()
	if err := p.Client.Snapshot().Restore(nil, bytes.NewReader(file)); err != nil {
		t.Fatal(err)
	}
	sendChanges(t, p, []recordedChange{{"/v1/kv/" + key, "after a restore"}})
	least := restoredIndex(t, file)
	if got, _, err := p.Client.KV().Get(key, nil); err != nil || got == nil || got.ModifyIndex < least {
		t.Fatalf("%s = %+v, %v; want an index of at least %d", key, got, err, least)
	}
}
