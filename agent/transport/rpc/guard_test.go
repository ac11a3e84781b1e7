package rpc

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
)

// Each connection gets its own guard, which can ask the server before it decides on a call.
func TestGuard(t *testing.T) {
	var applied atomic.Int32
	n := start(t, handler{query: echoing.query, apply: func(context.Context, *ApplyRequest) ([]byte, error) {
		applied.Add(1)
		return nil, nil
	}}, nil)
	var guards atomic.Int32
	rejection := errors.New("outdated")
	c := client(t, n, func(cfg *ClientConfig) {
		cfg.Witness = witness(func(id, address string) Guard {
			if id != "a" || address != n.address() {
				t.Errorf("the guard is for %s at %s", id, address)
			}
			isFirst := guards.Add(1) == 1
			return func(ctx context.Context, r *QueryRequest, call func(context.Context, []byte) ([]byte, error)) error {
				if got, err := call(ctx, []byte("compare")); string(got) != "compare" {
					t.Errorf("the guard's call returns %q, %v", got, err)
				}
				if isFirst && string(r.Query) != "status" && r.Options.Datacenter != "dc2" {
					return rejection
				}
				return nil
			}
		})
	})
	query := func(text string) error {
		return c.Query(t.Context(), "a", &QueryRequest{Query: []byte(text)}, func(Reply) error { return nil })
	}
	_, err := c.Apply(t.Context(), "a", &ApplyRequest{Command: []byte("write")})
	for _, err := range []error{err, query("read")} {
		if !errors.Is(err, rejection) || !Unsent(err) || applied.Load() != 0 {
			t.Errorf("a rejected call returns %v, with %d commands applied", err, applied.Load())
		}
	}
	if err := query("status"); err != nil {
		t.Errorf("a permitted call returns %v", err)
	}
	if _, err := c.Apply(t.Context(), "a", &ApplyRequest{Datacenter: "dc2", Command: []byte("write")}); err != nil || applied.Swap(0) != 1 {
		t.Errorf("a permitted command returns %v", err)
	}
	c.Forget("a")
	if _, err := c.Apply(t.Context(), "a", &ApplyRequest{Command: []byte("write")}); err != nil || applied.Load() != 1 {
		t.Errorf("on a new connection, a command returns %v", err)
	}
}
