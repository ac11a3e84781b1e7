package cli

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// An idle stream fails with a timeout error.
func TestStreamSilence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancelCause(context.Background())
		stream := &Stream{ctx: ctx, cancel: cancel, IdleTimeout: time.Minute, body: stuckBody{ctx}, received: new(atomic.Int64)}
		_, err := stream.Read(make([]byte, 1))
		if err == nil || err.Error() != "the agent sent nothing for 1m0s" {
			t.Errorf("error = %v, want the silence and its limit", err)
		}
	})
}

// stuckBody is a response body that blocks until its request is canceled.
type stuckBody struct{ request context.Context }

// Read waits for the end of the request.
func (b stuckBody) Read([]byte) (int, error) {
	<-b.request.Done()
	return 0, b.request.Err()
}

// Close does nothing.
func (b stuckBody) Close() error { return nil }
