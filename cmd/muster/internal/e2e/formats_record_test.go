package e2e

import (
	"archive/tar"
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/agent/certs/certstest"
)

var record = flag.String("record", "", "`name=binary` of a released version, whose data TestRecordFormats writes to testdata/formats/name")

// logOnly is a setting that prevents Raft snapshots, so that all changes stay in the Raft log.
const logOnly = "raft_snapshot_threshold = 100000"

// recordedChange is a change that is made before the data is recorded.
type recordedChange struct{ path, body string }

// TestRecordFormats runs a release's binary to record the data directories and responses that
// TestFormats checks.
func TestRecordFormats(t *testing.T) {
	name, path, ok := strings.Cut(*record, "=")
	if !ok {
		t.Skip("only with -record, for a version that is being released")
	}
	folder := filepath.Join("testdata", "formats", name)
	if err := os.MkdirAll(folder, 0o755); err != nil {
		t.Fatal(err)
	}
	want := recorded{NodeIDs: map[string]string{}, Clusters: map[string]clusterIdentity{}}
	recordDeletions(t, path, folder, &want)

	ca, stores := certstest.NewAuthority(t, "fixture"), newStorePorts(t)
	kubernetes := startKubernetesStub(t, recordedKubernetesAddress)
	startCheckTarget(t, true)
	recordNotes(t, path, folder, &want)
	want.Hosts = recordHosts(t, path, folder)
	recordResults(t, path, folder)
	want.HasResults = true
	recordIdentities(t, path, folder)
	want.HasIdentities = true
	recordNamedPorts(t, path, folder)
	want.HasNamedPorts = true
	first, second := recordedSettings(t, recordedServer, true), recordedSettings(t, recordedSecondary, true)
	var p, secondary *proctest.Agent
	start := func(acls string, flags ...string) {
		p = launchBinary(t, path, first, slices.Concat(serverFlags(t, first, ca, "dc1"), flags, []string{"-hcl=" + acls, "-hcl=" + stores.hcl(), "-hcl=" + inZoneA})...)
		secondary = launchBinary(t, path, second, append(secondaryFlags(t, second, ca), flags...)...)
		p.AwaitLeader(t)
		secondary.AwaitLeader(t)
		joinWAN(t, p, secondary)
	}
	create := func(name string, compact int64) {
		want.Objects = append(want.Objects, createObjects(t, p, name))
		want.Etcd = append(want.Etcd, createEtcdSet(t, p, stores, name, compact))
		want.Znodes = append(want.Znodes, createZnodeSet(t, p, stores, name))
		want.Delays = append(want.Delays, createLockDelay(t, p, name, longestLockDelay))
		want.Batches = append(want.Batches, createBatch(t, p, stores, name))
		want.Zoned = append(want.Zoned, createZonedService(t, p, name))
		want.Kubernetes = append(want.Kubernetes, createKubernetesBridge(t, p, kubernetes, name))
		want.Percents = append(want.Percents, createPercentService(t, p, name))
		want.Claims = append(want.Claims, createNameClaim(t, p, kubernetes, name))
		want.Labeled = append(want.Labeled, createLabeledService(t, p, name))
		want.Drained = append(want.Drained, createDrainedService(t, p, name))
		endZooKeeperSession(t, path, p, stores, "/"+name+"/members/ended")
		awaitReplication(t, p, secondary)
		local := &api.ACLToken{Description: name, Local: true, Policies: []*api.ACLLink{{Name: name}}}
		if _, _, err := secondary.Client.ACL().TokenCreate(local, nil); err != nil {
			t.Fatal(err)
		}
	}

	start(bootstrapACLs, "-hcl="+inSharedNode)
	secondary.Stop(t, syscall.SIGTERM)
	prepareRecovery(t, p)
	start(bootstrapACLs, "-hcl="+inSharedNode)
	restoreThroughLog(t, p, saveSnapshot(t, p), "restored")
	var oldest int64 // the first of three revisions, of which each compaction removes one
	for i, c := 0, dialEtcd(t, stores); i < 3; i++ {
		oldest = cmp.Or(oldest, c.change(t, "/compacted", fmt.Sprint(i), 0))
	}
	create("in-snapshot", oldest+1)
	want.Import = beginSubtreeImport(t, p, "in-snapshot", 5)
	want.Shared = append(want.Shared, createSharedService(t, p, kubernetes, "in-snapshot"))
	want.SharedExpecting = append(want.SharedExpecting, createExpectingService(t, p, "in-snapshot"))
	sendChanges(t, p, changesInSnapshot())
	for _, server := range []*proctest.Agent{secondary, p} {
		awaitStoredSnapshot(t, server)
		server.Stop(t, syscall.SIGTERM)
	}
	// Restart without further snapshots, so that the remaining changes stay in the log.
	start(recordedACLs, "-hcl="+logOnly)
	create("in-log", oldest+2)
	for _, service := range want.Drained {
		service.edit(t, p)
	}
	// Only one import can run at a time. Finish the import that began before the snapshot, and
	// begin another, so that the log has both steps.
	finished := want.Import
	finished.finish(t, p, stores, 5)
	want.Import = beginSubtreeImport(t, p, "in-log", importedZxid)
	sendChanges(t, p, changesBehindSnapshot())
	eventually(t, settleLimit, "the catalog has the server's own service", func(context.Context) error {
		checks, _, err := p.Client.Health().Checks("own", nil)
		if err == nil && (len(checks) != 1 || checks[0].Status != "warning") {
			err = fmt.Errorf("its checks are %v", checks)
		}
		return err
	})
	joinSharedNode(t, p) // only now, because a member registers nothing on its own node
	want.Shared = append(want.Shared, createSharedService(t, p, kubernetes, "in-log"))
	want.SharedExpecting = append(want.SharedExpecting, createExpectingService(t, p, "in-log"))
	archive := saveSnapshot(t, p)
	if err := os.WriteFile(filepath.Join(folder, "archive.tgz"), archive, 0o644); err != nil {
		t.Fatal(err)
	}
	want.Rows = snapshotRows(t, path, filepath.Join(folder, "archive.tgz"))
	if left := time.Until(want.Delays[0].Until); left <= 0 {
		t.Fatalf("the first lock delay ended %s ago; record on a faster machine", -left)
	}
	const others = "?filter=Node%20%21%3D%20%22" + recordedServer + "%22"
	otherChecks := others + "+and+" + withoutExpecting
	want.Server = recordAnswers(t, p, "/v1/agent/checks?filter="+withoutExpecting, "/v1/agent/services", "/v1/catalog/nodes"+others, "/v1/catalog/services",
		"/v1/health/state/any"+otherChecks, "/v1/health/state/critical"+otherChecks, "/v1/health/service/web", "/v1/kv/?keys",
		"/v1/kv/?keys&separator=/", "/v1/kv/?recurse", "/v1/operator/autopilot/configuration",
		"/v1/acl/tokens", "/v1/acl/policies", "/v1/acl/roles", "/v1/acl/binding-rules", "/v1/session/list", "/v1/query",
		"/v1/acl/policy/name/in-snapshot", "/v1/acl/policy/name/in-log", "/v1/acl/auth-method/in-snapshot", "/v1/acl/auth-method/in-log")
	maps.Copy(want.Server, recordAnswers(t, p, "/v1/bridges", "/v1/traffic", "/v1/drains", "/v1/connect/ca/roots", "/v1/etcd/leases",
		"/v1/zookeeper/import?path="+string(want.Import), "/v1/zookeeper/children?path="+string(finished)))
	for i := range want.Etcd {
		maps.Copy(want.Server, recordAnswers(t, p, append(want.Etcd[i].paths(), want.Znodes[i].paths()...)...))
		maps.Copy(want.Server, recordAnswers(t, p, "/v1/health/service/"+string(want.Zoned[i]), "/v1/health/service/"+want.Kubernetes[i].service()))
		maps.Copy(want.Server, recordAnswers(t, p, "/v1/health/service/"+string(want.Shared[i]), "/v1/health/service/"+string(want.Labeled[i])))
		maps.Copy(want.Server, recordAnswers(t, p, "/v1/health/service/"+string(want.Drained[i])))
	}
	want.Unrestored = recordAnswers(t, p, "/v1/etcd/status", "/v1/etcd/keys", "/v1/zookeeper/status", "/v1/zookeeper/sessions")
	want.Secondary = recordAnswers(t, secondary, "/v1/acl/tokens", "/v1/acl/policies", "/v1/acl/roles", "/v1/acl/policy/name/in-snapshot",
		"/v1/acl/policy/name/in-log", "/v1/connect/ca/roots")
	want.Clusters[recordedServer] = awaitIdentity(t, p)
	want.NodeIDs[recordedSecondary] = packData(t, secondary, filepath.Join(folder, "secondary.tar.gz"))
	want.NodeIDs[recordedServer] = packData(t, p, filepath.Join(folder, "server.tar.gz"))

	// Record a restore on a separate server. In the first server's log, a restore would replace the
	// state that its snapshot holds.
	third := recordedSettings(t, recordedRestored, true)
	p = launchBinary(t, path, third, append(serverFlags(t, third, ca, "dc1"),
		"-hcl="+bootstrapACLs, "-hcl="+stores.hcl(), "-hcl="+inZoneA, "-hcl="+inSharedNode, "-hcl="+logOnly)...)
	p.AwaitLeader(t)
	restoreThroughLog(t, p, archive, "restored")
	// The leader starts to time lock delays only within a second of the first session that has one.
	// Use two delays, so that the leader itself ends the second one.
	createLockDelay(t, p, "in-log", 1500*time.Millisecond).awaitEnd(t, p)
	createLockDelay(t, p, "in-log", time.Second).awaitEnd(t, p)
	want.BriefDelay = createLockDelay(t, p, "in-log", briefLockDelay)
	want.Restored = recordAnswers(t, p, "/v1/kv/restored", "/v1/kv/"+want.BriefDelay.Key, "/v1/etcd/status", "/v1/zookeeper/status")
	want.NodeIDs[recordedRestored] = packData(t, p, filepath.Join(folder, "restored.tar.gz"))
	if left := time.Until(want.BriefDelay.Until); left <= 0 {
		t.Fatalf("the brief lock delay ended %s ago; record on a faster machine", -left)
	}

	recordRecovered(t, path, folder, &want)

	prepared := recordedSettings(t, restorer, true)
	prepareWithBinary(t, path, prepared, filepath.Join(folder, "archive.tgz"))
	packDirectory(t, prepared, filepath.Join(folder, "prepared.tar.gz"))

	p = launchBinary(t, path, recordedSettings(t, recordedClient, false))
	eventually(t, readyLimit, "the client agent answers", func(ctx context.Context) error {
		_, err := getAnswer(ctx, p, "/v1/agent/services")
		return err
	})
	sendChanges(t, p, changesOfClient())
	want.LocalExpecting = createExpectingService(t, p, "local")
	want.Client = recordAnswers(t, p, "/v1/agent/checks?filter="+withoutExpecting, "/v1/agent/services")
	want.NodeIDs[recordedClient] = packData(t, p, filepath.Join(folder, "client.tar.gz"))

	text, err := json.MarshalIndent(want, "", " ")
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(folder, "expected.json"), append(text, '\n'), 0o644); err != nil {
		t.Fatal(err)
	}
}

