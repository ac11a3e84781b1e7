package datadir

import (
	"path/filepath"
	"strings"
	"testing"
)

func TestOpenClient(t *testing.T) {
	type files = map[string]string
	const keyring = `["b25l", "dHdv"]` // "one" and "two"
	for _, c := range []struct {
		name             string
		files            files
		key, gossip, err string
	}{
		{"new key", files{"serf/local.keyring": keyring}, "new", "gossip", ""},
		{"only Consul has a key", files{"serf/local.keyring": keyring}, "", "gossip", ""},
		{"only Muster has a key", files{"serf/local.snapshot": "x"}, "new", "gossip", ""},
		{"key in Muster's keyring", files{"format": sharedFormat, "serf/local.snapshot": "x", "gossip/local.keyring": "x"}, "", "gossip", ""},
		{"Consul's state removed", files{"format": sharedFormat}, "", "gossip", ""},
		{"format lost", files{"lock": "", "serf/local.keyring": keyring, "gossip/": ""}, "new", "gossip", ""},
		{"Muster's own", files{"format": diskFormat, "lock": "", "serf/local.keyring": keyring}, "one", "serf", ""},
		{"primary key", files{"serf/local.keyring": keyring}, "one", "", "encrypt is one of Consul's"},
		{"second key, with a BOM", files{"serf/local.keyring": "\ufeff" + keyring}, "two", "", "encrypt is one of Consul's"},
		{"same key after a rollback", files{"format": sharedFormat, "serf/local.keyring": keyring}, "one", "", "encrypt is one of Consul's"},
		{"no keys", files{"serf/local.snapshot": "x"}, "", "", "set encrypt"},
		{"damaged keyring", files{"serf/local.keyring": "["}, "new", "", "expected a JSON array"},
		{"server", files{"checkpoint-signature": "x", "raft/raft.db": "x"}, "new", "", "muster migrate"},
		{"server after a rollback", files{"format": sharedFormat, "raft/raft.db": "x"}, "new", "", "muster migrate"},
		{"Muster's without its format", files{"lock": "", "serf/local.snapshot": "x"}, "new", "", "belongs to Muster"},
	} {
		t.Run(c.name, func(t *testing.T) {
			root := folder(t, c.files)
			before := listing(t, root)
			d, err := OpenClient(root, []byte(c.key))
			if after := listing(t, root); after != before {
				t.Errorf("the directory changed from\n%s to\n%s", before, after)
			}
			if (err == nil) != (c.err == "") || err != nil && !strings.Contains(err.Error(), c.err) {
				t.Fatalf("got error %v, want %q", err, c.err)
			}
			if err != nil {
				return
			}
			defer d.Close()
			if first, err := d.Claim(); err != nil || first != (c.files["format"] == "") || d.Gossip() != filepath.Join(root, c.gossip) {
				t.Errorf("Claim returned %v, %v; gossip state is in %s", first, err, d.Gossip())
			}
		})
	}
}
