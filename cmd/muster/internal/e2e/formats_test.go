package e2e

import (
	"archive/tar"
	"cmp"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/agent/certs/certstest"
	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

// sharedFolder is a directory outside the repository that holds data of released versions. The
// variable is read before TestMain clears such environment variables.
var sharedFolder = os.Getenv("MUSTER_SHARED")

// recorded holds the responses that a released version gave for the data that it wrote. See
// testdata/formats/README.md.
type recorded struct {
	Server  map[string]recordedAnswer `json:"server"`
	Client  map[string]recordedAnswer `json:"client"`
	NodeIDs map[string]string         `json:"node_ids"`
	Objects []objectSet               `json:"objects,omitempty"` // since disk format 2

	// Recordings have the following fields since release 0.3.
	Unrestored map[string]recordedAnswer `json:"unrestored,omitempty"` // the server's responses that a restore changes
	Secondary  map[string]recordedAnswer `json:"secondary,omitempty"`
	Etcd       []etcdSet                 `json:"etcd,omitempty"`
	Znodes     []znodeSet                `json:"znodes,omitempty"`
	Delays     []lockDelay               `json:"delays,omitempty"`
	Rows       map[string]int            `json:"rows,omitempty"` // of the snapshot file, by type

	// Recordings have the following fields since release 0.4.
	Batches    []concurrentWrites        `json:"batches,omitempty"`
	Zoned      []zonedService            `json:"zoned,omitempty"`
	Kubernetes []kubernetesBridge        `json:"kubernetes,omitempty"`
	Import     subtreeImport             `json:"import,omitempty"`
	Restored   map[string]recordedAnswer `json:"restored,omitempty"`   // the responses of the server that restored the snapshot file
	BriefDelay lockDelay                 `json:"brief_delay,omitzero"` // is pending on that server

	// Recordings have the following fields since release 0.5.
	Shared   []sharedService  `json:"shared,omitempty"`
	Percents []percentService `json:"percents,omitempty"`
	Claims   []nameClaim      `json:"claims,omitempty"`

	// Recordings have the following fields since release 0.6.
	Labeled   []labeledService          `json:"labeled,omitempty"`
	Recovered map[string]recordedAnswer `json:"recovered,omitempty"` // the responses of the server that was recovered
	Cache     *recordedCache            `json:"cache,omitempty"`

	// Recordings have the following fields since release 0.7.
	Drained         []drainedService   `json:"drained,omitempty"`
	SharedExpecting []expectingService `json:"shared_expecting,omitempty"`
	LocalExpecting  expectingService   `json:"local_expecting,omitempty"` // is registered at the client agent

	// Recordings have the following fields since release 0.8.
	Clusters  map[string]clusterIdentity `json:"clusters,omitempty"` // of the servers that were recovered, by name
	Deletions *recordedDeletions         `json:"deletions,omitempty"`

	// Recordings have Notes since release 0.9.
	Notes *recordedNotes `json:"notes,omitempty"`

	// Recordings have Hosts since release 0.10.
	Hosts *recordedHosts `json:"hosts,omitempty"`

	// HasResults is set in recordings since release 0.12, which saves the results of configured
	// checks.
	HasResults bool `json:"has_results,omitempty"`

	// HasIdentities is set in recordings since release 0.13, which saves each result with the
	// identity of its check.
	HasIdentities bool `json:"has_identities,omitempty"`

	// HasNamedPorts is set in recordings since release 0.15.
	HasNamedPorts bool `json:"has_named_ports,omitempty"`
}

func (r recorded) hasProtocol8() bool { return r.Import != "" }

func (r recorded) hasProtocol11() bool { return len(r.Drained) > 0 }

func (r recorded) hasStores() bool { return len(r.Etcd) > 0 }

// fixtureServer is a server with the features that a recording needs.
type fixtureServer struct {
	*proctest.Agent
	stores   storePorts
	ca       *certstest.Pair
	launched time.Time
}

func (r recorded) startServer(t *testing.T, s *proctest.Config, acls string, flags ...string) fixtureServer {
	t.Helper()
	p := fixtureServer{launched: time.Now()}
	if len(r.Objects) > 0 {
		flags = append(flags, "-hcl="+acls)
	}
	if r.hasStores() {
		p.stores, p.ca = newStorePorts(t), certstest.NewAuthority(t, "fixture")
		flags = append(append(flags, serverFlags(t, s, p.ca, "dc1")...), "-hcl="+p.stores.hcl())
	}
	if r.hasProtocol8() {
		flags = append(flags, "-hcl="+inZoneA)
	}
	if len(r.Shared) > 0 {
		flags = append(flags, "-hcl="+inSharedNode)
	}
	p.Agent = startServer(t, s, flags...)
	if len(r.Objects) > 0 {
		awaitAuthorizedRead(t, p.Agent)
	}
	return p
}

// use checks that the recorded objects still work, and changes them.
func (r recorded) use(t *testing.T, p fixtureServer, restored bool) {
	t.Helper()
	for _, delay := range r.Delays {
		if r.hasProtocol8() && !restored { // a new leader restarts it
			delay.Until = p.launched.Add(longestLockDelay)
		}
		delay.use(t, p.Agent)
	}
	for _, set := range r.Objects {
		set.use(t, p.Agent)
	}
	for _, set := range r.Etcd {
		set.use(t, p.Agent, p.stores, restored)
	}
	for _, set := range r.Znodes {
		set.use(t, p.Agent, p.stores, restored)
	}
	for _, writes := range r.Batches {
		writes.use(t, p.stores)
	}
	for _, service := range r.Zoned {
		service.use(t, p.Agent)
	}
	for _, bridge := range r.Kubernetes {
		bridge.use(t, p.Agent)
	}
	for _, service := range r.Shared {
		service.use(t, p.Agent)
	}
	for _, service := range r.Percents {
		service.use(t, p.Agent)
	}
	for _, claim := range r.Claims {
		claim.use(t, p.Agent)
	}
	for _, service := range r.Labeled {
		service.use(t, p.Agent)
	}
	for _, service := range r.Drained {
		service.use(t, p.Agent)
	}
	for _, service := range r.SharedExpecting {
		service.use(t, p.Agent)
	}
	if r.hasProtocol8() {
		r.Import.finish(t, p.Agent, p.stores, importedZxid)
	}
	if r.hasStores() {
		checkAutoEncrypt(t, p.Agent, p.ca)
	}
}

// snapshotRows returns the number of rows of each type that a binary finds in a snapshot file.
func snapshotRows(t *testing.T, binary, file string) map[string]int {
	t.Helper()
	got := resultOf(t, exec.Command(binary, "snapshot", "inspect", "-format=json", file))
	if got.Code != 0 {
		t.Fatal(got.Err)
	}
	type stat struct {
		Name  string
		Count int
	}
	rows := map[string]int{}
	for _, s := range clitest.DecodeJSON[struct{ Stats []stat }](t, got.Out).Stats {
		rows[s.Name] = s.Count
	}
	return rows
}

type recordedAnswer struct {
	Body  any    `json:"body"`
	Index uint64 `json:"index,omitempty"`
}

// Names of the agents whose data is recorded.
const (
	recordedServer    = "fixture-server"
	recordedClient    = "fixture-client"
	recordedSecondary = "fixture-secondary"
	recordedRestored  = "fixture-restored"
	recordedRecovered = "fixture-recovered"
	recordedDeleting  = "fixture-deleting"
	recordedFormer    = "fixture-former"
	recordedSuccessor = "fixture-successor"
	recordedMoving    = "fixture-moving"
	restorer          = "restorer" // has no data, and restores the archive
)

// TestFormats opens the data directories and the snapshot file that each release wrote.
func TestFormats(t *testing.T) {
	t.Parallel()
	// The recordings name the addresses of these servers, which keep no state.
	startKubernetesStub(t, recordedKubernetesAddress)
	startCheckTarget(t, false)
	t.Run("testdata", func(t *testing.T) {
		for _, r := range releases(t) {
			t.Run(r.commit, func(t *testing.T) {
				dir := filepath.Join("testdata", "formats", r.commit)
				if _, err := os.Stat(dir); err != nil {
					t.Fatalf("release %s in packaging/releases.txt has no fixture: %v; testdata/formats/README.md says how to record it", r.version, err)
				}
				openRecorded(t, dir)
			})
		}
	})
	t.Run("shared", func(t *testing.T) {
		shared := cmp.Or(sharedFolder, filepath.Join(sourceTop, "..", "shared"))
		files, err := filepath.Glob(filepath.Join(shared, "formats", "*", "expected.json"))
		if err != nil {
			t.Fatal(err)
		}
		if len(files) == 0 {
			t.Skipf("there is no recorded data in %s (MUSTER_SHARED names the directory)", shared)
		}
		for _, file := range files {
			dir := filepath.Dir(file)
			t.Run(filepath.Base(dir), func(t *testing.T) { openRecorded(t, dir) })
		}
	})
}

func openRecorded(t *testing.T, folder string) {
	text, err := os.ReadFile(filepath.Join(folder, "expected.json"))
	if err != nil {
		t.Fatal(err)
	}
	// Releases up to 0.4 did not scale the warning weight with the weight of a traffic policy.
	text = regexp.MustCompile(`("Passing": *95,\s*"Warning": *)1\b`).ReplaceAll(text, []byte("${1}95"))
	want := clitest.DecodeJSON[recorded](t, string(text))
	t.Parallel()
	if want.hasProtocol8() {
		t.Run("restored server", func(t *testing.T) {
			t.Parallel()
			openRestored(t, folder, want)
		})
	}
	if want.hasProtocol11() {
		t.Run("prepared directory", func(t *testing.T) {
			t.Parallel()
			openPrepared(t, unpackedSettings(t, filepath.Join(folder, "prepared.tar.gz"), restorer, true), want)
		})
	}
	if want.Cache != nil {
		t.Run("discovery cache and recovered server", func(t *testing.T) {
			t.Parallel()
			openRecovered(t, folder, want)
		})
	}
	if want.Deletions != nil {
		t.Run("server with deletions", func(t *testing.T) {
			t.Parallel()
			want.Deletions.open(t, folder, want.NodeIDs[recordedDeleting])
		})
		t.Run("archive with deletions", func(t *testing.T) {
			t.Parallel()
			want.Deletions.restore(t, folder)
		})
	}
	if want.Notes != nil {
		for name, open := range map[string]func(*testing.T, string){
			"renamed checks and TTL reports": want.Notes.openChecks,
			"removed services":               openRemovals,
			"records of a recovery":          want.Notes.openReplacement,
		} {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				open(t, folder)
			})
		}
	}
	if want.HasResults {
		t.Run("results and declared tags", func(t *testing.T) {
			t.Parallel()
			openResults(t, folder)
		})
	}
	if want.HasNamedPorts {
		t.Run("named ports", func(t *testing.T) {
			t.Parallel()
			openNamedPorts(t, folder)
		})
	}
	if want.HasIdentities {
		t.Run("results of reordered checks", func(t *testing.T) {
			t.Parallel()
			openIdentities(t, folder)
		})
	}
	if want.Hosts != nil {
		t.Run("copied and moved server", func(t *testing.T) {
			t.Parallel()
			want.Hosts.openMoves(t, folder)
		})
		t.Run("TTL reports after a reboot", func(t *testing.T) {
			t.Parallel()
			openAfterReboot(t, folder)
		})
	}
	t.Run("server", func(t *testing.T) {
		t.Parallel()
		p := want.startServer(t, unpackedSettings(t, filepath.Join(folder, "server.tar.gz"), recordedServer, true), recordedACLs)
		all := maps.Clone(want.Server)
		maps.Copy(all, want.Unrestored)
		expectAnswers(t, p.Agent, all, want.NodeIDs[recordedServer], nil)
		want.expectIdentity(t, p.Agent, recordedServer)
		want.use(t, p, false)
	})
	t.Run("client", func(t *testing.T) {
		t.Parallel()
		p := launch(t, unpackedSettings(t, filepath.Join(folder, "client.tar.gz"), recordedClient, false))
		expectAnswers(t, p, want.Client, want.NodeIDs[recordedClient], nil)
		if want.hasProtocol11() {
			want.LocalExpecting.use(t, p)
		}
	})
	archive := filepath.Join(folder, "archive.tgz")
	if want.hasStores() {
		t.Run("secondary", func(t *testing.T) {
			t.Parallel()
			openSecondary(t, folder, want)
		})
		t.Run("archive rows", func(t *testing.T) {
			if got := snapshotRows(t, binary(t), archive); !maps.Equal(got, want.Rows) {
				t.Errorf("the rows are %v, and were %v", got, want.Rows)
			}
		})
	}
	t.Run("archive as a new server", func(t *testing.T) {
		t.Parallel()
		s := proctest.NewConfig(t, "")
		prepareFromSnapshot(t, s, archive)
		openPrepared(t, s, want)
	})
	for name, restore := range map[string]func(t *testing.T, p *proctest.Agent){
		"archive by command": func(t *testing.T, p *proctest.Agent) {
			muster(t, p, "snapshot", "restore", archive).Check(t, clitest.Want{Out: "Restored snapshot\n", Err: "in another cluster"})
		},
		"archive by HTTP": func(t *testing.T, p *proctest.Agent) {
			f, err := os.Open(archive)
			if err != nil {
				t.Fatal(err)
			}
			defer f.Close()
			if err := p.Client.Snapshot().Restore(nil, f); err != nil {
				t.Fatal(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			// Give the server a node name that the snapshot does not contain. An agent removes from
			// its own node all instances that it did not register itself.
			p := want.startServer(t, proctest.NewConfig(t, ""), bootstrapACLs, "-node="+restorer)
			restore(t, p.Agent)
			expectAnswers(t, p.Agent, want.Server, "", func(path string, body any) any { return withoutOwn(body, restorer) })
			want.use(t, p, true)
		})
	}
}

