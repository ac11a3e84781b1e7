package config

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestServerCredential(t *testing.T) {
	const three, key = "bootstrap_expect = 3\n", `encrypt = "AQEBAQEBAQEBAQEBAQEBAQ=="`
	for name, c := range map[string]struct{ settings, file, want string }{
		"three servers":         {three, "", "error"},
		"three running servers": {three, "raft/log", "error"},
		"a joining server":      {"", "", "error"},
		"unknown peers":         {"", "raft/log", "warning"},
		"one server":            {"bootstrap_expect = 1", "", "warning"},
		"a key":                 {three + key, "", ""},
		"a keyring file":        {three, "serf/local.keyring", ""},
		"a lone server's key":   {"bootstrap_expect = 1", "serf/lone.keyring", ""},
		"an unused keyring":     {three + "disable_keyring_file = true", "serf/local.keyring", "error"},
		"enabling encryption":   {three + "encrypt_verify_incoming = false", "", ""},
		"default allow":         {three + `acl { default_policy = "allow" }`, "", ""},
		"no ACLs":               {three + `acl { enabled = false }`, "", ""},
		"loopback":              {three + `bind_addr = "127.0.0.1"`, "", ""},
		"a client agent":        {"server = false", "", ""},
	} {
		dir := t.TempDir()
		if c.file != "" {
			if err := os.MkdirAll(filepath.Join(dir, c.file), 0o700); err != nil {
				t.Fatal(err)
			}
		}
		base := fmt.Sprintf(`server = true, data_dir = %q, bind_addr = "192.0.2.1", acl { enabled = true, default_policy = "deny" }`, dir)
		loaded, err := resolved(testHost(), base, c.settings)
		got := ""
		switch {
		case err != nil:
			got = err.Error()
		case loaded.CheckServerCredential() != nil:
			got = "error"
		case strings.Contains(fmt.Sprint(loaded.Warnings), credentialRemedy):
			got = "warning"
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
