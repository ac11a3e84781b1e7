package proctest

import (
	"cmp"
	"context"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"
)

const (
	// timeout bounds the wait for a process to start or exit. It allows for a busy machine.
	timeout = time.Minute
	// pollInterval is the pause between two attempts of [Eventually].
	pollInterval = 20 * time.Millisecond
	// loggedBytes is how much of each output stream a failed test logs, counted from the end.
	loggedBytes = 32 << 10
)

// Process is a program that runs in the background.
type Process struct {
	Cmd            *exec.Cmd
	Stdout, Stderr *Buffer
	Done           <-chan struct{} // closed when the process has exited
}

// Start starts a command, and captures the output streams that it does not redirect. When the test
// ends, the process is killed, and its output is logged if the test failed.
func Start(t testing.TB, cmd *exec.Cmd) *Process {
	t.Helper()
	done := make(chan struct{})
	p := &Process{Cmd: cmd, Stdout: new(Buffer), Stderr: new(Buffer), Done: done}
	cmd.Stdout, cmd.Stderr = cmp.Or[io.Writer](cmd.Stdout, p.Stdout), cmp.Or[io.Writer](cmd.Stderr, p.Stderr)
	cmd.WaitDelay = cmp.Or(cmd.WaitDelay, timeout/2) // a child process may keep the output pipes open
	kill := bindLifetime(cmd)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	go func() {
		_ = cmd.Wait() // Process.Wait reports the exit code
		close(done)
	}()
	t.Cleanup(func() {
		kill()
		if <-done; t.Failed() {
			t.Logf("standard output of %s:\n%s\nstandard error:\n%s", cmd, p.Stdout.tail(), p.Stderr.tail())
		}
	})
	return p
}

// Pid returns the process ID.
func (p *Process) Pid() int { return p.Cmd.Process.Pid }

// Output returns the standard output so far, followed by the standard error.
func (p *Process) Output() string { return p.Stdout.String() + p.Stderr.String() }

// Running reports whether the process has not exited.
func (p *Process) Running() bool {
	select {
	case <-p.Done:
		return false
	default:
		return true
	}
}

// Signal sends a signal.
func (p *Process) Signal(t testing.TB, signal os.Signal) {
	t.Helper()
	if err := p.Cmd.Process.Signal(signal); err != nil {
		t.Fatalf("%s: %v", p.Cmd, err)
	}
}

// Wait waits for the process to exit and returns its exit code.
func (p *Process) Wait(t testing.TB) int {
	t.Helper()
	select {
	case <-p.Done:
	case <-time.After(timeout):
		t.Fatalf("%s did not exit within %s", p.Cmd, timeout)
	}
	return p.Cmd.ProcessState.ExitCode()
}

// Stop sends a signal, waits for the process to exit, and returns its exit code.
func (p *Process) Stop(t testing.TB, signal os.Signal) int {
	t.Helper()
	p.Signal(t, signal)
	return p.Wait(t)
}

// Kill kills the process and waits for it to exit.
func (p *Process) Kill(t testing.TB) {
	t.Helper()
	p.Stop(t, os.Kill)
}

// Buffer collects output. It is safe for concurrent use.
type Buffer struct {
	mu   sync.Mutex
	text strings.Builder
}

// Write appends to the buffer.
func (b *Buffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

// String returns the contents of the buffer.
func (b *Buffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}

func (b *Buffer) tail() string {
	text := b.String()
	return text[max(0, len(text)-loggedBytes):]
}

// Eventually repeats try until it returns nil. It fails the test if that takes longer than limit.
func Eventually(t testing.TB, limit time.Duration, what string, try func(context.Context) error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	tick := time.Tick(pollInterval)
	for err := try(ctx); err != nil; err = try(ctx) {
		select {
		case <-ctx.Done():
			t.Fatalf("not within %s: %s: %v", limit, what, err)
		case <-tick:
		}
	}
}
