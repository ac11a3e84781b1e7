package gossip

// lamport is a Lamport clock. It orders the pool's messages without relying on synchronized wall
// clocks.
type lamport uint64

// tick advances the clock, and returns a time that is later than every time it has witnessed.
func (l *lamport) tick() uint64 {
	*l++
	return uint64(*l)
}

// witness advances the clock to at least t, the time of a received message. If t is more than
// maxAhead in the future, witness leaves the clock unchanged and returns false, and the caller must
// ignore the message.
func (l *lamport) witness(t uint64) bool {
	if t > uint64(*l)+maxAhead {
		return false
	}
	*l = max(*l, lamport(t))
	return true
}
