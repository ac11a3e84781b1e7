package subprocess

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"
)

func openFiles(t *testing.T) int {
	t.Helper()
	entries, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		t.Fatal(err)
	}
	return len(entries)
}

// settle polls until wrong returns "", and fails the test with its last result after a minute.
func settle(t *testing.T, about string, wrong func() string) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); wrong() != ""; time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("%s: %s", about, wrong())
		}
	}
}

func threads(t *testing.T) int {
	t.Helper()
	entries, err := os.ReadDir("/proc/self/task")
	if err != nil {
		t.Skip(err)
	}
	return len(entries)
}

// This test counts threads and files, so it must not be parallel.
func TestHangingCommandsOccupyNoThreads(t *testing.T) {
	const commands = 100
	started, output, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer started.Close()
	defer output.Close()
	ctx, kill := context.WithCancel(t.Context())
	var runs sync.WaitGroup
	defer runs.Wait()
	defer kill()
	threadsBefore, filesBefore := threads(t), openFiles(t)
	for range commands {
		runs.Go(func() {
			c := Command{Args: []string{"sh", "-c", "echo; exec sleep 300"}}
			if code, err := c.Run(ctx, nil, output, output); code >= 0 || err != nil {
				t.Errorf("a killed command returned %d, %v", code, err)
				output.Close()
			}
		})
		if _, err := started.Read(make([]byte, 1)); err != nil {
			t.Fatal(err)
		}
	}
	if added := threads(t) - threadsBefore; added > runtime.GOMAXPROCS(0)+commands/2 {
		t.Errorf("%d commands added %d threads", commands, added)
	}
	// Package os holds one descriptor for each process.
	if added := openFiles(t) - filesBefore; added > commands*3/2 {
		t.Errorf("%d commands added %d open files", commands, added)
	}
	runBriefCommand(t)
	settle(t, "reserving threads", func() string {
		if n := threads(t); n < spareThreads {
			return fmt.Sprintf("only %d threads", n)
		}
		return ""
	})
}

// A lease makes the opening of a file wait, as a hung file system does. This test counts threads,
// so it must not be parallel.
func TestCommandsOnAHungFileSystemShareAThread(t *testing.T) {
	const commands = 200
	path := filepath.Join(t.TempDir(), "script")
	if err := os.WriteFile(path, []byte("#!/bin/sh\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	lease, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	var runs sync.WaitGroup
	defer runs.Wait()
	defer lease.Close()
	if _, err := unix.FcntlInt(lease.Fd(), unix.F_SETLEASE, unix.F_WRLCK); err != nil {
		t.Skipf("cannot take a lease here: %v", err)
	}
	before := threads(t)
	for range commands {
		runs.Go(func() {
			c := Command{Args: []string{path}}
			if code, err := c.Run(t.Context(), nil, nil, nil); code != 0 || err != nil {
				t.Errorf("after the hang, a command returned %d, %v", code, err)
			}
		})
	}
	stacks := make([]byte, 4<<20)
	settle(t, "starting the commands", func() string {
		if n := strings.Count(string(stacks[:runtime.Stack(stacks, true)]), "subprocess.readStart("); n < commands {
			return fmt.Sprintf("%d that do not wait for the script", commands-n)
		}
		return ""
	})
	if added := threads(t) - before; added > runtime.GOMAXPROCS(0)+commands/4 {
		t.Errorf("%d commands added %d threads", commands, added)
	}
}

func runBriefCommand(t *testing.T) {
	t.Helper()
	c := Command{Args: []string{"sh", "-c", "exit 3"}}
	if code, err := c.Run(t.Context(), nil, io.Discard, io.Discard); code != 3 || err != nil {
		t.Errorf("got %d, %v, want the exit code 3", code, err)
	}
}

// The child stands for an orphan too: while it is a zombie, other commands must still end.
func TestAwaitExitOfAZombie(t *testing.T) {
	child := exec.Command("true")
	if err := child.Start(); err != nil {
		t.Fatal(err)
	}
	for unix.Waitid(unix.P_PID, child.Process.Pid, new(unix.Siginfo), unix.WEXITED|unix.WNOWAIT, nil) == unix.EINTR {
	}
	runBriefCommand(t)
	awaitExit(child.Process.Pid) // no further signal arrives
	if err := child.Wait(); err != nil {
		t.Errorf("the child's exit status was lost: %v", err)
	}
	awaitExit(child.Process.Pid) // the child no longer exists
}

func TestCommandInVirtualTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { runBriefCommand(t) })
}
