package client

import (
	"cmp"
	"context"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// instance is an available instance of a service. The same value is reused when the list of
// instances changes, so its connection pools and failure counts survive the change.
type instance struct {
	Endpoint
	backoff atomic.Pointer[backoff] // nil unless the latest connection attempt failed
	pools   sync.Map                // maps a base *http.Transport to its clone
	// failures counts the requests that have failed since the last successful one.
	failures atomic.Int64
}

// recordRequest counts the success or failure of a request that was sent to the instance. A request
// also counts as failed if it ends because its body cannot be read. A request that was never sent
// must not be recorded.
func (in *instance) recordRequest(failed bool) {
	if failed {
		in.failures.Add(1)
	} else if in.failures.Load() != 0 {
		// Load before storing, because a store on every request would make all CPU cores contend
		// for this field.
		in.failures.Store(0)
	}
}

// weightFactor returns the factor by which the instance's weight is multiplied. It is 1 unless the
// instance's recent requests have failed.
func (in *instance) weightFactor() float64 {
	if in.failures.Load() >= failingAfter {
		return 1.0 / failingDivisor
	}
	return 1
}

type backoff struct {
	until  time.Time
	period time.Duration
}

// markFailed starts a backoff period after a failed connection, during which calls prefer other
// instances. A failure during the period changes nothing.
//
// Each further failure doubles the period. With a fixed period, a call that waits for several
// unresponsive hosts in turn could take longer than their backoff. The next call would then try all
// of those hosts again, and so would every later call.
func (in *instance) markFailed() {
	period := initialBackoff
	if last := in.backoff.Load(); last != nil {
		if time.Now().Before(last.until) {
			return
		}
		period = min(2*last.period, maxBackoff)
	}
	in.backoff.Store(&backoff{time.Now().Add(period), period})
}

func (in *instance) markReached() {
	// Load before storing, because a store on every call would make all CPU cores contend for this
	// field.
	if in.backoff.Load() != nil {
		in.backoff.Store(nil)
	}
}

func (in *instance) inBackoff() bool {
	last := in.backoff.Load()
	return last != nil && time.Now().Before(last.until)
}

type dialFunc func(ctx context.Context, network, address string) (net.Conn, error)

// dial connects to the instance, and starts its backoff if that fails. Unless isLast is true, it
// gives up after connectTimeout so that the caller can try another instance.
func (in *instance) dial(ctx context.Context, dial dialFunc, network, address string, isLast bool) (net.Conn, error) {
	limited := ctx
	if !isLast {
		var cancel context.CancelFunc
		limited, cancel = context.WithTimeout(ctx, connectTimeout)
		defer cancel()
	}
	conn, err := dial(limited, network, address)
	if err != nil && ctx.Err() == nil {
		// The instance is marked as failed even if the request that caused this dial has already
		// timed out, because net/http lets the dial run to its end.
		in.markFailed()
	}
	return conn, err
}

func (in *instance) closeIdleConnections() {
	for _, pool := range in.pools.Range {
		pool.(*http.Transport).CloseIdleConnections()
	}
}

// instanceList is an immutable list of the available instances, or the reason why there are none.
type instanceList struct {
	// tiers groups the instances by preference. A later tier is used only if no instance of the
	// earlier tiers can be reached.
	tiers [][]weighted
	all   map[Endpoint]*instance
	err   error
}

type weighted struct {
	*instance
	// weight is the instance's own weight. sum is the cumulative weight of this instance and the
	// earlier instances in its tier.
	weight, sum float64
}

// newInstanceList builds a list from the shares that the agent returned. It reuses the instances in
// previous, so that they keep their state. A nonzero port overrides the registered ports. The
// shares slice is modified.
func newInstanceList(shares []InstanceShare, port int, previous map[Endpoint]*instance) *instanceList {
	l := &instanceList{all: make(map[Endpoint]*instance, len(shares))}
	shares = slices.DeleteFunc(shares, func(s InstanceShare) bool { return s.Tier < 1 || s.Address == "" })
	slices.SortStableFunc(shares, func(a, b InstanceShare) int { return cmp.Compare(a.Tier, b.Tier) })
	var sum float64
	for i, s := range shares {
		if i == 0 || s.Tier != shares[i-1].Tier {
			l.tiers = append(l.tiers, nil)
			sum = 0
		}
		e := Endpoint{Node: s.Node, ServiceID: s.ServiceID, Host: s.Address, Port: cmp.Or(port, s.Port)}
		in := previous[e]
		if in == nil {
			in = &instance{Endpoint: e}
		}
		l.all[e] = in
		// Use the instance's share of the traffic as its weight. Instances in fallback tiers have
		// no share, so they use their registered weight. Last-resort instances have no weight
		// either, and each gets the weight 1.
		weight := cmp.Or(s.Share, float64(s.Weight), 1)
		sum += weight
		tier := &l.tiers[len(l.tiers)-1]
		*tier = append(*tier, weighted{in, weight, sum})
	}
	return l
}

// draw randomly selects an instance that is not in tried, by weight. It returns nil if all
// instances have been tried. It selects an instance that is in backoff only if no other instance
// remains, and then reports wasInBackoff.
func (l *instanceList) draw(tried map[*instance]bool) (in *instance, wasInBackoff bool) {
	first := l.tiers[0]
	point := rand.Float64() * first[len(first)-1].sum
	i, _ := slices.BinarySearchFunc(first, point, func(w weighted, point float64) int { return cmp.Compare(w.sum, point) })
	// The cumulative sums contain the full weights, even for failing instances. Accept a failing
	// instance only with the probability of its weight factor, and otherwise select again below.
	// Together, the two steps give exactly the reduced weights.
	isAccepted := rand.Float64() < first[i].weightFactor()
	if in := first[i].instance; isAccepted && !tried[in] && !in.inBackoff() {
		return in, false
	}
	in = l.drawAmong(func(in *instance) bool { return !tried[in] && !in.inBackoff() })
	if in != nil {
		return in, false
	}
	return l.drawAmong(func(in *instance) bool { return !tried[in] }), true
}

// drawAmong randomly selects an eligible instance by weight, from the first tier that has an
// eligible instance. It returns nil if no instance is eligible.
func (l *instanceList) drawAmong(isEligible func(*instance) bool) (chosen *instance) {
	for _, tier := range l.tiers {
		var sum float64
		for _, w := range tier {
			if !isEligible(w.instance) {
				continue
			}
			weight := w.weight * w.weightFactor()
			sum += weight
			if rand.Float64()*sum < weight {
				chosen = w.instance
			}
		}
		if chosen != nil {
			break
		}
	}
	return chosen
}
