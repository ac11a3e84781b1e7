package rpc

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/muster-sd/muster/internal/mvcc"
)

func TestStopIsGraceful(t *testing.T) {
	begun, finish := make(chan struct{}, 2), make(chan struct{})
	n := start(t, handler{
		apply: func(ctx context.Context, _ *ApplyRequest) ([]byte, error) {
			begun <- struct{}{}
			<-finish
			return []byte("done"), ctx.Err()
		},
		query: func(ctx context.Context, _ *QueryRequest, _ func(Reply) error) error {
			begun <- struct{}{}
			<-ctx.Done()
			return ctx.Err()
		},
	}, nil)
	c := client(t, n, nil)
	applied, asked, stopped := make(chan error, 1), make(chan error, 1), make(chan error, 1)
	go func() { _, err := c.Apply(t.Context(), "a", &ApplyRequest{}); applied <- err }()
	go func() { asked <- c.Query(t.Context(), "a", &QueryRequest{}, nil) }()
	await(t, "a handler", begun)
	await(t, "a handler", begun)
	go func() { stopped <- n.stop() }()
	if err := await(t, "the query", asked); !errors.Is(err, &mvcc.Error{Code: mvcc.ShuttingDown}) {
		t.Errorf("the query that waited: %v", err)
	}
	for { // until the client has noticed that the connection has ended
		_, err := c.Apply(t.Context(), "a", &ApplyRequest{})
		if !Unsent(err) {
			t.Fatalf("a call to a server that stops: %v", err)
		}
		if errors.Is(err, &HandshakeError{Status: StatusNotServed}) {
			break
		}
	}
	close(finish)
	if err := await(t, "the command", applied); err != nil {
		t.Errorf("the command that was under way: %v", err)
	}
	if err := await(t, "the end", stopped); err != nil {
		t.Errorf("Run: %v", err)
	}
}

func TestStopCuts(t *testing.T) {
	begun, out := make(chan struct{}, 1), make(chan struct{})
	n := start(t, handler{apply: func(ctx context.Context, r *ApplyRequest) ([]byte, error) {
		begun <- struct{}{}
		<-ctx.Done()
		if string(r.Command) == "for ever" {
			<-out
		}
		return nil, ctx.Err()
	}}, func(_ *MuxConfig, s *ServerConfig) { s.StopTimeout = 20 * time.Millisecond })
	defer close(out)
	c := client(t, n, nil)
	failed := make(chan error, 1)
	go func() {
		_, err := c.Apply(t.Context(), "a", &ApplyRequest{Command: []byte("for ever")})
		failed <- err
	}()
	await(t, "the handler", begun)
	if err := n.stop(); err == nil || !strings.Contains(err.Error(), "1 calls did not end") {
		t.Errorf("Run with a handler that does not return: %v", err)
	}
	if err := await(t, "the call", failed); !Lost(err) {
		t.Errorf("a call that was cut: %v", err)
	}
}

// TestGracefulStopAnswersAll stops servers under load. Each command must either get its result, or
// certainly not have been executed.
func TestGracefulStopAnswersAll(t *testing.T) {
	for range 10 {
		var done, carried atomic.Int64
		busy := make(chan struct{})
		n := start(t, handler{apply: func(context.Context, *ApplyRequest) ([]byte, error) {
			if done.Add(1) == 500 {
				close(busy)
			}
			return []byte("ok"), nil
		}}, nil)
		c := client(t, n, nil)
		var group sync.WaitGroup
		for range 64 {
			group.Go(func() {
				for {
					_, err := c.Apply(t.Context(), "a", &ApplyRequest{Command: make([]byte, 300)})
					if err != nil {
						if !Unsent(err) {
							t.Errorf("a command may be carried out or not: %v", err)
						}
						return
					}
					carried.Add(1)
				}
			})
		}
		await(t, "a busy server", busy)
		if err := n.stop(); err != nil {
			t.Error(err)
		}
		group.Wait()
		if carried.Load() != done.Load() {
			t.Errorf("%d commands were carried out, %d were answered", done.Load(), carried.Load())
		}
	}
}
