package state

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/muster-sd/muster/kv/etcd"
	"github.com/muster-sd/muster/kv/znode"
)

// importScript applies commands as the leader does, and reloads the state after each.
type importScript struct {
	*Machine
	t     *testing.T
	index uint64
}

// do decodes the JSON fields into cmd, and applies the command. It expects an error that contains
// want, or success if want is empty.
func (s *importScript) do(cmd any, fields, want string) {
	s.t.Helper()
	if err := json.Unmarshal([]byte(`{"Run":"a",`+fields+`}`), cmd); err != nil {
		s.t.Fatal(err)
	}
	StampQuota(cmd, Quotas{Etcd: 4000, ZooKeeper: 4000})
	result := s.View().Admit(cmd)
	if s.index++; result == nil {
		result = new(s.Apply(&raft.Log{Index: s.index, Data: mustEncode(s.t, cmd)}).(Result))
	}
	if _, err := result.Split(); (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
		s.t.Fatalf("%T %.200s: got %v, want %q", cmd, fields, err, want)
	}
	before, snapshot := s.summary(), new(bytes.Buffer)
	if err := errors.Join(WriteSnapshot(snapshot, s.View()), s.Restore(io.NopCloser(snapshot))); err != nil || s.summary() != before {
		s.t.Fatalf("after %s, a snapshot turns %s into %s; error: %v", fields, before, s.summary(), err)
	}
}

func (s *importScript) summary() string {
	keys, _ := s.View().Etcd.Status(nil)
	nodes, _ := s.View().Znodes.Status(nil)
	return fmt.Sprintf("%+v %+v", keys, nodes)
}

func TestEtcdImportSteps(t *testing.T) {
	s := &importScript{Machine: NewMachine(), t: t}
	step := func(fields, want string) { t.Helper(); s.do(new(etcd.Import), fields, want) }
	const put, key = `"Op":{"Put":{"Key":"a"}}`, `"Action":"copy","Keys":[{"Key":"YQ==","CreateRevision":2,"ModRevision":50,"Version":3`
	s.do(new(etcd.Write), put, "")
	step(`"Action":"begin"`, "not empty")
	step(`"Action":"abort"`, "no import")
	s.do(new(etcd.Write), `"Op":{"Delete":{"Span":{"Key":"a"}}}`, "")
	step(`"Action":"begin","Source":"x","Position":40`, "")
	s.do(new(etcd.Write), put, "during an import")
	s.do(new(etcd.KeepAlive), `"ID":1`, "during an import")
	step(key+`,"Lease":1}]`, "before its lease")
	step(key+`,"Version":0}]`, "version 0")
	step(key+`,"Value":"`+strings.Repeat("AAAA", 2000)+`"}]`, "etcd.quota_bytes is 4000")
	step(key+`}]`, "")
	step(key+`,"Lease":1}],"Leases":[{"ID":1,"TTL":5}]`, "")
	step(`"Action":"copy","Delete":["TAAAAAAAAAAB"]`, "before its keys")
	step(`"Action":"abort"`, "must be deleted")
	step(`"Action":"begin","Source":"y","Position":60`, "different source")
	step(`"Action":"begin","Source":"x","Position":49`, "was restored")
	step(`"Action":"begin","Source":"x","Position":60,"Run":"b"`, "")
	step(`"Action":"finish"`, "taken over")
	during := len(maps.Collect(s.View().Etcd.LeaseTTLs(nil)))
	step(`"Action":"finish","Run":"b"`, "")
	if after := len(maps.Collect(s.View().Etcd.LeaseTTLs(nil))); during != 0 || after != 1 {
		t.Errorf("%d TTLs run during the import and %d after it, want 0 and 1", during, after)
	}
	s.do(new(etcd.Write), put, "")
	s.do(new(etcd.Compact), `"Revision":62`, "")
	s.do(new(etcd.Trim), `"Floor":62`, "")
	if want := "Revision:62 CompactRevision:62 Keys:1 Versions:1 "; !strings.Contains(s.summary(), want) {
		t.Errorf("got %s, want %s", s.summary(), want)
	}
}

func TestZnodeImportSteps(t *testing.T) {
	s := &importScript{Machine: NewMachine(), t: t}
	step := func(fields, want string) { t.Helper(); s.do(new(znode.Import), fields, want) }
	connect := `"Timeout":1,"PasswordHash":"` + strings.Repeat("A", 43) + `="`
	const nodes = `"Action":"copy","Nodes":`
	s.do(new(znode.Connect), connect, "")
	step(`"Action":"begin"`, "")
	s.do(new(znode.Connect), connect, "during an import")
	step(nodes+`[{"Path":"/a/b"}]`, "before its parent")
	step(nodes+`[{"Path":"/zookeeper/quota"}]`, "reserved")
	step(nodes+`[{"Path":"/a","ACL":[{"Scheme":"krb","ID":"u"}]}]`, `"krb"`)
	step(nodes+`[{"Path":"/a","ACL":[{"Scheme":"digest","ID":"u:x"}]}]`, "masked")
	step(nodes+`[{"Path":"/a","Data":"`+strings.Repeat("AAAA", 2000)+`"}]`, "zookeeper.quota_bytes")
	step(nodes+`[{"Path":"/b","Data":"`+strings.Repeat("AAAA", 2000)+`"}]`, "start over with -abort")
	step(nodes+`[`+strings.Repeat(`{"Path":"/a"},`, 1024)+`{"Path":"/a"}]`, "1025 items")
	step(nodes+`[{"Path":"/a","Stat":{"Pzxid":900,"Cversion":-294967298,"NumChildren":2}},{"Path":"/a/b"}]`, "")
	step(`"Action":"copy","Delete":["L2E="]`, "before its children")
	if !s.View().replacing(t, s.View()).Znodes.Importing() {
		t.Error("a restore opened the unfinished import")
	}
	step(`"Action":"finish"`, "")
	step(`"Action":"begin"`, "not empty")
	if n := s.View().Znodes.Node("/a"); n.Sequence != 2_000_000_000 || n.NumChildren != 1 || !strings.Contains(s.summary(), "Zxid:901 Nodes:6 Ephemerals:0 Sessions:0") {
		t.Errorf("got %+v in %s", n, s.summary())
	}
}
