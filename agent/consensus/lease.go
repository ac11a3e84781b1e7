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
// A follower that has answered a heartbeat grants no vote for the election
// timeout after it came in. So a leader whose heartbeats a quorum has answered
// knows that there is no other for that long after they were sent. All times
// are read from the monotonic clock, which goes on while the process is
// stopped, and count from one moment.
type lease struct {
	clock   func() time.Duration // since the node was opened
	lasts   time.Duration
	self    string
	members func() []Peer

	// until is when the lease ends, forever for a lone voter, and zero if there
	// is none.
	until atomic.Int64

	mu        sync.Mutex
	term      uint64 // the term in which peers have answered
	peers     map[string]*answered
	suspended uint64 // the term in which the lease is given up for a hand-over
	// renewed is called without the lock, when a lease begins that had run out.
	renewed func()

	// round numbers the questions whether this server still leads. A heartbeat
	// carries the number that there was when it was sent, so that it confirms no
	// read that began later.
	round atomic.Int64
	// answered is closed when a heartbeat was answered. It is nil while nobody waits.
	answered chan struct{}
}

// answered is what a server has answered in the term.
type answered struct {
	heartbeat time.Duration // when the newest heartbeat was sent that it answered
	round     int64         // the round of that heartbeat
	any       time.Duration // when the newest call was sent that it answered
	match     uint64
	fresh     bool
}

const never = time.Duration(-1)

// holds reports whether the lease holds now.
func (l *lease) holds() bool {
	until := l.until.Load()
	return until == math.MaxInt64 || until > 0 && int64(l.clock()) < until
}

// left is for how long the lease lasts if nobody answers again.
func (l *lease) left() time.Duration {
	until := l.until.Load()
	if until == math.MaxInt64 {
		return l.lasts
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
	return l.clock() - time.Duration(until) + l.lasts
}

// inTerm returns what a server has answered in a term, or nil for a term that
// is over. The caller holds the lock.
func (l *lease) inTerm(term uint64, id string) *answered {
	if term < l.term {
		return nil
	}
	if term > l.term {
		l.term, l.peers = term, make(map[string]*answered)
		l.until.Store(0)
	}
	peer := l.peers[id]
	if peer == nil {
		peer = &answered{heartbeat: never, any: never}
		l.peers[id] = peer
	}
	return peer
}

// heard notes that a server has answered a heartbeat of a term that was sent at a
// moment, and in a round.
func (l *lease) heard(term uint64, id string, sent time.Duration, round int64) {
	l.note(term, id, func(peer *answered) {
		peer.any = max(peer.any, sent)
		peer.fresh = false
		peer.heartbeat, peer.round = max(peer.heartbeat, sent), max(peer.round, round)
		if l.answered != nil {
			close(l.answered)
			l.answered = nil
		}
	})
}

// lastHeartbeat returns the send time of the newest heartbeat of a term that a server has
// acknowledged, or never.
func (l *lease) lastHeartbeat(term uint64, id string) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	if peer := l.peers[id]; peer != nil && l.term == term {
		return peer.heartbeat
	}
	return never
}

// confirmed waits until a majority has answered heartbeats of a term that were sent
// in a round or after it, and reports whether that came to pass before ended was
// closed.
func (l *lease) confirmed(term uint64, round int64, ended <-chan struct{}) bool {
	for {
		l.mu.Lock()
		l.inTerm(term, l.self)
		if l.term != term {
			l.mu.Unlock()
			return false
		}
		if l.majority(func(peer *answered) int64 { return peer.round }) >= round {
			l.mu.Unlock()
			return true
		}
		if l.answered == nil {
			l.answered = make(chan struct{})
		}
		answered := l.answered
		l.mu.Unlock()
		select {
		case <-answered:
		case <-ended:
			return false
		}
	}
}

// matched notes that a server has the entries up to an index.
func (l *lease) matched(term uint64, id string, sent time.Duration, index uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if peer := l.inTerm(term, id); peer != nil {
		peer.any, peer.match = max(peer.any, sent), max(peer.match, index)
	}
}

// forgetful notes that a server says that it is fresh.
func (l *lease) forgetful(term uint64, id string, sent time.Duration) {
	l.note(term, id, func(peer *answered) {
		peer.any, peer.fresh, peer.heartbeat, peer.round = max(peer.any, sent), true, never, 0
	})
}

func (l *lease) note(term uint64, id string, change func(*answered)) {
	l.mu.Lock()
	peer := l.inTerm(term, id)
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
	l.inTerm(term, l.self)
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
	held := l.holds()
	l.until.Store(int64(l.end()))
	return !held && l.holds()
}

// end is when the lease ends. The caller holds the lock.
func (l *lease) end() time.Duration {
	if l.suspended == l.term {
		return 0
	}
	switch sent := l.majority(func(peer *answered) int64 { return int64(peer.heartbeat) }); sent {
	case int64(never):
		return 0
	case math.MaxInt64:
		return math.MaxInt64
	default:
		return time.Duration(sent) + l.lasts
	}
}

// majority returns the highest value that a majority of the voters has reached. This
// server has reached all. If it is no voter, or too few have answered, it is never.
// The caller holds the lock.
func (l *lease) majority(value func(*answered) int64) int64 {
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
	l.inTerm(term, l.self)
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
	for id, peer := range l.peers {
		if id != l.self {
			peer.heartbeat = never
		}
	}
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
			if peer.any != never {
				p.LastContact = now - peer.any
			}
		}
		known[member.ID] = p
	}
	return known
}
