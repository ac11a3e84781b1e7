//go:build unix

package autojoin

import (
	"context"
	"errors"
	"fmt"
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
			got, err := Resolve(t.Context(), nil, []string{c.entry, "static"})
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
	got, err := Resolve(t.Context(), nil, []string{"provider=test", "exec=other"})
	if !errors.Is(err, errNotInstalled) || !slices.Equal(got, []string{"a"}) {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestHangingProgramIsKilled(t *testing.T) {
	standIn(t, "discover", "echo a; kill -STOP $$")
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	if got, err := Resolve(ctx, nil, []string{"provider=test"}); got != nil || !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestLargeFleetIsSampled(t *testing.T) {
	standIn(t, "discover", "i=0; while [ $i -lt 2000 ]; do echo host$((i+=1)); done")
	if got, err := Resolve(t.Context(), nil, []string{"provider=test", "static"}); len(got) != maxAddresses+1 || got[0] != "static" || err != nil {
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

func TestCheckNamesTheKeys(t *testing.T) {
	const ec2Entry = `provider=aws tag_key=role tag_value="registry server"`
	for _, c := range []struct {
		entry, want string
		// always is set if the program "discover" cannot help either.
		always bool
	}{
		{ec2Entry + " region=", "", false},
		{`tag_value=a provider="gce"`, "", false},
		{"provider=aws tag_key=role", `the key "tag_value" is missing or empty; the keys for this provider are tag_key, tag_value, region`, false},
		{"provider=aws tag_key=role tag_vaule=hush", `the key "tag_value" is missing or empty, and the key "tag_vaule" is unknown`, true},
		{"provider=gce Tag-value=hush", `the key "Tag-value" is unknown`, true},
		{ec2Entry + " regoin=x", `the key "regoin" is unknown`, false},
		{ec2Entry + " access_key_id=a secret_access_key= hush/1==", "the key <hidden> is unknown", false},
		{ec2Entry + " access_key_id=hush", "must be given together", false},
		{ec2Entry + " tag_key=hush", `the key "tag_key" is given twice`, false},
		{"provider=aws tag_key=role tag_value=a hush", "word 4 is not KEY=VALUE", false},
		{`provider=aws tag_key="hush`, `the value of the key "tag_key" has no closing quote`, false},
	} {
		for program, reports := range map[string]bool{"other": c.want != "", "discover": c.always} {
			standIn(t, program, "")
			err := Check(c.entry)
			if (err != nil) != reports || (reports && (!strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "hush"))) {
				t.Errorf("%s, with the program %s: got %v, want %q", c.entry, program, err, c.want)
			}
		}
	}
}

func FuzzCloudSettings(f *testing.F) {
	f.Add("a b", `c="d`)
	f.Add("", "\\")
	f.Fuzz(func(t *testing.T, value, rest string) {
		parseCloudEntry("provider=aws " + rest)
		if s, err := parseSettings(fmt.Sprintf(" a=%q\tb=c", value)); err != nil || s["a"] != value || s["b"] != "c" {
			t.Errorf("%q: got %q, %v", value, s, err)
		}
	})
}
