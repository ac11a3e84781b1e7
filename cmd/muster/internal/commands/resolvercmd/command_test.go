package resolvercmd

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
)

// fakeHost has its files in a temporary directory and runs no program. "make guest" tests a real host.
type fakeHost struct {
	failing    string // the beginning of the command lines, or the DNS server, that fail
	containers string
	snapRuns   bool
	restarted  []string
}

func (f *fakeHost) run(_ context.Context, line string) (string, error) {
	if unit, ok := strings.CutPrefix(line, "systemctl restart "); ok {
		f.restarted = append(f.restarted, strings.TrimSuffix(unit, ".service"))
	}
	switch {
	case f.failing != "" && strings.HasPrefix(line, f.failing):
		return "", errors.New("broken")
	case line == "systemctl is-active "+snapUnit && !f.snapRuns:
		return "", errors.New("inactive")
	case strings.HasPrefix(line, "docker"):
		return f.containers, nil
	}
	return probeAddress + " STREAM", nil
}

func (f *fakeHost) lookup(_ context.Context, server, _ string) ([]netip.Addr, error) {
	if server == f.failing {
		return nil, errors.New("broken")
	}
	return []netip.Addr{netip.MustParseAddr(probeAddress)}, nil
}

type tree = map[string]string

// invoke runs the command on the given files, and returns the resulting files and the output.
func (f *fakeHost) invoke(t *testing.T, flags string, before tree) (after tree, output string, err error) {
	t.Helper()
	var out strings.Builder
	r := &runner{host: host{t.TempDir(), f.run, f.lookup}, out: &out}
	set := flag.NewFlagSet("resolver", flag.ContinueOnError)
	r.Define(set)
	err = errors.Join(set.Parse(strings.Fields(flags)), os.MkdirAll(filepath.Join(r.root, "etc/systemd"), 0o700),
		os.MkdirAll(filepath.Join(r.root, filepath.Dir(snapPath)), 0o700))
	for path, content := range before {
		err = errors.Join(err, r.write(path, content))
	}
	if err != nil {
		t.Fatal(err)
	}
	err = r.perform(t.Context())
	after = tree{}
	for _, path := range []string{unitPath, stubPath, dockerPath, snapPath} {
		if content, err := os.ReadFile(filepath.Join(r.root, path)); err == nil {
			after[path] = string(content)
		}
	}
	return after, out.String(), err
}