// awaitStoredSnapshot writes a key until a Raft snapshot contains all earlier changes.
func awaitStoredSnapshot(t *testing.T, p *proctest.Agent) {
	t.Helper()
	var first uint64
	eventually(t, settleLimit, "a snapshot is taken", func(ctx context.Context) error {
		sendChanges(t, p, []recordedChange{{"/v1/kv/filler", time.Now().String()}})
		if first == 0 { // the index of a response is not Raft's after a restore
			var self struct {
				Stats struct{ Raft map[string]string }
			}
			if _, err := p.Client.Raw().Query("/v1/agent/self", &self, (&api.QueryOptions{}).WithContext(ctx)); err != nil {
				return err
			}
			if _, err := fmt.Sscan(self.Stats.Raft["last_log_index"], &first); err != nil {
				return err
			}
		}
		found, err := os.ReadDir(filepath.Join(p.DataDir(), "raft", "snapshots"))
		for _, entry := range found {
			var term, index uint64
			if _, err := fmt.Sscanf(entry.Name(), "%d-%d-", &term, &index); err == nil && index >= first && filepath.Ext(entry.Name()) == "" {
				return nil
			}
		}
		return cmp.Or(err, fmt.Errorf("none contains index %d", first))
	})
}

// changesInSnapshot returns the changes that the recorded Raft snapshot contains. There are enough
// of them to trigger a snapshot.
func changesInSnapshot() []recordedChange {
	out := []recordedChange{{"/v1/operator/autopilot/configuration", `{"MaxTrailingLogs":321,"LastContactThreshold":"300ms","ServerStabilizationTime":"3s"}`}}
	for i := range 12 {
		out = append(out, recordedChange{fmt.Sprintf("/v1/kv/%c/%d?flags=%d", 'a'+i%3, i, i), fmt.Sprint("value ", i)})
	}
	for i := range 3 {
		out = append(out, recordedChange{"/v1/catalog/register", fmt.Sprintf(`{"Node":"n%d","Address":"10.1.0.%d","ID":"11111111-2222-4333-8444-00000000000%d","NodeMeta":{"rack":"%d"},
			"Service":{"ID":"w","Service":"web","Port":80,"Tags":["two words"],"Meta":{"k":"ß"},"Weights":{"Passing":9,"Warning":4}},
			"Checks":[{"CheckID":"c","Name":"of the service","ServiceID":"w","Status":"passing"},{"CheckID":"h","Name":"of the node","Status":"passing"}]}`, i, i, i, i)})
	}
	return append(out, recordedChange{"/v1/kv/empty", ""}, recordedChange{"/v1/kv/b/ü", "\x00\xff"}, recordedChange{"/v1/kv/last", "1"}, recordedChange{"/v1/kv/last", "2"}, recordedChange{"/v1/kv/last", "3"})
}

