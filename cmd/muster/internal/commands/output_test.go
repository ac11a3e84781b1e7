package commands

import (
	"bytes"
	"strings"
	"testing"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

const kvEntryJSON = `{"LockIndex":0,"Key":"app/a","Flags":3,"Value":"b25l","CreateIndex":5,"ModifyIndex":6}`

// A command fails if its output is truncated.
func TestLostResults(t *testing.T) {
	stub := clitest.NewAgent(t, map[string]clitest.Response{
		"GET /v1/kv/a":                {Body: "[" + kvEntryJSON + "]"},
		"GET /v1/kv/a?recurse=":       {Body: "[" + kvEntryJSON + "]"},
		"GET /v1/catalog/datacenters": {Body: `["dc1","dc2"]`},
	})
	agent := " -http-addr=" + stub.Address()
	for _, c := range []struct {
		line string
		room int
		code int
	}{
		{"version", 0, 1},
		{"version", 1 << 20, 0},
		{"-h", 0, 1},
		{"kv get -h", 0, 1},
		{"keygen", 0, 1},
		{"kv get" + agent + " a", 0, 1},
		{"kv get" + agent + " -detailed a", 20, 1},
		{"kv get" + agent + " -recurse a", 0, 1},
		{"catalog datacenters" + agent, 4, 1},
		{"catalog datacenters" + agent, 8, 0},
		{"frobnicate", 0, 127},
	} {
		var errs bytes.Buffer
		code := Root().Run("muster", strings.Fields(c.line), strings.NewReader(""), &clitest.FullDisk{Free: c.room}, &errs)
		if code != c.code {
			t.Errorf("%s with room for %d bytes: exit code %d, want %d; standard error: %s", c.line, c.room, code, c.code, errs.String())
		}
		if c.code == cli.ExitFailed && strings.Count(errs.String(), "no space left") != 1 {
			t.Errorf("%s says %q", c.line, errs.String())
		}
	}
}
