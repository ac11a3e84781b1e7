package cli

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/muster-sd/muster/internal/testenv/exectest"
)

func TestAnotherProgramAsTheImagesCommand(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("PATH", dir)
	for _, name := range []string{"sh", "service"} {
		exectest.WriteFile(t, filepath.Join(dir, name), "", 0o755)
	}
	for _, c := range []struct {
		imageRoot, group, name string
		wantHint               bool
	}{
		{"/", "muster", "sh", true},
		{"/", "muster", filepath.Join(dir, "sh"), true},
		{"/", "muster", "service", false}, // more likely a misspelling
		{"/", "muster", "missing", false},
		{"/", "muster kv", "sh", false},
		{"", "muster", "sh", false},
	} {
		t.Setenv("MUSTER_IMAGE_ROOT", c.imageRoot)
		group := Command{Name: strings.TrimPrefix(c.group, "muster "), Path: c.group, Children: []*Command{{Name: "services"}}}
		if got := group.unknown(c.name); strings.Contains(got, "entrypoint") != c.wantHint {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

func TestCommandLine(t *testing.T) {
	for _, c := range []struct{ imageRoot, line, program, rest string }{
		{"/", "/muster consul agent", "consul", "agent"},
		{"/", "/muster agent", "/muster", "agent"},
		{"/", "/muster", "/muster", ""},
		{"", "/muster consul agent", "/muster", "consul agent"},
	} {
		t.Setenv("MUSTER_IMAGE_ROOT", c.imageRoot)
		if program, rest := CommandLine(strings.Fields(c.line)); program != c.program || strings.Join(rest, " ") != c.rest {
			t.Errorf("%+v: got %q and %q", c, program, rest)
		}
	}
}
