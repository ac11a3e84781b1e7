//go:build unix

package autojoin

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/internal/testenv/exectest"
)

// standIn makes a script the only program on PATH, so that no test reaches a real provider.
func standIn(t *testing.T, name, script string) {
	t.Helper()
	dir := t.TempDir()
	t.Setenv("PATH", dir)
	t.Setenv("SHELL", "/bin/sh")
	exectest.WriteFile(t, filepath.Join(dir, name), "#!/bin/sh\n"+script, 0o700)
}

func TestResolve(t *testing.T) {
	const cloud = `region=r1 provider=test key="hush/hush+1 $x"`
	for _, c := range []struct{ name, entry, script, want, err string }{
		{"provider", cloud, `echo noise >&2; [ $# = 2 ] && [ "$1 $2" = 'addrs ` + cloud + `' ] && echo 10.0.0.2 10.0.0.1`, "10.0.0.1 10.0.0.2", ""},
		{"command", "exec=discover provider=x 'a b'", `echo "$2" a ::1 [::2]:1 c.example:8301`, "::1 [::2]:1 a b c.example:8301", ""},
		{"BOM and CRLF", cloud, `printf '\357\273\277a\r\nb\r'`, "a b", ""},
		{"UTF-16", cloud, `printf '\377\376a\000\n\000'`, "a", ""},
		{"no output", cloud, "", "", "provider=test <hidden>: the program printed no addresses"},
		{"failure", cloud, `echo a; printf 'noise\ndenied:\n\t%s\n' "$2" >&2; exit 3`, "", "status 3 (denied: <hidden> provider=test <hidden> <hidden>)"},
		{"encoded secret", cloud, `echo 'GET /?k%3Dhush%2Fhush%2B1 failed' >&2; exit 1`, "", "(GET <hidden> failed)"},
		{"silent failure", "exec=discover", "exit 1", "", "exec=discover: the program exited with status 1 (no error output)"},
		{"signal", cloud, "kill -9 $$", "", "terminated by a signal"},
		{"JSON", cloud, `echo '["a"]'`, "", `but printed "[\"a\"]"`},
		{"bad port", cloud, "echo a b:70000", "", `but printed "b:70000"`},
		{"arguments echoed", "exec=discover --key=hush", `echo "$1"`, "", `but printed "<hidden>"`},
		{"endless output", cloud, "while :; do printf %65536s a; done", "", "limit of 1048576 bytes"},
		{"endless errors", cloud, "while :; do printf %65536s a >&2; done", "", "limit of 1048576 bytes"},
		{"missing command", "exec=KEY=hush absent", "", "", "status 127"},
		{"empty command", "exec=", "", "", "the command is empty"},
		{"misspelled", "Provider=test key=hush", "", "", "<hidden>: expected an address"},
		{"commas", "provider=test,key=hush", "exit 1", "", "provider=test <hidden>: "},
	} {
		t.Run(c.name, func(t *testing.T) {
			standIn(t, "discover", c.script)
			got, err := Resolve(t.Context(), []string{c.entry, "static"})
			if want := strings.Fields("static " + c.want); !slices.Equal(got, want) {
				t.Errorf("got %q, want %q", got, want)
			}
			if (err == nil) != (c.err == "") || err != nil && (!strings.Contains(err.Error(), c.err) || strings.Contains(err.Error(), "hush")) {
				t.Errorf("got error %v, want %q", err, c.err)
			}
		})
	}
}

func TestMissingProgram(t *testing.T) {
	standIn(t, "other", "echo a")
	got, err := Resolve(t.Context(), []string{"provider=test", "exec=other"})
	if !errors.Is(err, errNotInstalled) || !slices.Equal(got, []string{"a"}) {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestHangingProgramIsKilled(t *testing.T) {
	standIn(t, "discover", "echo a; kill -STOP $$")
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	if got, err := Resolve(ctx, []string{"provider=test"}); got != nil || !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestLargeFleetIsSampled(t *testing.T) {
	standIn(t, "discover", "i=0; while [ $i -lt 2000 ]; do echo host$((i+=1)); done")
	if got, err := Resolve(t.Context(), []string{"provider=test", "static"}); len(got) != maxAddresses+1 || got[0] != "static" || err != nil {
		t.Errorf("got %d addresses, %v", len(got), err)
	}
}

func FuzzParse(f *testing.F) {
	f.Add("10.0.0.1 [::1]:80\n", "")
	f.Add(`"key=`, `",`)
	f.Fuzz(func(t *testing.T, before, after string) {
		const secret = "s3cr3tK3y"
		got, err := parse([]byte(before+secret+after), "provider=test key="+secret)
		if (err == nil) == (len(got) == 0) || err != nil && strings.Contains(err.Error(), secret) {
			t.Errorf("got %q, %v", got, err)
		}
	})
}
