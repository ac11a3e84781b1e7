package consensus

import (
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Progress is what a leader knows of another server.
type Progress struct {
	// Voter says whether it votes.
	Voter bool
	// LastContact is the time since a call was sent that it has answered. It is
	// negative if it has answered none in this term.
	LastContact time.Duration
	// Match is the last entry that it is known to have in this term, or zero.
	Match uint64
	// Fresh says that it has no memory of what it was before, and waits to be
	// admitted. While it is a voter of the configuration, nothing that it
	// answers counts.
	Fresh bool
}

// lease is the time for which a leader may answer reads from its own state.
//
// A follower that has acknowledged a request grants no vote for its election timeout. Once a
// quorum has done so, no other leader can exist until those timeouts, counted from when the
// requests were sent, have run out. All times are on the node's monotonic clock.
type lease struct {
	clock    func() time.Duration // since the node was opened
	wall     func() time.Time
	duration time.Duration // at most
	self     string
	members  func() []Peer

	// until is when the lease ends, forever for a lone voter, and zero if there is none.
	until atomic.Int64
	// latest is the last value of until that a quorum granted. It outlasts the lease and its term.
	latest atomic.Int64
	// wallOrigin is the wall-clock time at which clock was zero, in Unix nanoseconds. It grows while
	// the machine is suspended, because the monotonic clock then stops.
	wallOrigin atomic.Int64

	mu        sync.Mutex
	term      uint64 // the term in which peers have answered
	peers     map[string]*peerAcks
	suspended uint64        // the term in which the lease is given up for a leadership transfer
	revoked   time.Duration // requests that were sent earlier do not count
	// renewed is called without the lock, when a lease begins that had run out.
	renewed func()

	// round numbers the questions whether this server still leads. A heartbeat
	// carries the number that there was when it was sent, so that it confirms no
	// read that began later.
	round atomic.Int64
	// heartbeatAcked is closed when a heartbeat was answered. It is nil while nobody waits.
	heartbeatAcked chan struct{}
}

// peerAcks is what a server has acknowledged in the term.
type peerAcks struct {
	until     time.Duration // the end of its share of the lease
	round     int64         // of the newest heartbeat
	lastAcked time.Duration // when the newest request was sent
	match     uint64
	fresh     bool
}

const never = time.Duration(-1)

// holds reports whether the lease holds now.
func (l *lease) holds() bool {
	until := l.until.Load()
	if until == math.MaxInt64 || until <= 0 {
		return until > 0
	}
	now, gain := l.readClocks()
	if gain > suspendLimit {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.update()
		return l.valid()
	}
	return int64(now) < l.until.Load()
}

// valid is holds without the check for a suspension.
func (l *lease) valid() bool { return int64(l.clock()) < l.until.Load() }

// readClocks returns the monotonic time, and how much the wall clock has gained on it.
func (l *lease) readClocks() (now, gain time.Duration) {
	wall := l.wall().UnixNano()
	now = l.clock()
	return now, time.Duration(wall-l.wallOrigin.Load()) - now
}

// followWallClock revokes the lease if the wall clock has jumped ahead. That costs one round
// trip if the clock was merely set. The caller holds the lock.
func (l *lease) followWallClock() {
	if _, gain := l.readClocks(); gain.Abs() <= suspendLimit {
		return
	}
	_, gain := l.readClocks() // again, because the thread may have been preempted between the clocks
	if gain > suspendLimit {
		l.revoke()
	}
	l.wallOrigin.Add(int64(gain))
}

// revoke discards all acknowledgments of requests that were sent until now. The caller holds
// the lock.
func (l *lease) revoke() {
	l.revoked = l.clock()
	if until := l.until.Load(); until != math.MaxInt64 {
		l.until.Store(min(until, int64(l.revoked)))
	}
	for _, peer := range l.peers {
		peer.until = min(peer.until, l.revoked)
	}
}

// left is for how long the lease lasts if nobody answers again.
func (l *lease) left() time.Duration {
	until := l.until.Load()
	if until == math.MaxInt64 {
		return l.duration
	}
	return max(0, time.Duration(until)-l.clock())
}

// silence is for how long the lease has not held, and what it had lasted by
// then: the time since a quorum was heard of. It is zero while it holds.
func (l *lease) silence() time.Duration {
	until := l.until.Load()
	if l.holds() || until <= 0 {
		return 0
	}
	return l.clock() - time.Duration(until) + l.duration
}

// sinceQuorum returns at least the time since a quorum last acknowledged this server as its leader.
func (l *lease) sinceQuorum() time.Duration {
	return l.clock() - time.Duration(l.latest.Load()) + l.duration
}

// peerInTerm returns what a server has answered in a term, or nil for a term that
// is over. The caller holds the lock.
func (l *lease) peerInTerm(term uint64, id string) *peerAcks {
	if term < l.term {
		return nil
	}
	if term > l.term {
		l.term, l.peers = term, make(map[string]*peerAcks)
		l.until.Store(0)
	}
	peer := l.peers[id]
	if peer == nil {
		peer = &peerAcks{until: never, lastAcked: never}
		l.peers[id] = peer
	}
	return peer
}

// extend adds a follower's promise for a request to the lease. The caller holds the lock.
func (l *lease) extend(peer *peerAcks, sent, timeout time.Duration) {
	if sent >= l.revoked {
		peer.until = max(peer.until, sent+timeout*leasePart/leaseWhole)
	}
}

// recordHeartbeat records the response to a heartbeat, with the timeout that the follower has promised.
func (l *lease) recordHeartbeat(term uint64, id string, sent, timeout time.Duration, round int64) {
	l.updatePeer(term, id, func(peer *peerAcks) {
		peer.lastAcked, peer.round, peer.fresh = max(peer.lastAcked, sent), max(peer.round, round), false
		l.extend(peer, sent, timeout)
		if l.heartbeatAcked != nil {
			close(l.heartbeatAcked)
			l.heartbeatAcked = nil
		}
	})
}

// waitConfirmed waits until a majority has answered heartbeats of a term that were sent
// in a round or after it, and reports whether that came to pass before ended was
// closed.
func (l *lease) waitConfirmed(term uint64, round int64, ended <-chan struct{}) bool {
	for {
		l.mu.Lock()
		l.peerInTerm(term, l.self)
		if l.term != term {
			l.mu.Unlock()
			return false
		}
		if l.quorumValue(func(peer *peerAcks) int64 { return peer.round }) >= round {
			l.mu.Unlock()
			return true
		}
		if l.heartbeatAcked == nil {
			l.heartbeatAcked = make(chan struct{})
		}
		answered := l.heartbeatAcked
		l.mu.Unlock()
		select {
		case <-answered:
		case <-ended:
			return false
		}
	}
}

// recordMatch records that a follower has the entries up to an index. If promised is set, the response
// extends the lease by the shortest timeout that any server has. That bridges the time between the
// heartbeats of a leader whose timeout is much longer than the follower's.
func (l *lease) recordMatch(term uint64, id string, sent time.Duration, index uint64, promised bool) {
	l.mu.Lock()
	peer := l.peerInTerm(term, id)
	if peer != nil {
		peer.lastAcked, peer.match = max(peer.lastAcked, sent), max(peer.match, index)
		promised = promised && sent+BaseTimeout*leasePart/leaseWhole >= peer.until+leaseStep
	}
	l.mu.Unlock()
	if promised {
		l.updatePeer(term, id, func(peer *peerAcks) { l.extend(peer, sent, BaseTimeout) })
	}
}

// recordFresh notes that a server says that it is fresh.
func (l *lease) recordFresh(term uint64, id string, sent time.Duration) {
	l.updatePeer(term, id, func(peer *peerAcks) {
		if !peer.fresh {
			peer.match = 0
		}
		peer.lastAcked, peer.fresh, peer.until, peer.round = max(peer.lastAcked, sent), true, never, 0
	})
}

func (l *lease) updatePeer(term uint64, id string, change func(*peerAcks)) {
	l.mu.Lock()
	peer := l.peerInTerm(term, id)
	began := false
	if peer != nil {
		change(peer)
		began = l.update()
	}
	renewed := l.renewed
	l.mu.Unlock()
	if began && renewed != nil {
		renewed()
	}
}

// refresh computes the lease anew, when the configuration or the term may have
// changed.
func (l *lease) refresh(term uint64) {
	l.mu.Lock()
	l.peerInTerm(term, l.self)
	began := l.update()
	renewed := l.renewed
	l.mu.Unlock()
	if began && renewed != nil {
		renewed()
	}
}

// update computes when the lease ends, and reports whether it had run out and
// holds now. The caller holds the lock.
func (l *lease) update() (began bool) {
	l.followWallClock()
	held, end := l.valid(), int64(l.end())
	l.until.Store(end)
	if end > 0 && end != math.MaxInt64 {
		l.latest.Store(end)
	}
	return !held && l.valid()
}

// end is when the lease ends. The caller holds the lock.
func (l *lease) end() time.Duration {
	if l.suspended == l.term {
		return 0
	}
	return max(0, time.Duration(l.quorumValue(func(peer *peerAcks) int64 { return int64(peer.until) })))
}

// quorumValue returns the highest value that a majority of the voters has reached. This
// server has reached all. If it is no voter, or too few have answered, it is never.
// The caller holds the lock.
func (l *lease) quorumValue(value func(*peerAcks) int64) int64 {
	var values []int64
	voter := false
	for _, member := range l.members() {
		switch peer := l.peers[member.ID]; {
		case !member.Voter:
		case member.ID == l.self:
			voter = true
			values = append(values, math.MaxInt64)
		case peer == nil:
			values = append(values, int64(never))
		default:
			values = append(values, value(peer))
		}
	}
	if !voter {
		return int64(never)
	}
	slices.Sort(values)
	return values[(len(values)-1)/2]
}

// suspend gives the lease up in a term.
func (l *lease) suspend(term uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.peerInTerm(term, l.self)
	l.suspended = term
	l.update()
}

// resume takes the lease up again. Only what is sent from now on counts: a
// server that was to take over may have forgotten what it answered before.
func (l *lease) resume(term uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.suspended != term || l.term != term {
		return
	}
	l.suspended = 0
	l.revoke()
	l.update()
}

// progress returns what was answered in a term.
func (l *lease) progress(term uint64) map[string]Progress {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := l.clock()
	known := make(map[string]Progress)
	for _, member := range l.members() {
		if member.ID == l.self {
			continue
		}
		p := Progress{Voter: member.Voter, LastContact: never}
		if peer := l.peers[member.ID]; peer != nil && l.term == term {
			p.Match, p.Fresh = peer.match, peer.fresh
			if peer.lastAcked != never {
				p.LastContact = now - peer.lastAcked
			}
		}
		known[member.ID] = p
	}
	return known
}