// changesBehindSnapshot returns the changes that follow the recorded Raft snapshot in the log. Some
// of them modify or delete data that is in the snapshot.
func changesBehindSnapshot() []recordedChange {
	return []recordedChange{
		{"/v1/kv/a/0?flags=7", "changed"},
		{"/v1/txn", `[{"KV":{"Verb":"delete","Key":"a/3"}},{"KV":{"Verb":"delete-tree","Key":"c/"}},{"KV":{"Verb":"set","Key":"b/new","Value":"bg=="}}]`},
		{"/v1/catalog/register", `{"Node":"n1","Address":"10.1.0.9","Check":{"CheckID":"c","Name":"of the service","ServiceID":"w","Status":"critical","Output":"gone"}}`},
		{"/v1/catalog/deregister", `{"Node":"n2"}`},
		{"/v1/agent/service/register", `{"Name":"own","Port":9000,"Check":{"CheckID":"own-ttl","TTL":"876000h"}}`},
		{"/v1/agent/check/warn/own-ttl?note=so%20so", ""},
	}
}

// changesOfClient returns the registrations and check results of the recorded client agent. The
// checks have a TTL of a hundred years, so that their statuses do not expire.
func changesOfClient() []recordedChange {
	return []recordedChange{
		{"/v1/agent/service/register", `{"ID":"web/1 a","Name":"web","Port":80,"Address":"10.2.0.1","Tags":["two words"],"EnableTagOverride":true,
			"Checks":[{"CheckID":"pass","TTL":"876000h"},{"CheckID":"fail","TTL":"876000h"},{"CheckID":"none","TTL":"876000h"}]}`},
		{"/v1/agent/check/pass/pass?note=said%20pass", ""},
		{"/v1/agent/check/fail/fail?note=said%20fail", ""},
		{"/v1/agent/service/register", `{"Name":"away","Port":82}`},
		{"/v1/agent/service/maintenance/away?enable=true&reason=moves", ""},
		{"/v1/agent/maintenance?enable=true&reason=new%20disk", ""},
	}
}

