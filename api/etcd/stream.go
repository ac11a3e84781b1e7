package etcd

import (
	"context"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/muster-sd/muster/internal/loop"
)

// inbox receives a stream's requests in the background, so that the handler can also wait
// for other events.
type inbox[R any] struct {
	messages chan message[R]
	// ready is signaled after a message is queued. A handler can wait on it without consuming the
	// message.
	ready chan struct{}
}

// message holds either a request from the client, or the error that ended the stream of requests.
type message[R any] struct {
	request *R
	err     error
}

func newInbox[R any](ctx context.Context, receive func() (*R, error)) inbox[R] {
	in := inbox[R]{make(chan message[R], 1), make(chan struct{}, 1)}
	go func() {
		for m := (message[R]{}); m.err == nil; {
			m.request, m.err = receive()
			select {
			case in.messages <- m:
			case <-ctx.Done():
				return
			}
			loop.Wake(in.ready)
		}
	}()
	return in
}

// leaderCheck returns a function that a stream must call periodically. If the client has asked to
// require a leader, the function returns an error once the cluster has had no leader for
// leaderlessTimeout.
func (s *server) leaderCheck(ctx context.Context) func() error {
	seen := time.Now()
	return func() error {
		if !s.lacksLeader(ctx) {
			seen = time.Now()
		} else if time.Since(seen) >= leaderlessTimeout {
			return rpctypes.ErrGRPCNoLeader
		}
		return nil
	}
}
