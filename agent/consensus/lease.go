package consensus

import (
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Progress is the leader's view of the replication to another server.
type Progress struct {
	// Voter reports whether the server is a voter.
	Voter bool
	// LastContact is the age of the newest request that the server has acknowledged, measured from
	// when that request was sent. It is negative if the server has acknowledged none in this term.
	LastContact time.Duration
	// Match is the index of the last entry that the server has acknowledged in this term, or zero.
	Match uint64
	// Uninitialized reports that the server started without Raft state, and is waiting to be admitted (see
	// [Node.Uninitialized]). While such a server is a voter in the configuration, the leader ignores its
	// acknowledgments.
	Uninitialized bool
}

// lease tracks the period in which a leader may serve reads from its own state, without contacting
// a quorum.
//
// A follower that has acknowledged a request grants no vote for the length of its election timeout.
// Once a quorum has acknowledged requests, no other leader can therefore exist until those timeouts
// have expired. The leader counts each timeout from when it sent the request. All times are on the
// node's monotonic clock.
type lease struct {
	clock    func() time.Duration // the monotonic time since the node was opened
	wall     func() time.Time
	duration time.Duration // the maximum length of the lease
	self     string
	members  func() []Peer

	// until is the time at which the lease ends. It is math.MaxInt64 for a single voter, and zero
	// if there is no lease.
	until atomic.Int64
	// latest is the end of the most recent lease that a quorum granted. Unlike the field until, it
	// keeps its value after the lease or the term has ended.
	latest atomic.Int64
	// wallOrigin is the wall-clock time at which the monotonic clock was zero, in Unix nanoseconds.
	// It moves forward when the machine is suspended, because the monotonic clock stops during a
	// suspension. Linux's CLOCK_BOOTTIME would count a suspension, but it is not portable, and
	// needs a system call for each read.
	wallOrigin atomic.Int64

	mu        sync.Mutex
	term      uint64 // the term to which the data in peers belongs
	peers     map[string]*peerAcks
	suspended uint64 // the term in which the lease is given up for a leadership transfer
	// revoked is the time of the last call of revoke. Requests that were sent earlier do not extend
	// the lease.
	revoked time.Duration
	// renewed is called when an expired lease becomes valid again. l.mu is not held during the
	// call.
	renewed func()

	// round counts the leadership checks of [Node.askQuorum]. Each heartbeat records the value of
	// round when it is sent, so that its response cannot confirm a read that began later.
	round atomic.Int64
	// heartbeatAcked is closed when a follower acknowledges a heartbeat. It is nil while no
	// goroutine waits for that.
	heartbeatAcked chan struct{}
}

// peerAcks records what one follower has acknowledged in the current term.
type peerAcks struct {
	until     time.Duration // how long this follower supports the lease
	round     int64         // the round of the newest acknowledged heartbeat
	lastAcked time.Duration // when the newest acknowledged request was sent
	match     uint64
	fresh     bool
	promoted  time.Duration // when this leader began to make the follower a voter
}

const never = time.Duration(-1)

// holds reports whether the lease is valid now.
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

// valid reports whether the lease has not expired. Unlike [lease.holds], it does not check whether
// the machine was suspended.
func (l *lease) valid() bool { return int64(l.clock()) < l.until.Load() }

// readClocks returns the monotonic time, and how far the wall clock has moved ahead of the
// monotonic clock since l.wallOrigin was last set.
func (l *lease) readClocks() (now, gain time.Duration) {
	wall := l.wall().UnixNano()
	now = l.clock()
	return now, time.Duration(wall-l.wallOrigin.Load()) - now
}

// followWallClock revokes the lease if the wall clock has jumped ahead, because the machine may
// have been suspended. If the clock was merely set, the revocation costs only one round trip to the
// followers. The caller must hold l.mu.
func (l *lease) followWallClock() {
	if _, gain := l.readClocks(); gain.Abs() <= suspendLimit {
		return
	}
	// Read the clocks again, because the thread may have been preempted between its two readings.
	_, gain := l.readClocks()
	if gain > suspendLimit {
		l.revoke()
	}
	l.wallOrigin.Add(int64(gain))
}

// revoke ends the lease, and discards the acknowledgments of all requests that were sent until now.
// The lease of a single voter is not affected. The caller must hold l.mu.
func (l *lease) revoke() {
	l.revoked = l.clock()
	if until := l.until.Load(); until != math.MaxInt64 {
		l.until.Store(min(until, int64(l.revoked)))
	}
	for _, peer := range l.peers {
		peer.until = min(peer.until, l.revoked)
	}
}

// left returns how long the lease remains valid without further acknowledgments.
func (l *lease) left() time.Duration {
	until := l.until.Load()
	if until == math.MaxInt64 {
		return l.duration
	}
	return max(0, time.Duration(until)-l.clock())
}

// silence returns the time since a quorum last renewed the lease, if the lease has expired. It
// returns zero if the lease is valid, or if there has been no lease in this term.
func (l *lease) silence() time.Duration {
	until := l.until.Load()
	if l.holds() || until <= 0 {
		return 0
	}
	return l.clock() - time.Duration(until) + l.duration
}

// sinceQuorum returns an upper bound for the time since a quorum last acknowledged this server as
// its leader.
func (l *lease) sinceQuorum() time.Duration {
	return l.clock() - time.Duration(l.latest.Load()) + l.duration
}

// peerInTerm returns the acknowledgments of a server in term, or nil if a newer term has begun. If
// term is new, it first discards the lease of the previous term. The caller must hold l.mu.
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
		peer = &peerAcks{until: never, lastAcked: never, promoted: never}
		l.peers[id] = peer
	}
	return peer
}

