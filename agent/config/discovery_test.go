package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestDiscoveryEntriesAreRedacted(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	before, err := Load(Sources{Dev: true})
	if err != nil {
		t.Fatal(err)
	}
	for hcl, want := range map[string]string{
		`retry_join = ["provider=x k=hush"]`:       "go install github.com/hashicorp/go-discover/cmd/discover@",
		`retry_join_wan = ["k=hush provider=x"]`:   `retry_join_wan: cannot join "provider=x <hidden>"`,
		`retry_join = ["exec=list hush {{ .A }}"]`: `to ["exec=list <hidden>"]`,
		`retry_join = ["provder=x k=hush/1"]`:      "expected an address",
		`retry_join = ["exec="]`:                   "the command is empty",
		`retry_join = "provider=x k=hush"`:         "must be a list",
		`retry_join = ["a" "provider=x k=hush"]`:   "1:19: invalid syntax",
		`retry_join = ["provider=x k="hush""]`:     "invalid syntax",
		`{"retry_join": ["provider=x k=hush\q"]}`:  "invalid syntax",
	} {
		c, err := Load(Sources{Dev: true, HCL: []string{hcl}})
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprint(c.Warnings, Compare(before, before, c))
		}
		if !strings.Contains(got, want) || strings.Contains(got, "hush") {
			t.Errorf("%s: got %s, want %q", hcl, got, want)
		}
	}
}
