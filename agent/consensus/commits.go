package consensus

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// commits tells the followers of a leader how far the log is committed.
//
// A follower learns that with the next call that the leader makes to it, so nothing
// has to be said while entries flow. After the last one Raft says it when its
// CommitTimeout is over, again and again whether there is news or not; until then
// who waits for a change at a follower, or reads there what was just written, waits.
// So the leader says it as soon as a follower has all that it was sent, in a call as
// Raft makes it: one without entries, after an entry that the follower has.
type commits struct {
	transport *transport
	wake      chan struct{} // holds one when a follower has answered

	mu        sync.Mutex
	term      uint64 // in which the followers were sent what stands here
	followers map[raft.ServerID]*followerState
	lastAck   time.Duration // when the last one answered, on the clock of the node
	awaited   uint64        // the highest index passed to Announce
}

// followerState is what a leader knows of one follower in its term.
type followerState struct {
	target      raft.ServerAddress
	sent        uint64        // the last entry that it was sent
	match       uint64        // the last entry that it is known to have
	knownCommit uint64        // up to where it was told that the log is committed
	lastNotice  time.Duration // when commits last called it
	sending     bool          // it does now
}

func newCommits(t *transport) *commits {
	return &commits{transport: t, wake: make(chan struct{}, 1), followers: make(map[raft.ServerID]*followerState)}
}

// Announce sends the commit index to followers without the usual pause, because one of them is
// waiting to apply index.
func (n *Node) Announce(index uint64) {
	c := n.transport.commits
	c.mu.Lock()
	defer c.mu.Unlock()
	if index > c.awaited {
		c.awaited = index
		c.notify()
	}
}

// follower returns what is known of a follower in a term, or nil if there is a newer one.
// c.mu is held.
func (c *commits) follower(id raft.ServerID, term uint64) *followerState {
	if term < c.term {
		return nil
	}
	if term > c.term {
		c.term = term
		clear(c.followers)
	}
	f := c.followers[id]
	if f == nil {
		f = &followerState{lastNotice: never}
		c.followers[id] = f
		c.notify()
	}
	return f
}

// recordSent notes a call to a follower.
func (c *commits) recordSent(id raft.ServerID, target raft.ServerAddress, request *raft.AppendEntriesRequest) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f := c.follower(id, request.Term)
	if f == nil {
		return
	}
	last := request.PrevLogEntry + uint64(len(request.Entries))
	f.target = target
	f.sent = max(f.sent, last)
	f.knownCommit = max(f.knownCommit, min(request.LeaderCommitIndex, last))
}

// recordAck notes that a follower has all that it was sent with a call.
func (c *commits) recordAck(id raft.ServerID, request *raft.AppendEntriesRequest) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f := c.follower(id, request.Term)
	if f == nil {
		return
	}
	f.match = max(f.match, request.PrevLogEntry+uint64(len(request.Entries)))
	c.lastAck = c.transport.clock()
	c.notify()
}

// progress returns the last entry that Raft has sent to a follower in a term, and the last that the follower has.
func (c *commits) progress(id raft.ServerID, term uint64) (sent, match uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if f := c.followers[id]; f != nil && c.term == term {
		return f.sent, f.match
	}
	return 0, 0
}

// run tells followers what is committed until stopping is closed. The channel that
// changes returns is closed when more may be.
func (c *commits) run(changes func() <-chan struct{}, stopping <-chan struct{}) {
	again := time.NewTimer(0)
	defer again.Stop()
	for {
		var changed <-chan struct{}
		if c.leads() {
			changed = changes()
		}
		if wait := c.sendNotices(); wait > 0 {
			again.Reset(wait)
		}
		select {
		case <-changed:
		case <-c.wake:
		case <-again.C:
		case <-stopping:
			return
		}
	}
}

// leads reports whether this server leads others.
func (c *commits) leads() bool {
	if c.transport.raft.State() != raft.Leader {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.followers) > 0
}

// notify wakes run.
func (c *commits) notify() {
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

// sendNotices tells those followers what is committed that do not know it, and to which
// nothing is on its way. It returns after which time to look again; zero is when
// there is news.
func (c *commits) sendNotices() (again time.Duration) {
	if !c.leads() {
		return 0
	}
	r := c.transport.raft
	term, committed := r.CurrentTerm(), r.CommitIndex()
	now := c.transport.clock()
	c.mu.Lock()
	defer c.mu.Unlock()
	if term != c.term {
		return 0
	}
	for id, f := range c.followers {
		if f.match > committed && now-c.lastAck < commitPolls*commitPollInterval {
			again = commitPollInterval // Raft has yet to count the last answers
		}
		index := min(committed, f.match)
		if index <= f.knownCommit || f.sent > f.match || f.sending {
			continue
		}
		if wait := f.lastNotice + commitPause - now; f.lastNotice != never && wait > 0 && f.knownCommit >= c.awaited {
			again = max(again, wait)
			continue
		}
		f.lastNotice, f.sending = now, true
		go c.sendNotice(id, f.target, f, term, index)
	}
	return again
}

// sendNotice tells a follower that the log is committed up to an index that it has. If
// that fails, Raft says so later.
func (c *commits) sendNotice(id raft.ServerID, target raft.ServerAddress, f *followerState, term, index uint64) {
	t := c.transport
	var entry raft.Log
	err := t.stores.log.GetLog(index, &entry)
	// Who leads a term at one moment after it was committed may always say so.
	if err == nil && t.stores.blocked() == nil && t.raft.State() == raft.Leader && t.raft.CurrentTerm() == term {
		_ = t.appendOnce(id, target, &raft.AppendEntriesRequest{
			RPCHeader: t.header(), Term: term,
			PrevLogEntry: index, PrevLogTerm: entry.Term, LeaderCommitIndex: index,
		}, new(raft.AppendEntriesResponse))
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	f.sending = false
	f.knownCommit = max(f.knownCommit, index)
	c.notify()
}
