package cli

import (
	"os"
	"strings"
	"testing"
)

func TestAnotherProgramAsTheImagesCommand(t *testing.T) {
	program, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		imageRoot, group, name string
		wantHint               bool
	}{
		{"/", "muster", program, true},
		{"/", "muster", "agnet", false},
		{"/", "muster kv", program, false},
		{"", "muster", program, false},
	} {
		t.Setenv("MUSTER_IMAGE_ROOT", c.imageRoot)
		group := Command{Name: strings.TrimPrefix(c.group, "muster "), Path: c.group}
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