// extend records that a follower has acknowledged a request that was sent at the time sent, and so
// will not vote for the given timeout. The caller must hold l.mu.
func (l *lease) extend(peer *peerAcks, sent, timeout time.Duration) {
	if sent >= l.revoked {
		peer.until = max(peer.until, sent+timeout*leasePart/leaseWhole)
	}
}

// recordHeartbeat records that a follower has acknowledged a heartbeat. timeout is how long the
// follower has promised not to vote.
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

// waitConfirmed waits until a quorum has acknowledged heartbeats of term that were sent in the
// given round or a later one. It returns false if a newer term begins or ended is closed first.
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

// recordMatch records that a follower has all entries up to index. If promised is true, the
// response also extends the lease by BaseTimeout, the shortest election timeout that a server can
// have. That keeps the lease valid between the rare heartbeats of a leader whose timeout is much
// longer than the follower's.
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

// recordFresh records that a server has responded that it has no earlier Raft state. The server's
// earlier acknowledgments no longer count.
func (l *lease) recordFresh(term uint64, id string, sent time.Duration) {
	l.updatePeer(term, id, func(peer *peerAcks) {
		peer.lastAcked, peer.until, peer.round = max(peer.lastAcked, sent), never, 0
		// Ignore a response to a request that was sent before the server's promotion to voter. The
		// server may have sent that response before it was admitted, so the response would be
		// outdated.
		if !peer.fresh && sent > peer.promoted {
			peer.fresh, peer.match = true, 0
		}
	})
}

// recordPromotion records that a server is about to become a voter. Only an admitted server is
// promoted, so the leader stops treating the server as one without Raft state (see [Node.Uninitialized]),
// instead of waiting for its next heartbeat response. If the server really has no Raft state, that
// response says so.
func (l *lease) recordPromotion(term uint64, id string) {
	l.updatePeer(term, id, func(peer *peerAcks) { peer.fresh, peer.promoted = false, l.clock() })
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

// refresh recomputes the lease. It must be called when the configuration or the term may have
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

// update recomputes the end of the lease, and reports whether an expired lease has become valid.
// The caller must hold l.mu.
func (l *lease) update() (began bool) {
	l.followWallClock()
	held, end := l.valid(), int64(l.end())
	l.until.Store(end)
	if end > 0 && end != math.MaxInt64 {
		l.latest.Store(end)
	}
	return !held && l.valid()
}

// end returns the time until which a quorum supports the lease, or zero if there is no lease. The
// caller must hold l.mu.
func (l *lease) end() time.Duration {
	if l.suspended == l.term {
		return 0
	}
	return max(0, time.Duration(l.quorumValue(func(peer *peerAcks) int64 { return int64(peer.until) })))
}

// quorumValue returns the highest value that a quorum of the voters has reached, where the function
// value returns the value of one follower, such as the end of its promise not to vote. This server
// counts as having reached every value. The result is the constant never if this server is not a
// voter, or if too few followers have responded. The caller must hold l.mu.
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

// suspend gives up the lease for the rest of term, or until resume is called.
func (l *lease) suspend(term uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.peerInTerm(term, l.self)
	l.suspended = term
	l.update()
}

// resume undoes suspend after a failed leadership transfer. Only requests that are sent from now on
// renew the lease, because the target of the transfer may no longer honor its earlier
// acknowledgments.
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

// progress returns the replication progress of each other server in term, by server ID.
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
			p.Match, p.Uninitialized = peer.match, peer.fresh
			if peer.lastAcked != never {
				p.LastContact = now - peer.lastAcked
			}
		}
		known[member.ID] = p
	}
	return known
}
