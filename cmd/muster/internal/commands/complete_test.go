package commands

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

// Completion returns the right candidates for requests in the format of zsh and fish.
func TestComplete(t *testing.T) {
	stub := clitest.NewAgent(t, map[string]clitest.Response{
		"GET /v1/kv/app?keys=&separator=%2F":         {Body: `["app/","application"]`},
		"GET /v1/kv/?keys=&separator=%2F":            {Body: `["a\u0007b","plain"]`},
		"GET /v1/catalog/services":                   {Body: `{"web":[],"db":[]}`},
		"GET /v1/catalog/services?dc=east":           {Body: `{"far":[]}`},
		"GET /v1/agent/services":                     {Body: `{"web-1":{},"web-2":{}}`},
		"GET /v1/agent/members?segment=_all":         {Body: `[{"Name":"n1"}]`},
		"GET /v1/agent/members":                      {Body: `[{"Name":"n1"}]`},
		"GET /v1/catalog/datacenters":                {Body: `["dc1"]`},
		"GET /v1/kv/locked?keys=&separator=%2F":      {Status: 403, Body: "Permission denied"},
		"GET /v1/kv/app/?keys=&separator=%2F&dc=dc1": {Body: `[]`},
	})
	t.Setenv("MUSTER_HTTP_ADDR", stub.Address())
	for _, test := range []struct{ line, want string }{
		{"vers", "version"},
		{"kv ", "delete diff export get history import put sync"},
		{"kv nonsense ", ""},
		{"nonsense ", ""},
		{"version -", "-format="},
		{"version --f", "--format="},
		{"version -format=", "-format=pretty -format=json"},
		{"version -format=j", "-format=json"},
		{"version -format j", "json"},
		{"version -nonsense=", ""},
		{"kv get -rec", "-recurse"},
		{"kv get -recurse app", "app/ application"},
		{"kv get -separator : app", "app/ application"},
		{"kv get ", "plain"}, // keys with control characters are omitted
		{"kv get app ", ""},
		{"kv get app -rec", "-recurse"},
		{"kv get -- app -rec", ""},
		{"why web -format j", "json"},
		{"kv put x -c", ""},
		{"lock jobs ls -ver", ":files"},
		{"kv get locked", ""},
		{"kv put x ", ""},
		{"kv put x @", ":files"},
		{"why ", "db web"},
		{"why -datacenter=east ", "far"},
		{"catalog nodes -service=w", "-service=web"},
		{"event -service=w", ""}, // it is an expression
		{"maint -service=", "-service=web-1 -service=web-2"},
		{"services deregister -id=web-2", "-id=web-2"},
		{"rtt n1 ", "n1"},
		{"rtt n1 n1 ", ""},
		{"kv get -datacenter=", "-datacenter=dc1"},
		{"watch -type=key", "-type=key -type=keyprefix"},
		{"monitor -log-level=d", "-log-level=debug"},
		{"snapshot inspect ", ":files"},
		{"agent -config-file=", ":files"},
		{"completion z", "zsh"},
	} {
		got := runLine("", append([]string{"-complete", "zsh"}, strings.Split(test.line, " ")...)...)
		var words []string
		for line := range strings.Lines(got.Out) {
			word, _, _ := strings.Cut(strings.TrimSpace(line), "\t")
			words = append(words, word)
		}
		if strings.Join(words, " ") != test.want || got.Code != 0 || got.Err != "" {
			t.Errorf("after %q: %q, exit code %d, error %q; want %q", test.line, words, got.Code, got.Err, test.want)
		}
	}
}

// Completion works in shells that were configured by Consul, which pass the command line in
// COMP_LINE.
func TestCompletionAsConsulAsks(t *testing.T) {
	t.Setenv("COMP_LINE", "consul kv exp")
	for _, args := range [][]string{{"consul", "exp", "kv"}, nil} {
		var out strings.Builder
		if code := Root().Run("/usr/bin/consul", args, nil, &out, &out); code != 0 || out.String() != "export\n" {
			t.Errorf("asked with %q: exit code %d, %q", args, code, &out)
		}
	}
	if got := runLine("", "keygen"); got.Code != 0 || len(got.Out) < 40 {
		t.Errorf("a command that a completion runs: %+v", got)
	}
}

// Installation is idempotent and reversible, and preserves the user's own lines.
func TestCompletionInstall(t *testing.T) {
	home := t.TempDir()
	for _, name := range []string{"HOME", "ZDOTDIR", "XDG_CONFIG_HOME"} {
		t.Setenv(name, "")
	}
	t.Setenv("HOME", home)
	if got := runLine("", "-autocomplete-install"); got.Code != 1 || !strings.Contains(got.Err, ".bashrc") {
		t.Errorf("without any shell: %+v", got)
	}
	const own = "alias m=muster"
	shared := filepath.Join(home, "shared")
	bashrc := filepath.Join(home, ".bashrc")
	if err := os.WriteFile(shared, []byte(own), 0o640); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(shared, 0o640); err != nil { // regardless of the umask
		t.Fatal(err)
	}
	if err := os.Symlink(shared, bashrc); err != nil {
		t.Fatal(err)
	}
	if err := os.MkdirAll(filepath.Join(home, ".config", "fish"), 0o700); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if got := runLine("", "-autocomplete-install"); got.Code != 0 || !strings.Contains(got.Out, bashrc) {
			t.Errorf("install: %+v", got)
		}
		text, err := os.ReadFile(shared)
		if err != nil || strings.Count(string(text), "completion bash") > 1 || !strings.HasPrefix(string(text), own+"\nsource <(") {
			t.Errorf("the settings of bash: %q, %v", text, err)
		}
	}
	if found, _ := filepath.Glob(filepath.Join(home, ".config/fish/completions/*")); len(found) != 1 {
		t.Errorf("files for fish: %q", found)
	}
	if got := runLine("", "-autocomplete-uninstall"); got.Code != 0 {
		t.Errorf("uninstall: %+v", got)
	}
	text, err := os.ReadFile(bashrc)
	if err != nil || string(text) != own+"\n" {
		t.Errorf("the settings of bash afterwards: %q, %v", text, err)
	}
	if info, err := os.Stat(shared); err != nil || info.Mode().Perm() != 0o640 {
		t.Errorf("they are %v, %v", info, err)
	}
	names, _ := filepath.Glob(filepath.Join(home, ".*"))
	if want := []string{filepath.Join(home, ".bashrc"), filepath.Join(home, ".config")}; !slices.Equal(names, want) {
		t.Errorf("left over: %q", names)
	}
}
