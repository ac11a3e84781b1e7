package unit

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/config"
	"github.com/muster-sd/muster/internal/testenv"
)

func TestCrashLoopsGetNoQuickRestart(t *testing.T) {
	// Each letter of runs says how one run of the agent ends: with a crash (c), a crash after a
	// long time (l), or a clean stop (s). Each character of want says whether the unit then
	// restarts the agent at once (+) or pauses (-).
	for runs, want := range map[string]string{
		"ccccccc":        "+++++--",
		"cccccclcccccc":  "+++++-++++++-",
		"ccccccscccccc":  "+++++-++++++-",
		"ssssssslllllll": strings.Repeat("+", 14),
	} {
		dir, got := t.TempDir(), ""
		t.Setenv("RUNTIME_DIRECTORY", dir)
		for _, run := range runs {
			synctest.Test(t, func(t *testing.T) { // its end stops the timers, as a crash does
				stopped, err := AllowQuickRestart()
				if err != nil {
					t.Fatal(err)
				}
				switch run {
				case 'l':
					time.Sleep(stableTime)
					synctest.Wait()
				case 's':
					stopped()
				}
			})
			got += map[bool]string{true: "+", false: "-"}[os.Remove(filepath.Join(dir, quickRestartFile)) == nil]
		}
		if got != want {
			t.Errorf("%s: got %s, want %s", runs, got, want)
		}
	}
}

func TestSocketsOfCrashedProcessesAreRemoved(t *testing.T) {
	testenv.RequireLinux(t, "systemd's runtime directory")
	dir := t.TempDir()
	t.Setenv("RUNTIME_DIRECTORY", dir)
	const impossiblePID = 1 << 30
	kept := map[string]bool{fmt.Sprintf(socketName, impossiblePID): false, fmt.Sprintf(socketName, os.Getppid()): true, shortRunsFile: true}
	for name := range kept {
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	stop, err := ServeReloads(func() (config.Report, error) { return config.Report{}, nil })
	if err != nil {
		t.Fatal(err)
	}
	defer stop()
	for name, want := range kept {
		if _, err := os.Stat(filepath.Join(dir, name)); (err == nil) != want {
			t.Errorf("%s: %v", name, err)
		}
	}
}
