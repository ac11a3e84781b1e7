package agent_test

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent"
)

// clientOptions describes a client agent named host1.
func clientOptions(t *testing.T, dataDir string, log *buffer, hcl string) agent.Options {
	t.Helper()
	o := raw(t, fmt.Sprintf("node_name = \"host1\"\ndata_dir = %q\nretry_interval = \"50ms\"\n%s", dataDir, hcl))
	o.Logger = slog.New(slog.NewTextHandler(log, nil))
	return o
}

// runClient runs an agent without waiting for it to find a cluster, and returns its HTTP URL.
func runClient(t *testing.T, o agent.Options) (url string, stop func()) {
	t.Helper()
	a, err := agent.New(o)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- a.Run(ctx) }()
	stop = sync.OnceFunc(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(stop)
	return "http://" + o.Listeners.HTTP[0].Addr().String(), stop
}

func awaitLog(t *testing.T, log *buffer, text string) {
	t.Helper()
	poll, timeout := time.Tick(10*time.Millisecond), time.After(time.Minute)
	for !strings.Contains(log.String(), text) {
		select {
		case <-poll:
		case <-timeout:
			t.Fatalf("the log does not contain %q:\n%s", text, log.String())
		}
	}
}
