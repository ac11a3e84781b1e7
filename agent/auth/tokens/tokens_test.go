package tokens

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/muster-sd/muster/internal/mvcc"
)

// uses returns the default, agent, config file, DNS and recovery tokens, separated by spaces.
func uses(t *Tokens) string {
	return strings.Join([]string{t.Default(), t.Agent(), t.Files(), t.DNS(), t.Recovery()}, " ")
}

// TestTokens overrides configured tokens at run time, and checks them after a restart.
func TestTokens(t *testing.T) {
	var log bytes.Buffer
	changes := 0
	cfg := Config{Configured: map[string]string{"default": "d"}, Folder: t.TempDir(), Changed: func() { changes++ }, Logger: slog.New(slog.NewTextHandler(&log, nil))}
	tokens, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	expect := func(want string) {
		t.Helper()
		if got := uses(tokens); got != want {
			t.Errorf("the tokens are %q, want %q", got, want)
		}
	}
	expect("d d d d ")
	for _, set := range [][2]string{{"agent", "a"}, {"dns", "n"}, {"acl_agent_master_token", "r"}, {"config_file_service_registration", "f"}, {"default", "secret"}} {
		if err := tokens.Set(set[0], set[1]); err != nil {
			t.Error(err)
		}
	}
	expect("secret a f n r")
	if err := tokens.Set("dns", ""); err != nil {
		t.Error(err)
	}
	expect("secret a f secret r")
	if changes != 6 {
		t.Errorf("%d changes were told of, want 6", changes)
	}
	if err := tokens.Set("zz", "x"); mvcc.CodeOf(err) != mvcc.Unknown || err.Error() != `Token "zz" is unknown` {
		t.Error(err)
	}
	if err := tokens.Set("dns", strings.Repeat("x", maxSecret+1)); mvcc.CodeOf(err) != mvcc.Invalid || strings.Contains(err.Error(), "xx") {
		t.Error(err)
	}
	tokens.Configure(map[string]string{"default": "other", "dns": "other"})
	expect("secret a f secret r")

	path := filepath.Join(cfg.Folder, fileName)
	if about, err := os.Stat(path); err != nil || about.Mode().Perm() != 0o600 {
		t.Errorf("the file: %v, %v", about, err)
	}
	if tokens, err = New(cfg); err != nil {
		t.Fatal(err)
	}
	expect("secret a f secret r")
	if text := log.String(); !strings.Contains(text, "keys=acl.tokens.default") || strings.Contains(text, "secret") {
		t.Errorf("the log is %s", text)
	}
	if err := os.WriteFile(path, []byte(`{"default": "secret`), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := New(cfg); err == nil || strings.Contains(err.Error(), "secret") {
		t.Errorf("a damaged file: %v", err)
	}
}
