package setupcmd

import (
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

func run(line string) clitest.Result { return runLine("", strings.Fields(line)...) }

func mustRun(t *testing.T, line string) {
	t.Helper()
	if got := run(line); got.Code != 0 {
		t.Fatalf("%s: %+v", line, got)
	}
}

func expectText(t *testing.T, path string, parts ...string) {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for _, part := range parts {
		if !strings.Contains(strings.Join(strings.Fields(string(text)), " "), part) {
			t.Errorf("%s lacks %s:\n%s", path, part, text)
		}
	}
}

func TestBootstrapWithAddresses(t *testing.T) {
	t.Chdir(t.TempDir())
	for flags, want := range map[string]string{
		"-servers=a=10.0.0.1,b":                   `the server "b" needs an address`,
		"-servers=a -clients=c=10.0.0.1":          `the server "a" needs an address`,
		"-servers=a=10.0.0.1 -clients=c=10.0.0.1": `"a" and "c" have the same address, 10.0.0.1`,
		"-clients=c=10.0.0.1":                     "client agents need servers to join",
		"-servers=a=a.example.com":                `"a=a.example.com" must be the name of an agent and the IP address`,
		"-servers=a=0.0.0.0":                      `"a=0.0.0.0" must be`,
		"-servers==10.0.0.1":                      `"=10.0.0.1" must be`,
		"-servers=10.0.0.1":                       "give an address as NAME=ADDRESS",
	} {
		run("tls bootstrap "+flags+" cluster").Check(t, clitest.Want{Err: want, Code: 1})
	}
	if left := clitest.FileNames(t, "."); left != "" {
		t.Fatalf("invalid flags left %s", left)
	}

	mustRun(t, "tls bootstrap -acl -dc=east -servers=a=10.0.0.1,b=10.0.0.2,c=10.0.0.3 -clients=web=10.0.0.9 cluster")
	expectText(t, "cluster/a/muster.hcl", "server = true", "bootstrap_expect = 3", `bind_addr = "10.0.0.1"`, `https = "10.0.0.1 127.0.0.1"`)
	expectText(t, "cluster/web/muster.hcl", "server = false", `bind_addr = "10.0.0.9"`, `retry_join = ["10.0.0.1", "10.0.0.2", "10.0.0.3"]`)
	clitest.ExpectMode(t, "cluster/a/backup/environment", 0o600)
	if got := clitest.FileNames(t, "cluster/web"); strings.Contains(got, "backup") {
		t.Errorf("a client agent has the backup token: %s", got)
	}

	// Agents that are added later get the cluster's settings, although the command does not repeat
	// the flags for them.
	mustRun(t, "tls bootstrap -servers=d=10.0.0.4 -clients=db cluster")
	expectText(t, "cluster/d/muster.hcl", "bootstrap_expect = 3")
	expectText(t, "cluster/db/muster.hcl", `"10.0.0.3", "10.0.0.4"]`)
	expectText(t, "cluster/web/muster.hcl", `"10.0.0.3", "10.0.0.4"] retry_interval`)
	expectText(t, "cluster/db/tls.hcl", `datacenter = "east"`)
	expectText(t, "cluster/db/acl.hcl", `default_policy = "deny"`, `dns = "`)
	mustRun(t, "tls bootstrap -servers=a=10.0.0.1 single")
	mustRun(t, "tls bootstrap -servers=b=10.0.0.2 single")
	if text, _ := os.ReadFile("single/b/muster.hcl"); strings.Contains(string(text), "bootstrap_expect") {
		t.Errorf("a second server could elect itself:\n%s", text)
	}
	run("tls bootstrap -dc=west -clients=x cluster").Check(t, clitest.Want{Err: "generated with -dc=east, not west", Code: 1})
	run("tls bootstrap -servers=a=10.0.0.7 cluster").Check(t, clitest.Want{Err: "has the address 10.0.0.1, not 10.0.0.7", Code: 1})
}

func TestSetupHost(t *testing.T) {
	t.Chdir(t.TempDir())
	group, err := user.LookupGroupId(strconv.Itoa(os.Getgid()))
	if err != nil {
		t.Skipf("the user's group has no name: %v", err)
	}
	setup := "setup host -root=host -group=" + group.Name + " "
	mustRun(t, "tls bootstrap -acl -servers=a=10.0.0.1 cluster")
	mustRun(t, "tls bootstrap -servers=a partial")
	for _, dir := range []string{"cluster", "partial/a"} {
		run(setup+dir).Check(t, clitest.Want{Err: dir + " is not an agent's directory", Code: 1})
	}
	run(setup+"-group=no-such-group cluster/a").Check(t, clitest.Want{Err: `cannot find the group "no-such-group"`, Code: 1})

	// Simulate a host on which an agent has already run with the OS package's default
	// configuration.
	for _, dir := range []string{"host/etc/muster.d", "host/var/lib/muster/raft"} {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	const installed = "host/etc/muster.d/muster.hcl"
	if err := os.WriteFile(installed, []byte("bootstrap_expect = 1"), 0o644); err != nil {
		t.Fatal(err)
	}
	run(setup+"cluster/a").Check(t, clitest.Want{Err: "the Raft state of an earlier server", Code: 1})
	expectText(t, installed, "bootstrap_expect = 1")
	mustRun(t, setup+"-keep-data cluster/a")
	mustRun(t, setup+"cluster/a") // the state now belongs to the generated configuration
	expectText(t, installed, generatedMark)
	if kept, _ := os.ReadFile("host/etc/muster.d/replaced/muster.hcl"); string(kept) != "bootstrap_expect = 1" {
		t.Errorf("the previous configuration became %q", kept)
	}
	for name, mode := range map[string]os.FileMode{".": 0o750, "tls": 0o750, "tls/a-key.pem": 0o640, "acl.hcl": 0o640, "backup/environment": 0o640} {
		clitest.ExpectMode(t, filepath.Join("host/etc/muster.d", name), mode)
	}

	// Files of another cluster are refused unless -keep-data is given. Installing them must not
	// overwrite the copies of earlier files in the directory "replaced".
	mustRun(t, "tls bootstrap -servers=a=10.0.0.2 other")
	run(setup+"other/a").Check(t, clitest.Want{Err: "belong to another cluster", Code: 1})
	mustRun(t, setup+"-keep-data other/a")
	expectText(t, "host/etc/muster.d/replaced/muster.hcl.1", "10.0.0.1")
	expectText(t, "host/etc/muster.d/replaced/a-ca.pem", "CERTIFICATE")
}

// This test covers only invalid input. TestPackageCluster in the e2e package runs "setup acl"
// against real servers.
func TestSetupACLRejectsInput(t *testing.T) {
	t.Chdir(t.TempDir())
	mustRun(t, "tls bootstrap -acl -servers=a partial")
	mustRun(t, "tls bootstrap -servers=a=127.0.0.1 open")
	mustRun(t, "tls bootstrap -acl -servers=a=127.0.0.1 cluster")
	mustRun(t, "tls bootstrap -acl -servers=a=127.0.0.1 damaged")
	if err := os.Mkdir("damaged/"+revocationsFile, 0o700); err != nil {
		t.Fatal(err)
	}
	for arguments, want := range map[string]string{
		"damaged":              "cannot read the record of revoked tokens",
		"partial":              "partial is not the output of",
		"open":                 "open was generated without -acl",
		"-service=Web cluster": "-service=Web must consist of lowercase",
		"-restore=web cluster": "-restore=web names no token",
		"-service=a/b cluster": "-service=a/b must consist of lowercase",
	} {
		run("setup acl "+arguments).Check(t, clitest.Want{Err: want, Code: 1})
	}
}

// This test covers only invalid input. TestPackageOperations in the e2e package runs these commands
// against hosts.
func TestOperationsRejectInput(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("PATH", "")
	mustRun(t, "tls bootstrap -servers=a=127.0.0.1 -clients=b=127.0.0.2 cluster")
	for line, want := range map[string]string{
		"setup push nowhere":                    "nowhere is not the output of",
		"setup push cluster c":                  `no agent named "c"`,
		"setup retire cluster ..":               `no agent named ".."`,
		"setup retire cluster a":                "a is the only server",
		"setup rotate-token cluster dns":        "generated without -acl",
		"setup add cluster c,d":                 "must be one NAME",
		"setup add -server cluster c":           "must be one NAME",
		"setup add cluster c=127.0.0.1":         "the server a has the address",
		"setup add cluster b=127.0.0.3":         "another role or address",
		"setup add -server cluster b=127.0.0.2": "another role or address",
		"tls bootstrap -ui -servers=a other":    "require servers with addresses",
	} {
		run(line).Check(t, clitest.Want{Err: want, Code: 1})
	}
}

func TestOnlyNewClustersGetTheDiscoveryFallback(t *testing.T) {
	t.Chdir(t.TempDir())
	mustRun(t, "tls bootstrap -servers=a=10.0.0.1 cluster")
	mustRun(t, "tls bootstrap -clients=web cluster")
	expectText(t, "cluster/a/muster.hcl", `discovery_fallback_max_stale = "72h"`)
	expectText(t, "cluster/web/muster.hcl", `discovery_fallback_max_stale = "72h"`)

	const released = `{"Datacenter": "dc1", "Domain": "consul", "BootstrapExpect": 1, "Servers": {"a": "10.0.0.1"}`
	for name, stale := range map[string]string{"of-05": "", "of-06": `, "StaleDiscovery": true`} {
		if err := os.WriteFile("cluster/cluster.json", []byte(released+stale+"}"), 0o600); err != nil {
			t.Fatal(err)
		}
		mustRun(t, "tls bootstrap -clients="+name+" cluster")
		text, err := os.ReadFile("cluster/" + name + "/muster.hcl")
		if err != nil || strings.Contains(string(text), fallbackKey) || strings.Contains(string(text), "discovery_max_stale") != (stale != "") {
			t.Errorf("the agent %s got %s, %v", name, text, err)
		}
	}
}