// sendChanges sends each change to the agent as a PUT request, in order.
func sendChanges(t *testing.T, p *proctest.Agent, changes []recordedChange) {
	t.Helper()
	for _, c := range changes {
		sendChange(t, p, http.MethodPut, c)
	}
}

func sendChange(t *testing.T, p *proctest.Agent, method string, c recordedChange) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, "http://"+p.Address()+c.path, strings.NewReader(c.body))
	if err != nil {
		t.Fatal(err)
	}
	reply, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	text, _ := io.ReadAll(reply.Body) // the body explains a rejection
	reply.Body.Close()
	if reply.StatusCode != http.StatusOK {
		t.Fatalf("%s: %s: %s", c.path, reply.Status, text)
	}
}

// recordAnswers reads each HTTP path from the agent, and returns the responses by path.
func recordAnswers(t *testing.T, p *proctest.Agent, paths ...string) map[string]recordedAnswer {
	t.Helper()
	out := map[string]recordedAnswer{}
	for _, path := range paths {
		a, err := getAnswer(t.Context(), p, path)
		if err != nil {
			t.Fatalf("%s: %v", path, err)
		}
		out[path] = a
	}
	return out
}

// packData stops the agent, packs its data directory and returns its node's ID.
func packData(t *testing.T, p *proctest.Agent, file string) string {
	t.Helper()
	p.Stop(t, syscall.SIGTERM)
	packDirectory(t, p.Config, file)
	return strings.TrimSpace(readPage(t, filepath.Join(p.DataDir(), "node-id")))
}

// packDirectory writes a data directory to a gzipped tar file. It omits three files:
//
//   - the lock file;
//   - the time at which the server last ran, because a server that was stopped for too long refuses
//     to start;
//   - the WAN members, because other tests may use their ports.
func packDirectory(t *testing.T, s *proctest.Config, file string) {
	t.Helper()
	var packed bytes.Buffer
	zip := gzip.NewWriter(&packed)
	out := tar.NewWriter(zip)
	left := []string{"data/lock", "data/server_metadata.json", "data/serf/remote.snapshot"}
	folder := os.DirFS(s.Dir)
	err := fs.WalkDir(folder, "data", func(path string, d fs.DirEntry, err error) error {
		if err != nil || slices.Contains(left, path) {
			return err
		}
		if d.IsDir() {
			return out.WriteHeader(&tar.Header{Typeflag: tar.TypeDir, Name: path + "/", Mode: 0o700})
		}
		b, err := fs.ReadFile(folder, path)
		if err != nil {
			return err
		}
		if err := out.WriteHeader(&tar.Header{Typeflag: tar.TypeReg, Name: path, Mode: 0o600, Size: int64(len(b))}); err != nil {
			return err
		}
		_, err = out.Write(b)
		return err
	})
	if err = errors.Join(err, out.Close(), zip.Close()); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(file, packed.Bytes(), 0o644); err != nil {
		t.Fatal(err)
	}
}
