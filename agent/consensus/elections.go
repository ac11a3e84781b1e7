package consensus

import (
	"math/rand/v2"
	"time"

	"github.com/hashicorp/raft"
)

// speedUpElections makes a follower that has lost its leader start an election soon after the
// election timeout. It runs until the node stops.
//
// Raft checks a follower's timer only once every one to two timeouts, and a server that still knows
// a leader refuses to vote for another. The first candidate would therefore be refused by the
// servers that have not checked their timers yet, and would then wait for another one to two
// timeouts. This function makes each server check its timer when the timeout expires, and makes a
// refused candidate try again soon. Failover can never be faster than the election timeout, because
// the old leader's lease must expire first.
func (n *Node) speedUpElections() {
	timeout := n.cfg.timeout()
	spread := func(part time.Duration) time.Duration { return rand.N(part) }
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	var lost time.Time // the time of the last contact with a leader
	var term uint64    // the term at this server's last attempt
	tries := 0
	due := time.Duration(0) // how long after the election timeout the next election is due
	for {
		select {
		case <-timer.C:
		case <-n.stopping:
			return
		}
		contact := n.raft.LastContact()
		if contact.Before(n.opened) {
			contact = n.opened
		}
		if !contact.Equal(lost) {
			lost, tries, due = contact, 0, spread(timeout/electionSpread)
		}
		if left := timeout + due - time.Since(contact); left > 0 {
			timer.Reset(left)
			continue
		}
		timer.Reset(timeout)
		now := n.raft.CurrentTerm()
		state := n.raft.State()
		switch {
		case state != raft.Follower && state != raft.Candidate, tries == electionTries, n.transport.mayCampaign(false) != nil:
			continue
		case tries > 0 && now != term: // the term has changed, so an election has already begun
			tries = electionTries
			continue
		case !n.isVoter() || n.onlyVoter():
			continue
		}
		n.transport.forgetLeader(now)
		if err := n.triggerElection(); err != nil {
			n.cfg.Logger.Warn("cannot start an early election", "error", err)
		}
		term = now
		tries++
		// The pause grows with each attempt. On a slow disk, an election takes longer, and the next
		// attempt must not interrupt it.
		pause := timeout / electionSpread * time.Duration(tries)
		due = time.Since(contact) - timeout + pause + spread(pause)
		timer.Reset(timeout + due - time.Since(contact))
	}
}