// prepareFromSnapshot makes a new server start from a snapshot file.
func prepareFromSnapshot(t *testing.T, s *proctest.Config, file string) {
	t.Helper()
	prepareWithBinary(t, binary(t), s, file)
}

func prepareWithBinary(t *testing.T, binary string, s *proctest.Config, file string) {
	t.Helper()
	if err := os.MkdirAll(s.DataDir(), 0o700); err != nil {
		t.Fatal(err)
	}
	if got := resultOf(t, exec.Command(binary, "operator", "raft", "recover", "-snapshot="+file, "-write", s.DataDir())); got.Code != 0 {
		t.Fatalf("cannot prepare the server: %+v", got)
	}
}

// openPrepared starts a server whose directory was prepared from the snapshot file. It must elect itself, although it
// expects two more servers, and have the file's data.
func openPrepared(t *testing.T, s *proctest.Config, want recorded) {
	p := want.startServer(t, s, recordedACLs, "-node="+restorer, "-bootstrap-expect=3")
	expectAnswers(t, p.Agent, want.Server, "", func(path string, body any) any { return withoutOwn(body, restorer) })
	if source, ok := want.Clusters[recordedServer]; ok {
		if got := awaitIdentity(t, p.Agent); got.Predecessor != source.ID {
			t.Errorf("the cluster is %+v, want the predecessor %s", got, source.ID)
		}
	}
	want.Delays = nil // a recovery restarts them, for the time that was left in the snapshot
	want.use(t, p, true)
}

