package state

const (
	// maxDateNumber is the highest Unix time in microseconds that [NextNumber] returns, a date in
	// the year 2219. It leaves a margin below 2^53, above which JSON clients that use doubles lose
	// precision.
	maxDateNumber = 1<<53 - 1<<50
	// numberGap is the amount by which [NextNumber] raises an index, revision or zxid after a
	// restore, if the current time would not give a higher number.
	numberGap = 1 << 32

	// shortLimit is the lowest number with 15 digits.
	shortLimit = 100_000_000_000_000
	// Short numbers count steps of 10 microseconds since the start of 2026 in UTC, and reach
	// shortLimit in 2057. shortEpoch is that start in Unix milliseconds.
	shortEpoch          = 1_767_225_600_000
	stepsPerMillisecond = 100
)

// NextNumber returns the index, etcd revision or ZooKeeper zxid at which counting continues after a
// restore or recovery. last is the highest known value, and at is the current time in Unix
// milliseconds.
//
// Clients may have seen higher values than last, from writes that have since been lost. NextNumber
// therefore returns the Unix time in microseconds, which grows faster than any of these counters.
// If that time is unusable or not above last, it adds numberGap to last instead.
func NextNumber(last uint64, at int64) uint64 {
	if at > 0 && at <= maxDateNumber/1000 && uint64(at)*1000 > last {
		return uint64(at) * 1000
	}
	return last + numberGap
}

// nextShortNumber is like [NextNumber], but counts steps of 10 microseconds since 2026. The result
// has at most 14 digits, provided that last has no more and the clock is plausible. That count
// still grows faster than the index and the etcd revision, as long as a cluster averages fewer than
// 100,000 writes per second.
func nextShortNumber(last uint64, at int64) uint64 {
	if at <= shortEpoch || at-shortEpoch >= shortLimit/stepsPerMillisecond {
		return NextNumber(last, at)
	}
	if steps := uint64(at-shortEpoch) * stepsPerMillisecond; steps > last {
		return steps
	}
	return last + numberGap
}

// HasShortNumbers reports whether v's index and etcd revision have at most 14 digits. If either has
// more, clients may have seen long values of both, and a restore must continue with long numbers.
func (v *View) HasShortNumbers() bool { return max(v.Index, uint64(v.Etcd.Revision())) < shortLimit }