func TestResolver(t *testing.T) {
	unit := unitFile("127.0.0.1:8600", "consul")
	plain := tree{dockerPath: "{\n  \"proxy\": \"secret\"\n}\n"}
	full := tree{unitPath: unit, stubPath: stubFile, dockerPath: "{\n  \"dns\": [\n    \"" + linkAddress + "\"\n  ],\n  \"proxy\": \"secret\"\n}\n"}
	snap := tree{snapPath: `{"log-level": "error"}`}
	besideSnap := func(files tree) tree {
		files = maps.Clone(files)
		maps.Copy(files, snap)
		return files
	}
	noPackage := fakeHost{failing: "systemctl is-active docker", snapRuns: true}
	const all = "muster-resolver systemd-resolved docker"
	for _, c := range []struct {
		name, flags    string
		host           fakeHost
		before, after  tree // after is before if it is nil
		restarted, err string
	}{
		{name: "host", after: tree{unitPath: unit}, restarted: "muster-resolver"},
		{name: "Docker", flags: "-docker", before: plain, after: full, restarted: all},
		{name: "Docker later", flags: "-docker", before: tree{unitPath: unit, dockerPath: plain[dockerPath]}, after: full, restarted: "systemd-resolved docker"},
		{name: "stopped Docker", flags: "-docker", host: fakeHost{failing: "systemctl is-active docker"}, before: plain, after: full, restarted: "muster-resolver systemd-resolved"},
		{name: "repeated", flags: "-docker", before: full},
		{name: "repeated without -docker", before: full},
		{name: "disabled unit", host: fakeHost{failing: "systemctl is-enabled"}, before: full, restarted: "muster-resolver"},
		{name: "dry run", flags: "-docker -dry-run", before: plain},
		{name: "undo", flags: "-undo", host: fakeHost{failing: "127.0.0.1:8600"}, before: full, after: plain, restarted: "docker systemd-resolved"},
		{name: "nothing to undo", flags: "-undo", before: tree{dockerPath: `{"dns": ["10.0.0.1"]}`}},
		{name: "containers", flags: "-docker", host: fakeHost{containers: "a\n"}, err: "-restart-docker"},
		{name: "containers at undo", flags: "-undo", host: fakeHost{containers: "a\n"}, before: full, err: "-restart-docker"},
		{name: "restart allowed", flags: "-docker -restart-docker", host: fakeHost{containers: "a\n"}, before: plain, after: full, restarted: all},
		{name: "own DNS servers", flags: "-docker", before: tree{dockerPath: `{"dns": ["10.0.0.1"]}`}, err: "10.0.0.1"},
		{name: "invalid JSON", flags: "-docker", before: tree{dockerPath: "{"}, err: "cannot parse"},
		{name: "snap", flags: "-docker", host: noPackage, before: snap, err: "does not support Docker's snap"},
		{name: "snap, check", flags: "-docker -check", host: noPackage, before: snap, err: "does not support Docker's snap"},
		{name: "stopped snap", flags: "-docker", host: fakeHost{failing: noPackage.failing}, before: snap, err: "does not support Docker's snap"},
		{name: "snap beside the package", flags: "-docker", host: fakeHost{snapRuns: true}, before: snap, err: "does not support Docker's snap"},
		{name: "stopped snap beside the package", flags: "-docker", before: besideSnap(plain), after: besideSnap(full), restarted: all},
		{name: "snap without -docker", host: noPackage, before: snap, after: besideSnap(tree{unitPath: unit}), restarted: "muster-resolver"},
		{name: "snap, undo", flags: "-undo", host: noPackage, before: besideSnap(full), after: besideSnap(plain), restarted: "systemd-resolved"},
		{name: "undo while the snap uses the address", flags: "-undo", host: noPackage, before: tree{unitPath: unit, snapPath: full[dockerPath]}, err: "snap restart docker"},
		{name: "no agent", host: fakeHost{failing: "127.0.0.1:8600"}, err: "start the agent"},
		{name: "no resolved", host: fakeHost{failing: "systemctl is-active systemd"}, err: "not running"},
		{name: "no effect", host: fakeHost{failing: "getent"}, restarted: "muster-resolver", err: "system resolver does not"},
		{name: "no listener", flags: "-docker", host: fakeHost{failing: linkAddress + ":53"}, restarted: "muster-resolver systemd-resolved systemd-resolved", err: linkAddress},
		{name: "Docker fails", flags: "-docker", host: fakeHost{failing: "systemctl restart docker"}, before: plain, restarted: all + " docker systemd-resolved", err: "broken"},
		{name: "check", flags: "-check", host: fakeHost{failing: "getent"}, err: "system resolver does not"},
		{name: "bad domain", flags: "-domain=%n", err: "-domain must"},
		{name: "bad address", flags: "-dns-addr=127.0.0.1", err: "-dns-addr must"},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				after, out, err := c.host.invoke(t, c.flags, c.before)
				if (err != nil) != (c.err != "") || !strings.Contains(fmt.Sprint(err), c.err) {
					t.Errorf("got the error %v, want %q", err, c.err)
				}
				if c.after == nil {
					c.after = c.before
				}
				if !maps.Equal(after, c.after) {
					t.Errorf("got the files %q, want %q", after, c.after)
				}
				if got := strings.Join(c.host.restarted, " "); got != c.restarted {
					t.Errorf("restarted %q, want %q", got, c.restarted)
				}
				if strings.Contains(out, "secret") {
					t.Errorf("the output has Docker's other settings: %s", out)
				}
			})
		})
	}
}
