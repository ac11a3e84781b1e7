package telemetry

import (
	"math"
	"slices"
	"sync/atomic"
)

// kind is the type of a metric: counter, gauge or timer.
type kind byte

const (
	counter kind = 'c' // a total to which values are added
	gauge   kind = 'g' // a current value; each update replaces the last
	// A timer records a distribution of values. They are durations in milliseconds, unless the
	// metric's help text names another unit.
	timer kind = 't'
)

type label struct{ name, value string }

// series holds the values recorded for one metric name and set of labels since the agent started.
// Adding a value takes no lock.
type series struct {
	*metric
	labels []label
	key    string // name and labels; used for lookup and sorting
	// perPeer is true for a series about another server. Such a series is removed after a long time
	// without updates.
	perPeer bool

	count     atomic.Uint64
	sum       float // for a gauge, the current value
	histogram atomic.Pointer[histogram]
	// The sum of squares, the minimum and the maximum of the values in the current interval.
	squares, lowest, highest float

	// before holds the totals at the end of the last interval. It is guarded by Registry.mu.
	before total
	// idleIntervals counts the consecutive intervals without an update. It is guarded by
	// Registry.mu.
	idleIntervals int
}

// total is a snapshot of the cumulative count and sum of a series.
type total struct {
	count uint64
	sum   float64
}

func newSeries(m *metric, key string, labels []label) *series {
	s := &series{metric: m, key: key, labels: labels}
	s.perPeer = slices.ContainsFunc(labels, func(l label) bool { return l.name == "peer_id" })
	s.begin()
	return s
}

// begin resets the statistics of the current interval.
func (s *series) begin() {
	s.squares.store(0)
	s.lowest.store(math.Inf(1))
	s.highest.store(math.Inf(-1))
}

// add adds a value to a counter or a timer.
func (s *series) add(value float64) {
	s.sum.add(value)
	s.squares.add(value * value)
	for now := s.lowest.load(); value < now && !s.lowest.swap(now, value); now = s.lowest.load() {
	}
	for now := s.highest.load(); value > now && !s.highest.swap(now, value); now = s.highest.load() {
	}
	if s.kind == timer {
		s.ensureHistogram().add(value)
	}
	s.count.Add(1)
}

// set sets the value of a gauge.
func (s *series) set(level float64) {
	s.sum.store(level)
	s.count.Add(1)
}

// ensureHistogram returns the histogram of a timer. The histogram is allocated on first use, so an
// unused timer needs no memory for it.
func (s *series) ensureHistogram() *histogram {
	if have := s.histogram.Load(); have != nil {
		return have
	}
	s.histogram.CompareAndSwap(nil, &histogram{})
	return s.histogram.Load()
}

func (s *series) total() total {
	// Read the count before the sum. The method add updates them in the opposite order, so the sum
	// includes every counted value, and a mean computed from the two is never too low.
	return total{count: s.count.Load(), sum: s.sum.load()}
}

// float is a float64 that can be updated atomically.
type float struct{ bits atomic.Uint64 }

func (f *float) load() float64       { return math.Float64frombits(f.bits.Load()) }
func (f *float) store(value float64) { f.bits.Store(math.Float64bits(value)) }

// swap is a compare-and-swap: it stores value and returns true if f still holds old.
func (f *float) swap(old, value float64) bool {
	return f.bits.CompareAndSwap(math.Float64bits(old), math.Float64bits(value))
}

func (f *float) add(value float64) {
	for old := f.load(); !f.swap(old, old+value); old = f.load() {
	}
}
