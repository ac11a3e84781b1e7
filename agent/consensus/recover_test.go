package consensus

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestParsePeers(t *testing.T) {
	for _, c := range []struct {
		text string
		want []Peer
		err  string // text that the error must contain
	}{
		{`[{"id":"a","address":"10.0.0.1:8300","non_voter":false},{"id":"b","address":"x","non_voter":true}]`, []Peer{{ID: "a", Voter: true}, {ID: "b"}}, ""},
		{"\uFEFF" + `[{"id":"a"}]` + "\r\n", []Peer{{ID: "a", Voter: true}}, ""},
		{`[{"id":"a"}]`, []Peer{{ID: "a", Voter: true}}, ""},
		{`[{"address":"10.0.0.1:8300"}]`, nil, `entry 1 (address "10.0.0.1:8300") has no id`},
		{`[{"id":"a"},{"id":"","address":"10.0.0.2:8300"}]`, nil, `entry 2 (address "10.0.0.2:8300") has no id`},
		{`["10.0.0.1:8300"]`, nil, "entry 1 is not an object"},
		{`[{"id":"a","voter":true}]`, nil, "voter"},
		{`[{"id":7}]`, nil, "entry 1 is not an object"},
		{`[{"id":"a"},{"id":"a"}]`, nil, `names server "a" twice`},
		{`[{"id":"a","non_voter":true}]`, nil, "lists no voter"},
		{`[]`, nil, "lists no voter"},
		{``, nil, "not a JSON array"},
		{`{"id":"a"}`, nil, "not a JSON array"},
		{`[{"id":"a"}] more`, nil, "not a JSON array"},
		{"[" + strings.Repeat(`{"id":"a"},`, maxPeers) + `{"id":"b"}]`, nil, "1001 servers, the limit is 1000"},
	} {
		got, err := parsePeers([]byte(c.text))
		if c.err == "" {
			if err != nil || !reflect.DeepEqual(got, c.want) {
				t.Errorf("%.60s: %v, %v", c.text, got, err)
			}
		} else if err == nil || !strings.Contains(err.Error(), c.err) {
			t.Errorf("%.60s: %v, want %q", c.text, err, c.err)
		}
	}
}

// For any input, parsePeers returns either a valid configuration or an error.
func FuzzParsePeers(f *testing.F) {
	f.Add([]byte(`[{"id":"a","address":"10.0.0.1:8300","non_voter":false}]`))
	f.Add([]byte(`["10.0.0.1:8300"]`))
	f.Add([]byte(`[{"id":"a"},{"id":"a"}]`))
	f.Fuzz(func(t *testing.T, data []byte) {
		peers, err := parsePeers(data)
		if err != nil {
			return
		}
		if err := checkPeers(peers); err != nil {
			t.Error(err)
		}
	})
}

// With a peers file, the last survivor of three servers continues alone, and keeps every entry of
// its log. Its stored data can be inspected beforehand.
func TestRecovery(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		m := gather(t, dir, three...)
		leader := m.leader()
		apply(t, leader.Node, 3)
		if err := leader.TakeSnapshot(context.Background()); err != nil {
			t.Fatal(err)
		}
		apply(t, leader.Node, 2)
		m.agree(5, m.all...)
		left := m.others(leader)[0]
		term := left.raft.CurrentTerm()
		if _, err := Inspect(left.cfg.Dir); !errors.Is(err, ErrLocked) {
			t.Errorf("inspecting a server that runs: %v", err)
		}
		m.stop()
		for _, one := range m.all {
			in, err := Inspect(one.cfg.Dir)
			if err != nil {
				t.Fatal(err)
			}
			if in.Term != term || in.LastTerm != term || in.LastIndex < 7 || len(in.Peers) != 3 || in.PeersIndex != 1 || in.Uninitialized {
				t.Errorf("%s has stored %+v", one.cfg.ID, in)
			}
			if one == leader && (in.SnapshotIndex == 0 || in.SnapshotTerm != term) {
				t.Errorf("%s has stored %+v", one.cfg.ID, in)
			}
		}
		m.all = []*member{left}
		text := fmt.Sprintf(`[{"id":%q,"address":"10.0.0.1:8300"}]`, left.cfg.ID)
		if err := os.WriteFile(filepath.Join(left.cfg.Dir, PeersFile), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		m.start(left)
		m.leader()
		if _, count := left.machine.state(); count != 5 {
			t.Errorf("%d of 5 numbers", count)
		}
		apply(t, left.Node, 1)
		if peers := left.Peers(); len(peers) != 1 {
			t.Errorf("peers %v", peers)
		}
		if _, err := os.Stat(filepath.Join(left.cfg.Dir, PeersFile)); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("the peers file is still there: %v", err)
		}
		if data, err := os.ReadFile(filepath.Join(left.cfg.Dir, peersInfo)); err != nil || !strings.Contains(string(data), PeersFile) {
			t.Errorf("%s, %v", data, err)
		}
		stop(t, left.Node)
		m.start(left)
		m.leader()
		if _, count := left.machine.state(); count != 6 {
			t.Errorf("after a restart %d of 6 numbers", count)
		}
		m.stop()
	})
}

