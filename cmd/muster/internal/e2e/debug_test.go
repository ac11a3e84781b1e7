package e2e

import (
	"archive/tar"
	"compress/gzip"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
)

// interruptedDebug runs "muster debug" against an agent, and interrupts the command after it has
// saved some data. It returns the files in the archive, which must be valid despite the
// interruption.
func interruptedDebug(t *testing.T, p *proctest.Agent, flags ...string) map[string]string {
	t.Helper()
	folder := t.TempDir()
	line := append([]string{"debug", "-http-addr=" + p.Address(), "-duration=10m", "-interval=10m", "-output=" + folder + "/found"}, flags...)
	c := startMuster(t, line...)
	eventually(t, tourLimit, "the agent was looked at", func(context.Context) error {
		for _, name := range []string{"consul.log", "*/goroutine.prof"} {
			if found, err := filepath.Glob(filepath.Join(folder, ".*.unfinished", "content", "found", name)); len(found) == 0 {
				return fmt.Errorf("there is no %s: %v", name, err)
			}
		}
		return nil
	})
	if code := c.Stop(t, syscall.SIGINT); code != 0 {
		t.Fatalf("muster debug exited with code %d", code)
	}
	if left, err := os.ReadDir(folder); err != nil || len(left) != 1 {
		t.Errorf("beside the archive there is %v, %v", left, err)
	}
	file, err := os.Open(filepath.Join(folder, "found.tar.gz"))
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	unpacked, err := gzip.NewReader(file)
	if err != nil {
		t.Fatal(err)
	}
	files := map[string]string{}
	for archive := tar.NewReader(unpacked); ; {
		entry, err := archive.Next()
		if err == io.EOF {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
		text, err := io.ReadAll(archive)
		if err != nil {
			t.Fatal(err)
		}
		if entry.Typeflag == tar.TypeReg {
			files[strings.TrimPrefix(entry.Name, "found/")] = string(text)
		}
	}
	for _, name := range []string{"agent.json", "consul.log", "host.json", "index.json", "listpeers.json", "members.json", "metrics.json"} {
		if files[name] == "" {
			t.Errorf("%s is not in the archive", name)
		}
	}
	if !strings.Contains(files["agent.json"], `"limits.kv_max_value_size"`) {
		t.Errorf("agent.json lacks the settings: %s", files["agent.json"])
	}
	return files
}
