package rpc

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/internal/backoff"
)

// Hedge coordinates the attempts of a hedged read, which is a read that is also sent to a second
// server if the first one is slow. If several copies of the response might not fit into memory, only
// one attempt at a time receives the response. The zero value is ready to use.
type Hedge struct {
	receiving atomic.Pointer[hedgeTurn]
	// overtook is set once a waiting attempt has replaced a slow one. That happens at most once,
	// because each attempt starts from the first byte, and the slow link may be this agent's own.
	overtook atomic.Bool
}

// hedgeTurn is one attempt's permission to receive the response of a [Hedge].
type hedgeTurn struct {
	body      atomic.Pointer[Large] // nil until the transfer has begun
	overtaken chan struct{}         // closed if the attempt must give up its transfer
}

var errOvertaken = errors.New("the response arrived too slowly, so another server sends it instead")

// acquire waits until turn may receive the response, and returns false if ctx is done first. The wait
// counts as progress for r, because r's server is not the cause of the delay.
func (h *Hedge) acquire(ctx context.Context, turn *hedgeTurn, r *QueryRequest) bool {
	for began := time.Now(); !h.receiving.CompareAndSwap(nil, turn); r.progress() {
		current := h.receiving.Load()
		if current != nil && time.Since(began) >= overtakeDelay && current.isSlow() && h.overtook.CompareAndSwap(false, true) {
			close(current.overtaken)
		}
		if !backoff.Sleep(ctx, hedgePoll) {
			return false
		}
	}
	return true
}

// release lets another attempt receive the response.
func (h *Hedge) release() { h.receiving.Store(nil) }

// isSlow reports whether t has received less than a quarter of the response.
func (t *hedgeTurn) isSlow() bool {
	body := t.body.Load()
	return body != nil && body.received.Load() < int64(body.size)/4
}
