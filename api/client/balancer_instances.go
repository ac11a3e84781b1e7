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

// instance is an available instance. It keeps its state from one list to the next.
type instance struct {
	Endpoint
	backoff atomic.Pointer[backoff] // nil unless the latest attempt has failed
	pools   sync.Map                // of *http.Transport by the one that it was cloned from
	// failures counts the requests that have failed since the last successful one.
	failures atomic.Int64
}

// recordRequest counts the result of a request that was sent.
func (in *instance) recordRequest(failed bool) {
	if failed {
		in.failures.Add(1)
	} else if in.failures.Load() != 0 { // a write would make all cores contend
		in.failures.Store(0)
	}
}

// weightFactor returns the fraction of its weight that the instance keeps.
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

// markFailed makes the following calls prefer other instances. Each further failure doubles the period, or else a call that
// waits for several silent hosts would outlast their rests, and so would every later one.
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
	if in.backoff.Load() != nil { // a write would make all cores contend
		in.backoff.Store(nil)
	}
}

func (in *instance) inBackoff() bool {
	last := in.backoff.Load()
	return last != nil && time.Now().Before(last.until)
}

type dialFunc func(ctx context.Context, network, address string) (net.Conn, error)

// dial connects to the instance. It gives up early unless that is the last one to try.
func (in *instance) dial(ctx context.Context, dial dialFunc, network, address string, isLast bool) (net.Conn, error) {
	limited := ctx
	if !isLast {
		var cancel context.CancelFunc
		limited, cancel = context.WithTimeout(ctx, connectTimeout)
		defer cancel()
	}
	conn, err := dial(limited, network, address)
	if err != nil && ctx.Err() == nil {
		in.markFailed() // net/http completes a dial even if its request has timed out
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
	// tiers is ordered by preference. A later one is used only if the earlier ones cannot be reached.
	tiers [][]weighted
	all   map[Endpoint]*instance
	err   error
}

type weighted struct {
	*instance
	// sum includes the weights of the earlier instances of the tier.
	weight, sum float64
}

// newInstanceList returns the list of the agent's shares. It reuses previous instances, and modifies shares.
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
		weight := cmp.Or(s.Share, float64(s.Weight), 1) // only the first tier has shares, and last resorts have no weights
		sum += weight
		tier := &l.tiers[len(l.tiers)-1]
		*tier = append(*tier, weighted{in, weight, sum})
	}
	return l
}

// draw selects an instance by weight, or returns nil if all have been tried. It selects a resting one only if there is no other.
func (l *instanceList) draw(tried map[*instance]bool) (in *instance, wasInBackoff bool) {
	first := l.tiers[0]
	point := rand.Float64() * first[len(first)-1].sum
	i, _ := slices.BinarySearchFunc(first, point, func(w weighted, point float64) int { return cmp.Compare(w.sum, point) })
	// The sums contain the full weights. Rejecting a failing instance here, and drawing again, gives the reduced ones exactly.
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

// drawAmong selects by weight from the first tier that has eligible instances.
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
