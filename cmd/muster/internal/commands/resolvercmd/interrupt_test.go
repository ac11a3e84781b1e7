package resolvercmd

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
)

// liveHost tracks which files are in effect, and fails the test if Docker ever has a dead DNS server.
type liveHost struct {
	host
	t                      *testing.T
	link, listener, docker bool
	// remaining is the number of programs left to run before the simulated interruption.
	remaining int
	killed    bool
}

func newLiveHost(t *testing.T) *liveHost {
	h := &liveHost{t: t}
	h.host = host{t.TempDir(), h.execute, new(fakeHost).lookup}
	if err := os.MkdirAll(filepath.Join(h.root, "etc/systemd"), 0o700); err != nil {
		t.Fatal(err)
	}
	return h
}

func (h *liveHost) has(path string) bool {
	content, _ := h.read(path)
	return content != ""
}

func (h *liveHost) execute(ctx context.Context, line string) (string, error) {
	if !strings.HasPrefix(line, "systemctl ") || strings.HasPrefix(line, "systemctl is-") {
		return new(fakeHost).run(ctx, line)
	}
	if h.remaining--; h.remaining == 0 && h.killed {
		runtime.Goexit()
	}
	switch strings.TrimPrefix(line, "systemctl ") {
	case "restart " + unitName:
		h.link = true
	case "disable --now " + unitName:
		if !h.has(unitPath) {
			return "", errors.New("no such unit")
		}
		h.link = false
	case "restart systemd-resolved":
		h.listener = h.has(stubPath)
	case "restart docker":
		h.docker = h.has(dockerPath)
	}
	if h.docker && (!h.link || !h.listener) {
		h.t.Errorf("Docker has a dead DNS server after %q", line)
	}
	if h.remaining == 0 {
		return "", context.Canceled // systemd completes the job of an interrupted systemctl
	}
	return "", nil
}

func (h *liveHost) perform(undo bool) (err error) {
	r := &runner{host: h.host, out: io.Discard, agent: "127.0.0.1:8600", domain: "consul", docker: true, undo: undo}
	var process sync.WaitGroup
	process.Go(func() { err = r.perform(h.t.Context()) })
	process.Wait()
	return err
}

func TestInterruptionIsHarmless(t *testing.T) {
	const steps = 5
	for _, c := range []struct{ undo, killed, thenUndo bool }{
		{undo: true, killed: true, thenUndo: true},
		{undo: true, killed: true},
		{undo: true, thenUndo: true},
		{killed: true},
		{killed: true, thenUndo: true},
	} {
		h := newLiveHost(t)
		for step := 1; step <= steps; step++ {
			if err := h.perform(!c.undo); err != nil {
				t.Fatal(err)
			}
			h.remaining, h.killed = step, c.killed
			if _ = h.perform(c.undo); h.remaining > 0 {
				t.Fatalf("%+v: step %d was not reached", c, step)
			}
			err := h.perform(c.thenUndo)
			markers, _ := os.ReadDir(filepath.Join(h.root, "run"))
			if want := !c.thenUndo; err != nil || h.link != want || h.listener != want || h.docker != want || len(markers) > 0 {
				t.Errorf("%+v, step %d: returned %v, and left %+v and %v", c, step, err, h, markers)
			}
		}
	}
}
