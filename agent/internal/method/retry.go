package method

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/muster-sd/muster/agent/backoff"
	"github.com/muster-sd/muster/agent/internal/attempt"
	"github.com/muster-sd/muster/agent/rpc"
)

// Kind determines when a request may be repeated. The numbers cross the wire.
type Kind byte

// Kinds of requests.
const (
	Read    Kind = 1 // has one reply and may be repeated
	Stream  Kind = 2 // may be repeated until its first reply
	Change  Kind = 3 // must not take effect twice
	Command Kind = 4 // a log entry, which is sent with the Apply RPC
)

// Retry reports whether a request that got no reply may be sent again after err, and another
// server or a later attempt could succeed.
func (k Kind) Retry(err error) bool {
	switch {
	case err == nil:
		return false
	case rpc.Unsent(err), rpc.Leaderless(err):
		return true
	case k == Read, k == Stream:
		return rpc.TryElsewhere(err)
	}
	// A stopping server rejects a command before it logs it, but aborts other calls midway.
	return k == Command && rpc.Undone(err)
}

// Bounds of the delay between two rounds of a [Failover].
const (
	minDelay = 50 * time.Millisecond
	maxDelay = 500 * time.Millisecond
)

// Failover sends a request to one server after the other, in rounds.
type Failover struct {
	// Hold returns the time after which no further round starts.
	Hold func() time.Duration
	// Servers returns the node IDs for a round, or why there are none. If it is nil, a round is one
	// call of Try, which then chooses the server itself.
	Servers func() ([]string, error)
	// Try makes one attempt, and reports whether the next may follow; see [Kind.Retry].
	Try func(id string) (retry bool, err error)
	// Progress reports whether a failed round starts the hold time again. It may be nil.
	Progress func() bool
	// GiveUp returns the error of the request when the hold time is over. last is nil if no server
	// was tried.
	GiveUp func(last error) error
}

// For returns a constant [Failover.Hold].
func For(hold time.Duration) func() time.Duration { return func() time.Duration { return hold } }

// Run returns the result of the first attempt that is not retried. If ctx is done while the
// request could still be retried, it returns the error of ctx.
func (f Failover) Run(ctx context.Context) error {
	var last error
	for began := time.Now(); ; {
		servers := []string{""}
		if f.Servers != nil {
			var none error
			if servers, none = f.Servers(); none != nil {
				last = none
			}
		}
		for _, id := range servers {
			retry, err := f.Try(id)
			if last = err; !retry {
				return err
			}
			if ctx.Err() != nil {
				return ctx.Err()
			}
		}
		if f.Progress != nil && f.Progress() {
			began = time.Now()
		} else if time.Since(began) > f.Hold() {
			return f.GiveUp(last)
		}
		attempt.EndGrace(ctx)
		if !backoff.Sleep(ctx, delay(time.Since(began))) {
			return ctx.Err()
		}
	}
}

// delay returns a random eighth to quarter of a request's age. A short outage thus adds little
// latency, and in a long one the retries of many agents do not become the load.
func delay(age time.Duration) time.Duration {
	half := min(age/8, maxDelay/2)
	return max(minDelay, half+rand.N(half+1))
}