// openRestored starts a server whose log holds a restore, and after it a lock delay that has yet to end.
func openRestored(t *testing.T, folder string, want recorded) {
	p := want.startServer(t, unpackedSettings(t, filepath.Join(folder, "restored.tar.gz"), recordedRestored, true), recordedACLs)
	expectAnswers(t, p.Agent, want.Restored, want.NodeIDs[recordedRestored], nil)
	delay := want.BriefDelay
	delay.Until = p.launched.Add(briefLockDelay) // a new leader restarts it
	delay.awaitEnd(t, p.Agent)
	want.use(t, p, true)
}

// briefLockDelay is the length of a recorded lock delay whose end a test can wait for.
const briefLockDelay = 2 * time.Second

// unpackedSettings returns the configuration of an agent whose data directory is unpacked from the
// file packed. It replaces the recorded boot ID with the current one, so that the agent does not
// detect a reboot.
func unpackedSettings(t *testing.T, packed, name string, server bool) *proctest.Config {
	t.Helper()
	s := recordedSettings(t, name, server)
	if err := unpack(packed, s.Dir); err != nil {
		t.Fatal(err)
	}
	replaceBoot(t, s, currentBoot())
	return s
}

// recordedSettings returns the configuration for an agent whose data is recorded.
func recordedSettings(t *testing.T, name string, server bool) *proctest.Config {
	t.Helper()
	s := proctest.NewConfig(t, "")
	text := fmt.Sprintf(`
node_name = %q
bind_addr = "127.0.0.1"
data_dir = %q
ports { http = %d dns = %d server = %d serf_lan = %d serf_wan = -1 }
`, name, s.DataDir(), s.Ports.HTTP, s.Ports.DNS, s.Ports.Server, s.Ports.LAN)
	if server {
		text += `
server = true
bootstrap_expect = 1
performance { raft_multiplier = 1 }
raft_snapshot_threshold = 20
raft_snapshot_interval = "500ms"
raft_trailing_logs = 5
`
	}
	if err := os.WriteFile(s.File(), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return s
}

// expectAnswers waits until the agent gives each response in want, with at least the recorded
// index. If id is not empty, the agent must have that node ID. If adjusted is not nil, it selects
// the part of each body to compare.
func expectAnswers(t *testing.T, p *proctest.Agent, want map[string]recordedAnswer, id string, adjusted func(path string, body any) any) {
	t.Helper()
	if len(want) == 0 {
		t.Fatal("nothing is expected")
	}
	for path, w := range want {
		if adjusted != nil && strings.HasPrefix(path, "/v1/agent/") {
			continue // a snapshot file does not contain this data
		}
		eventually(t, settleLimit, path+" answers as it did", func(ctx context.Context) error {
			got, err := getAnswer(ctx, p, path)
			if err != nil {
				return err
			}
			before := w.Body
			if adjusted != nil {
				got.Body, before = adjusted(path, got.Body), adjusted(path, before)
			}
			if path == "/v1/agent/checks" {
				clearNewOutput(got.Body, before)
			}
			if path == "/v1/drains" {
				clearNewIndexes(got.Body, before)
			}
			if !reflect.DeepEqual(got.Body, before) {
				return fmt.Errorf("the answer is\n%v\nand was\n%v", got.Body, before)
			}
			if got.Index < w.Index {
				return fmt.Errorf("the index is %d and was %d", got.Index, w.Index)
			}
			return nil
		})
	}
	if id == "" {
		return
	}
	self, err := p.Client.Agent().Self()
	if err != nil {
		t.Fatal(err)
	}
	if got := self["Config"]["NodeID"]; got != id {
		t.Errorf("the node's ID is %v, and was %s", got, id)
	}
}

// clearNewOutput clears, in checks, the output of each HTTP or TCP check that has no output in
// recorded. Such a check had not run at the time of the recording, but runs when the agent starts.
func clearNewOutput(checks, recorded any) {
	now, _ := checks.(map[string]any)
	before, _ := recorded.(map[string]any)
	for id := range before {
		old, _ := before[id].(map[string]any)
		if check, ok := now[id].(map[string]any); ok && old["Output"] == "" && (old["Type"] == "http" || old["Type"] == "tcp") {
			check["Output"] = ""
		}
	}
}

// clearNewIndexes removes ModifyIndex from each drain that lacks the field in recorded. Releases up
// to 0.17 did not list that field.
func clearNewIndexes(drains, recorded any) {
	now, _ := drains.([]any)
	before, _ := recorded.([]any)
	for i := range min(len(now), len(before)) {
		old, _ := before[i].(map[string]any)
		if drain, ok := now[i].(map[string]any); ok && old["ModifyIndex"] == nil {
			delete(drain, "ModifyIndex")
		}
	}
}

// getAnswer sends a GET request for path to the agent, and returns the response.
func getAnswer(ctx context.Context, p *proctest.Agent, path string) (recordedAnswer, error) {
	var a recordedAnswer
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+p.Address()+path, nil)
	if err != nil {
		return a, err
	}
	reply, err := http.DefaultClient.Do(r)
	if err != nil {
		return a, err
	}
	defer reply.Body.Close()
	text, err := io.ReadAll(reply.Body)
	if err != nil {
		return a, err
	}
	if reply.StatusCode != http.StatusOK {
		return a, fmt.Errorf("%s: %s", reply.Status, text)
	}
	if index := reply.Header.Get("X-Consul-Index"); index != "" {
		if _, err := fmt.Sscan(index, &a.Index); err != nil {
			return a, err
		}
	}
	return a, json.Unmarshal(text, &a.Body)
}

// withoutOwn removes the rows of the given node from a JSON list. Callers pass the node of the
// server that restored the snapshot, which adds rows for itself.
func withoutOwn(body any, node string) any {
	list, ok := body.([]any)
	if !ok {
		return body
	}
	out := []any{}
	for _, row := range list {
		if fields, ok := row.(map[string]any); !ok || fields["Node"] != node {
			out = append(out, row)
		}
	}
	return out
}

// unpack writes the files of a gzipped tar below a folder.
func unpack(packed, folder string) error {
	f, err := os.Open(packed)
	if err != nil {
		return err
	}
	defer f.Close()
	zip, err := gzip.NewReader(f)
	if err != nil {
		return err
	}
	for files := tar.NewReader(zip); ; {
		head, err := files.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		path := filepath.Join(folder, filepath.FromSlash(head.Name))
		if head.Typeflag == tar.TypeDir {
			err = os.MkdirAll(path, 0o700)
		} else {
			err = unpackFile(files, path)
		}
		if err != nil {
			return err
		}
	}
}

func unpackFile(from io.Reader, path string) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(f, from)
	return errors.Join(err, f.Close())
}
