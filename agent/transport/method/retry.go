package method

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/internal/attempt"
	"github.com/muster-sd/muster/internal/backoff"
)

// Kind determines when a request may be repeated. The numbers are part of the wire format.
type Kind byte

// Kinds of requests.
const (
	Read    Kind = 1 // has one reply and may be repeated
	Stream  Kind = 2 // may be repeated until its first reply
	Change  Kind = 3 // must not take effect twice
	Command Kind = 4 // a log entry, which is sent with the Apply RPC
)

// Retry reports whether a request of this kind should be sent again after it has failed with err
// before any reply. That requires that repeating it is safe, and that another server or a later
// attempt could succeed.
//
// Every request is retried if it was not sent, or if there is no leader. If no response arrives,
// only a Read or a Stream is retried, because a Command or a Change may have taken effect.
func (k Kind) Retry(err error) bool {
	switch {
	case err == nil:
		return false
	case rpc.Unsent(err), rpc.Leaderless(err):
		return true
	case k == Read, k == Stream:
		return rpc.TryElsewhere(err)
	}
	// A stopping server rejects a command before it appends it to the log, so the command is safe
	// to retry. A Change, which is not a log entry, can get the same error after it has partly
	// taken effect, so it is not retried.
	return k == Command && rpc.Undone(err)
}

// Bounds of the delay between two rounds of a [Failover].
const (
	minDelay = 50 * time.Millisecond
	maxDelay = 500 * time.Millisecond
)

// Failover sends a request to one server after another until an attempt needs no retry. After a
// round in which all servers have failed, it pauses and starts another round.
//
// Three other retry loops exist. Package replica has two, which wait for a leader. The gateway to
// other datacenters has one, which chooses servers by the results of its liveness probes.
type Failover struct {
	// Hold returns how long the request may be retried. No new round starts after that time.
	Hold func() time.Duration
	// Servers returns the node IDs to try in a round, or an error that says why there are none. If
	// Servers is nil, a round is a single call of Try, which must choose the server itself.
	Servers func() ([]string, error)
	// Try sends the request to one server, and reports whether to retry it; see [Kind.Retry].
	Try func(id string) (retry bool, err error)
	// Progress is called after a failed round. If it returns true, the time limit from Hold starts
	// again. It may be nil.
	Progress func() bool
	// GiveUp returns the request's error when the time limit from Hold has passed. last is the last
	// error, or nil if no server was tried.
	GiveUp func(last error) error
}

// For returns a [Failover.Hold] function that always returns hold.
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

// delay returns the pause before the next round: a random time between an eighth and a quarter of
// the request's age, within minDelay and maxDelay. A short outage therefore adds little latency,
// and in a long outage the retries of many agents do not overload the servers.
func delay(age time.Duration) time.Duration {
	half := min(age/8, maxDelay/2)
	return max(minDelay, half+rand.N(half+1))
}