// An unusable peers file keeps the server from starting, and the error names the file.
func TestBadPeersFile(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ name, text, want string }{
		{"no id", `[{"address":"10.0.0.1:8300"}]`, "has no id"},
		{"not JSON", `a, b`, "not a JSON array"},
		{"several servers", `[{"id":"a"},{"id":"b"}]`, "only one can begin"},
		{"nothing to recover", `[{"id":"a"}]`, "no Raft data"},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "raft")
			n := open(t, alone(dir, new(counter)))
			if c.name != "nothing to recover" {
				bootstrap(t, n)
			}
			stop(t, n)
			path := filepath.Join(dir, PeersFile)
			if err := os.WriteFile(path, []byte(c.text), 0o600); err != nil {
				t.Fatal(err)
			}
			_, err := Open(alone(dir, new(counter)))
			if err == nil || !strings.Contains(err.Error(), path) || !strings.Contains(err.Error(), c.want) {
				t.Errorf("Open: %v, want it to name %s and say %q", err, path, c.want)
			}
			if _, err := os.Stat(path); err != nil {
				t.Errorf("the peers file is gone: %v", err)
			}
		})
	}
}

// A leader does not adopt a new configuration that it has failed to store.
func TestConfigurationCannotBeStored(t *testing.T) {
	t.Parallel()
	several(t, three, func(t *testing.T, m *members) {
		leader := m.leader()
		apply(t, leader.Node, 1)
		gone := m.others(leader)[0]
		leader.disk.fail(errDisk, nil)
		change := begin(func() error { return leader.RemoveServer(t.Context(), gone.cfg.ID) })
		m.until("it does not lead", 3*time.Second, func() bool { return !leader.Leading() && leader.Fault() != nil })
		next := m.leader(m.others(leader)...)
		apply(t, next.Node, 1)
		if got := len(leader.Peers()); got != 3 {
			t.Errorf("the old leader knows %d servers", got)
		}
		leader.disk.fail(nil, nil)
		m.agree(2, m.all...)
		<-change
		m.until("all have three servers", 5*time.Second, func() bool {
			for _, one := range m.all {
				if len(one.Peers()) != 3 {
					return false
				}
			}
			return true
		})
	})
}

// A follower that has truncated its log, and then cannot store the replacement entries, resumes by
// itself when its disk recovers.
func TestFollowerCutsAndCannotStore(t *testing.T) {
	t.Parallel()
	several(t, three, func(t *testing.T, m *members) {
		leader := m.leader()
		apply(t, leader.Node, 1)
		m.agree(1, m.all...)
		m.net.Isolate(leader.cfg.ID)
		for range 3 { // entries that no other server receives
			begin(func() error { _, err := leader.Apply(t.Context(), number(1000), ApplyOptions{}); return err })
		}
		next := m.leader(m.others(leader)...)
		apply(t, next.Node, 2)
		leader.disk.fail(errDisk, nil)
		m.net.Heal()
		m.until("it cannot store", 10*time.Second, func() bool { return leader.Fault() != nil })
		time.Sleep(5 * BaseTimeout)
		apply(t, next.Node, 1)
		leader.disk.fail(nil, nil)
		m.agree(4, m.all...)
		if sum, _ := leader.machine.state(); sum >= 1000 {
			t.Errorf("the sum is %d", sum)
		}
	})
}

var errDisk = errors.New("input/output error")
