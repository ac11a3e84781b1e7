package resolvercmd

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

// Only a write to a standard stream raises a fatal SIGPIPE, so the command runs in a child process.
func TestUndoSurvivesClosedOutput(t *testing.T) {
	const variable = "MUSTER_TEST_RESOLVER_ROOT"
	if root := os.Getenv(variable); root != "" {
		var f fakeHost
		r := &runner{host: host{root, f.run, f.lookup}, agent: "127.0.0.1:8600", domain: "consul", undo: true}
		err := errors.Join(os.Mkdir(filepath.Join(root, "etc"), 0o700), r.write(dockerPath, `{"dns": ["`+linkAddress+`"]}`),
			r.Run(cli.Streams{Out: os.Stderr}, nil))
		if err != nil || !slices.Contains(f.restarted, "docker") {
			t.Fatalf("restarted %q and returned %v", f.restarted, err)
		}
		return
	}
	reader, writer, err := os.Pipe()
	if err = errors.Join(err, reader.Close()); err != nil {
		t.Fatal(err)
	}
	defer writer.Close()
	child := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	child.Env, child.Stderr = append(os.Environ(), variable+"="+t.TempDir(), "GOCOVERDIR="+t.TempDir()), writer
	if out, err := child.Output(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
}
