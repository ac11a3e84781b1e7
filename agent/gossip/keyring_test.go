package gossip

import (
	"bytes"
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

var (
	oldKey = bytes.Repeat([]byte{1}, 16)
	newKey = bytes.Repeat([]byte{2}, 32)
)

// sealed returns an option that sets a pool's gossip key, VerifyIncoming and VerifyOutgoing.
func sealed(key []byte, incoming, outgoing bool) func(*Config) {
	return func(cfg *Config) { cfg.Key, cfg.VerifyIncoming, cfg.VerifyOutgoing = key, incoming, outgoing }
}

// keeping returns an option that gives a pool a keyring file in the given directory.
func keeping(folder string) func(*Config) {
	return func(cfg *Config) { cfg.KeyringPath = filepath.Join(folder, cfg.Self.Name, "local.keyring") }
}

// changeKeys applies a keyring operation to all members, and returns the errors of the members that
// failed.
func (n *node) changeKeys(change KeyChange, key []byte) string {
	n.t.Helper()
	var refused []string
	holders := n.ChangeKeys(context.Background(), change, key)
	for _, h := range holders {
		if h.Err != nil {
			refused = append(refused, h.Name+": "+h.Err.Error())
		}
	}
	if len(holders) != len(n.Members()) {
		n.wrong("%d members of %d were asked", len(holders), len(n.Members()))
	}
	return strings.Join(refused, "\n")
}

func TestRotationOfKeys(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t testing.TB) {
		folder := t.TempDir()
		nodes := cluster(t, 5, 3, sealed(oldKey, true, true), keeping(folder))
		authorizer := nodes[4] // a client agent
		if got := authorizer.changeKeys(UseKey, newKey); strings.Count(got, "Requested key is not in the keyring") != 5 {
			t.Errorf("a key that nobody has: %s", got)
		}
		if got := authorizer.changeKeys(InstallKey, newKey[:5]); strings.Count(got, "the key has 5 bytes") != 5 {
			t.Errorf("a short key: %s", got)
		}
		for _, step := range []struct {
			change KeyChange
			key    []byte
		}{{InstallKey, newKey}, {UseKey, newKey}, {RemoveKey, oldKey}} {
			if refused := authorizer.changeKeys(step.change, step.key); refused != "" {
				authorizer.wrong("step %d: %s", step.change, refused)
			}
		}
		if got := authorizer.changeKeys(RemoveKey, newKey); strings.Count(got, "Removing the primary key is not allowed") != 5 {
			t.Errorf("the primary key: %s", got)
		}
		for _, n := range nodes {
			n.never(50*time.Millisecond, "somebody is lost", func() bool {
				for _, m := range n.Members() {
					if m.Status != Alive {
						return true
					}
				}
				return false
			})
			if got := n.Keys().Keys; len(got) != 1 || !bytes.Equal(got[0], newKey) {
				t.Errorf("%s has %d keys", n.name, len(got))
			}
		}
		// After a restart, the keyring file takes precedence over the key in the configuration.
		nodes[4].kill()
		nodes[0].waitAll(maxWait, Failed, nodes[4])
		again := open(t, 4, sealed(oldKey, true, true), keeping(folder))
		again.join(nodes[0])
		nodes[0].waitAll(maxWait, Alive, again)
		if !again.log.has("ignoring the encrypt setting") {
			t.Error("nothing was said of the key that does not count")
		}
		if strings.Contains(again.log.String(), "AQEBAQ") || strings.Contains(again.log.String(), "AgICAg") {
			t.Error("a key is in the log")
		}
	})
}

// A key cannot become the primary key while a member lacks it, because that member would be cut
// off.
func TestNoKeyIsUsedThatSomebodyLacks(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t testing.TB) {
		nodes := cluster(t, 3, 3, sealed(oldKey, true, true))
		if _, err := nodes[1].keyring.change(InstallKey, newKey); err != nil {
			t.Fatal(err)
		}
		if _, err := nodes[0].keyring.change(InstallKey, newKey); err != nil {
			t.Fatal(err)
		}
		got := nodes[0].changeKeys(UseKey, newKey)
		if got != "n2: Requested key is not in the keyring" {
			t.Error(got)
		}
		for _, n := range nodes {
			if !bytes.Equal(n.Keys().Keys[0], oldKey) {
				t.Errorf("%s uses the new key", n.name)
			}
		}
	})
}

