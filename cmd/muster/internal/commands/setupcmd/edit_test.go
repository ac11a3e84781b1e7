package setupcmd

import (
	"fmt"
	"net/netip"
	"os"
	"strings"
	"testing"

	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

var twoServers = cluster{Servers: map[string]netip.Addr{"old": netip.MustParseAddr("192.0.2.1"), "new": netip.MustParseAddr("192.0.2.2")}}

func TestEditJoinList(t *testing.T) {
	for text, want := range map[string]string{
		`retry_join = ["192.0.2.1"] # é`:                   `retry_join = ["192.0.2.2"] # é`,
		"\ufeff/* é */ \"retry_join\" = []\r\na = 1":       "\ufeff/* é */ \"retry_join\" = [\"192.0.2.2\"]\r\na = 1",
		"retry_join = [\n\"192.0.2.1\", # rack ]\n]":       "retry_join = [\n  # rack ]\n  \"192.0.2.2\"\n]",
		`retry_join = ["old", "a.example", "192.0.2.1:1"]`: `retry_join = ["a.example", "192.0.2.2"]`,
		`retry_join = ["192.0.2.2:1"]`:                     `retry_join = ["192.0.2.2:1"]`,
		"# retry_join = []\na { retry_join = [] }":         "retry_join is not set",
		"retry_join = []\nretry_join = []":                 "retry_join is set 2 times",
		"retry_join = [[]]":                                "retry_join must be a string or a list of strings",
	} {
		got, err := twoServers.withServers([]byte(text), "old")
		if string(got) != want && fmt.Sprint(err) != want {
			t.Errorf("%q became %q, %v; want %q", text, got, err, want)
		}
	}
}

func FuzzEditJoinList(f *testing.F) {
	f.Add("a = 1\r\nretry_join = [\"a\", # b\r\n]")
	f.Fuzz(func(t *testing.T, text string) {
		if got, err := twoServers.withServers([]byte(text), "old"); err == nil {
			if s, err := findSetting(got, "", "retry_join"); err != nil || !strings.Contains(fmt.Sprint(s.Strings), "192.0.2.2") {
				t.Errorf("%q became %q: %v", text, got, err)
			}
		}
	})
}

func TestRemoveSetting(t *testing.T) {
	for text, want := range map[string]string{
		"b {\n  \"k\" = \"1\"\n  l = \"2\"\n}": "b {\n  l = \"2\"\n}",
		`b { k = "1", l = "2" }`:               `b { l = "2" }`,
		`a { k = "1" }`:                        `a { k = "1" }`,
	} {
		if got, err := withoutSetting([]byte(text), "b", "k"); err != nil || string(got) != want {
			t.Errorf("%q became %q, %v", text, got, err)
		}
	}
}

func TestFilesThatCannotBeUpdatedAreNamed(t *testing.T) {
	t.Chdir(t.TempDir())
	mustRun(t, "tls bootstrap -servers=a=127.0.0.1 -clients=b,c cluster")
	writeText(t, "cluster/b/muster.hcl", "")
	writeText(t, "cluster/c/muster.hcl", "retry_join = [")
	for _, line := range []string{"tls bootstrap -servers=d=127.0.0.4 cluster", "setup retire cluster a"} {
		for _, name := range []string{"b", "c"} {
			run(line).Check(t, clitest.Want{Err: "cannot update " + (&deployment{dir: "cluster"}).path(name, mainConfig), Code: 1})
		}
	}
	expectText(t, "cluster/a/muster.hcl", `retry_join = ["127.0.0.1"]`)
}

func writeText(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}
