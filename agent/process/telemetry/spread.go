package telemetry

import (
	"math"
	"sync/atomic"
)

// A timer's histogram has eight buckets, called steps, for each power of two. The buckets cover
// values from 2⁻¹⁰ to 2³¹. In milliseconds, that is a microsecond to 25 days; in bytes, the maximum
// is 2 GiB.
const (
	lowestExp = -10
	steps     = (31 - lowestExp) << 3
	stepShift = 52 - 3 // keeps a float64's exponent and 3 mantissa bits
	firstStep = (1023 + lowestExp) << 3
)

// histogram is the histogram of a timer. It counts the values in each bucket since the agent
// started. The buckets are fixed, so a timer needs the same memory at any request rate.
type histogram struct {
	counts [steps]atomic.Uint32
	// old is a snapshot of counts from at most a minute ago, and older is the snapshot from a
	// minute before that. Quantiles cover the values added since older. Both fields are guarded by
	// Registry.mu.
	older, old counts
}

// counts is a snapshot of a histogram, with the number of values in each bucket. A count wraps
// around at 2³², but the difference between two snapshots is still correct.
type counts [steps]uint32

func (s *histogram) add(value float64) {
	step := 0
	if value > 0 {
		step = min(max(int(math.Float64bits(value)>>stepShift)-firstStep, 0), steps-1)
	}
	s.counts[step].Add(1)
}

// now returns a snapshot of the histogram.
func (s *histogram) now() (c counts) {
	for i := range s.counts {
		c[i] = s.counts[i].Load()
	}
	return c
}

// since returns the histogram of the values that were added between the earlier snapshot then and
// c.
func (c counts) since(then *counts) counts {
	for i := range c {
		c[i] -= then[i]
	}
	return c
}

// roll takes a new snapshot and discards the oldest, so that quantiles no longer cover the oldest
// minute.
func (s *histogram) roll() { s.older, s.old = s.old, s.now() }

// quantiles estimates the given quantiles of the histogram. shares must be between 0 and 1, in
// ascending order. If the histogram is empty, every result is NaN.
func (c *counts) quantiles(shares ...float64) []float64 {
	all := 0
	for _, n := range c {
		all += int(n)
	}
	values := make([]float64, len(shares))
	step, below := 0, 0
	for i, share := range shares {
		if all == 0 {
			values[i] = math.NaN()
			continue
		}
		rank := max(1, int(math.Ceil(share*float64(all))))
		for below+int(c[step]) < rank {
			below += int(c[step])
			step++
		}
		within := (float64(rank-below) - 0.5) / float64(c[step])
		values[i] = bottomOf(step) + within*(bottomOf(step+1)-bottomOf(step))
	}
	return values
}

// bottomOf returns the lower bound of a histogram bucket.
func bottomOf(step int) float64 {
	if step == 0 {
		return 0
	}
	return math.Float64frombits(uint64(step+firstStep) << stepShift)
}