// Encryption can be enabled in a running pool, one member at a time, without losing a member.
func TestStagedRollout(t *testing.T) {
	t.Parallel()
	nodes := cluster(t, 3, 3)
	for _, stage := range []struct{ incoming, outgoing bool }{{false, false}, {false, true}, {true, true}} {
		for i := range nodes {
			other := nodes[(i+1)%len(nodes)]
			if err := nodes[i].Leave(context.Background()); err != nil {
				t.Fatal(err)
			}
			nodes[i].end()
			nodes[i] = open(t, i, server, sealed(oldKey, stage.incoming, stage.outgoing))
			nodes[i].join(other)
			for _, n := range nodes {
				n.waitAll(maxWait, Alive, nodes...)
			}
		}
	}
	// Retry, because gossip about a member's previous process can mark the member as failed for a
	// moment after its restart.
	nodes[0].wait(maxWait, "all take a new key", func() bool {
		holders := nodes[0].ChangeKeys(t.Context(), InstallKey, newKey)
		return len(holders) == len(nodes) && !slices.ContainsFunc(holders, func(h KeyHolder) bool { return h.Err != nil })
	})
}

func TestKeyFileIsKeptOnceItsKeyIsRight(t *testing.T) {
	t.Parallel()
	folder := t.TempDir()
	first := open(t, 0, sealed(oldKey, true, true), keeping(folder))
	second := open(t, 1, sealed(newKey, true, true), keeping(folder))
	for range 3 {
		second.tryJoin(first)
	}
	second.keyring.saveAfterContact()
	second.kill()
	file := func(name string) string { return filepath.Join(folder, name, "local.keyring") }
	if _, err := os.Stat(file("n1")); err == nil {
		t.Fatal("a key was kept that nobody else has")
	}
	if n := strings.Count(first.log.String(), otherKeys); n != 1 {
		t.Errorf("%d lines say that a member has another key, want 1", n)
	}
	second = open(t, 1, sealed(oldKey, true, true), keeping(folder))
	second.join(first)
	second.wait(maxWait, "the key is kept", func() bool { _, err := os.Stat(file("n1")); return err == nil })
	text, err := os.ReadFile(file("n1"))
	if err != nil || string(text) != "[\"AQEBAQEBAQEBAQEBAQEBAQ==\"]\n" {
		t.Errorf("%s, %v", text, err)
	}
}

func TestDamagedKeyFile(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "local.keyring")
	for text, want := range map[string]string{
		"":                     "expected a JSON array",
		`["c2VjcmV0", "x"]`:    "expected a JSON array",
		"\ufeff[]\r\n":         "file has 0 keys",
		"\xff\xfe[\x00]\x00":   "file has 0 keys",
		`[]`:                   "file has 0 keys",
		`["c2VjcmV0"]`:         "key 1 has 6 bytes",
		`{"a": "c2VjcmV0c2Vj"`: "expected a JSON array",
	} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		_, err := Open(Config{Self: Member{Name: "x", ID: "y"}, Datacenter: "dc1", Bind: ownAddress(), KeyringPath: path, Logger: slog.New(slog.DiscardHandler)})
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "c2VjcmV0") {
			t.Errorf("%s: %v", text, err)
		}
	}
}

func TestLoneServerKeepsItsKey(t *testing.T) {
	t.Parallel()
	folder := t.TempDir()
	file := filepath.Join(folder, "lone.keyring")
	lone := func(cfg *Config) { cfg.LoneKeyPath = file }
	var server *node
	for i, c := range []struct{ configured, want []byte }{{oldKey, oldKey}, {nil, oldKey}, {newKey, newKey}, {nil, newKey}} {
		if server != nil {
			server.kill()
		}
		server = open(t, 0, sealed(c.configured, true, true), keeping(folder), lone)
		if got := server.ProvenKeys(); len(got) != 1 || !bytes.Equal(got[0], c.want) {
			t.Fatalf("start %d has the keys %x, want %x", i, got, c.want)
		}
	}
	open(t, 1, sealed(newKey, true, true)).join(server)
	server.wait(maxWait, "the keyring file replaces the lone server's file", func() bool { _, err := os.Stat(file); return err != nil })
	if keys, _, err := SavedKeys(server.keyring.path, file, oldKey); len(keys) != 1 || !bytes.Equal(keys[0], newKey) {
		t.Errorf("the saved keys are %x, %v", keys, err)
	}
}
