package consensus

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/muster-sd/muster/agent/backoff"
)

// transport wraps Raft's network transport and adds the rules that Raft lacks. This file has the
// outgoing requests, and receive.go the incoming ones.
//
//   - A leader sends neither entries nor heartbeats while its disk hangs. Raft's heartbeat
//     goroutines know nothing of the disk, so the followers would wait forever.
//   - Acknowledged requests renew the leader's lease. A server that has acknowledged one neither
//     grants nor requests a vote for its election timeout, even after a restart.
//   - A server without Raft state takes part in no election, and marks its responses, so that a
//     leader that lists it as a voter does not count them.
//   - Only the current leader can start the election that overrides its lease.
type transport struct {
	*raft.NetworkTransport
	layer           *streamLayer
	id              string
	stores          *stores
	lease           *lease
	fresh           *freshness
	electionTimeout time.Duration // no vote for so long after a heartbeat
	clock           func() time.Duration
	logger          *slog.Logger
	onVote          func(term uint64, candidate string) // Faults.Voted
	mayLead         func(id string) error               // Config.MayLead

	raft  *raft.Raft    // may be used when ready is closed
	ready chan struct{} // closed when Raft has been started

	consumer chan raft.RPC
	install  chan struct{}   // if not nil, closed when Raft has responded to the last snapshot
	busy     bool            // the last call of another server waited in vain for Raft
	closing  <-chan struct{} // closed when the node begins to stop
	stopping <-chan struct{} // closed when Raft has ended

	// heartbeats holds an acknowledged heartbeat that Raft's main loop has not seen yet.
	heartbeats chan *raft.AppendEntriesRequest
	promise    promise
	// transferTerm is the term of the last leader that asked this server to take over.
	transferTerm atomic.Uint64
	// forked is set while this server's snapshot contradicts the leader's log.
	forked atomic.Bool

	// lastContact is when a leader was last heard of, or the node was opened.
	lastContact atomic.Int64
	// vote, if it is not nil, is closed when Raft has answered the request for a
	// vote that it was given. Heartbeats pass Raft's queue by: one that came while
	// the vote is on its way to the disk would be answered as if there were none,
	// and the leader that sent it count on a server that the next one counts on
	// too. So they wait. It changes, and heartbeats are noted, under voting.
	voting sync.Mutex
	vote   chan struct{}
	// commits is told what is sent, and what of it has come.
	commits *commits
}

var (
	_ raft.Transport   = (*transport)(nil)
	_ raft.WithPreVote = (*transport)(nil)
)

// newTransport returns the transport of a node. If it remembers something, it
// may have answered a leader before it was opened.
func newTransport(n *Node, logger hclog.Logger, promise promise, hasState bool) *transport {
	layer := newStreamLayer(n.cfg.Stream, n.cfg.ID)
	t := &transport{
		NetworkTransport: raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
			Stream:                  layer,
			MaxPool:                 pooledConnections, // whose deadlines are their own
			Logger:                  logger,
			MsgpackUseNewTimeFormat: true,
		}),
		layer: layer, id: n.cfg.ID, stores: n.stores, lease: n.lease, fresh: n.fresh, electionTimeout: n.cfg.timeout(), clock: n.clock,
		ready: make(chan struct{}), consumer: make(chan raft.RPC), closing: n.stopping, stopping: n.ended, logger: n.cfg.Logger,
		onVote: n.cfg.Faults.Voted, mayLead: n.cfg.MayLead, promise: promise, heartbeats: make(chan *raft.AppendEntriesRequest, 1),
	}
	t.commits = newCommits(t)
	if !hasState {
		t.lastContact.Store(int64(never))
	}
	return t
}

// freshMark stands in the header of the answers of a fresh server, where the
// sender's address would.
const freshMark = "fresh"

// transferMark begins what stands there in a hand-over of leadership; the term
// follows.
const transferMark = "hand-over\x00"

// transferRefused is the prefix of a rejected leadership transfer. Leaders of all
// versions compare it, so it must not change.
const transferRefused = "the hand-over of leadership is refused"

var (
	errFresh        = errors.New("this server started without Raft state and cannot take part in elections until the leader admits it")
	errRecentLeader = errors.New("the last contact with a leader is within the election timeout")
	errBusy         = errors.New("timed out waiting for Raft on this server to accept the request")
)

// sendTimeoutNow tells a server to stand for election now, on behalf of the leader of a
// term.
func (t *transport) sendTimeoutNow(id string, term uint64) error {
	request := &raft.TimeoutNowRequest{RPCHeader: t.header()}
	request.Addr = binary.BigEndian.AppendUint64([]byte(transferMark), term)
	return t.TimeoutNow(raft.ServerID(id), raft.ServerAddress(id), request, new(raft.TimeoutNowResponse))
}

// RequestVote asks a server for its vote.
func (t *transport) RequestVote(id raft.ServerID, target raft.ServerAddress, request *raft.RequestVoteRequest, response *raft.RequestVoteResponse) error {
	if request.LeadershipTransfer && request.Term != t.transferTerm.Load()+1 {
		// The term rose while the transfer was queued, so it would override a later leader's lease.
		ordinary := *request
		ordinary.LeadershipTransfer = false
		request = &ordinary
	}
	if err := t.mayCampaign(request.LeadershipTransfer); err != nil {
		return err
	}
	return t.NetworkTransport.RequestVote(id, target, request, response)
}

// RequestPreVote asks a server whether it would vote.
func (t *transport) RequestPreVote(id raft.ServerID, target raft.ServerAddress, request *raft.RequestPreVoteRequest, response *raft.RequestPreVoteResponse) error {
	if err := t.mayCampaign(false); err != nil {
		return err
	}
	return t.NetworkTransport.RequestPreVote(id, target, request, response)
}

// mayCampaign reports why this server does not stand for election.
func (t *transport) mayCampaign(takesOver bool) error {
	switch {
	case t.isFresh():
		return errFresh
	case !takesOver && t.promised():
		return errRecentLeader
	}
	return nil
}

// AppendEntries sends entries, or a heartbeat.
func (t *transport) AppendEntries(id raft.ServerID, target raft.ServerAddress, request *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse) error {
	if fault := t.stores.blocked(); fault != nil {
		return fault
	}
	if isHeartbeat(request) {
		return t.heartbeat(id, target, request, response)
	}
	return t.append(id, target, request, response)
}

// append sends entries, and retries while the follower is unreachable or cannot store them. Raft
// would wait up to ten seconds between dials. It would also take a storage failure for a log
// mismatch, and end up sending snapshots without a pause.
//
// A large request is shortened. Raft continues after the last entry that the request has when it
// is acknowledged.
func (t *transport) append(id raft.ServerID, target raft.ServerAddress, request *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse) error {
	request.Entries = request.Entries[:batch(request.Entries)]
	for delay := redialInterval; ; {
		err := t.appendOnce(id, target, request, response)
		wait := redialInterval
		var dial *dialError
		switch {
		case err == nil && notStored(request, response):
			err = fmt.Errorf("server %q cannot store entries; its log names the cause", id)
			if delay == redialInterval {
				t.logger.Warn("replication to a follower has stalled, will retry", "error", err)
			}
			wait, delay = delay, backoff.Next(delay, maxStoreBackoff)
		case !errors.As(err, &dial):
			return err
		}
		if !t.replicates(id, request.Term) {
			return err
		}
		pause := time.NewTimer(wait)
		select {
		case <-pause.C:
		case <-t.stopping:
			pause.Stop()
			return err
		}
		if fault := t.stores.blocked(); fault != nil {
			return fault
		}
	}
}

// notStored reports whether a follower rejected a request because its log store failed. A log
// mismatch sets NoRetryBackoff, and an outdated leader gets a newer term.
func notStored(request *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse) bool {
	return !response.Success && !response.NoRetryBackoff && response.Term == request.Term
}

// batch is how many of some entries are sent in one call: as many as have batchBytes
// together, and one at least.
func batch(entries []*raft.Log) int {
	bytes := 0
	for i, entry := range entries {
		if bytes += len(entry.Data); bytes > batchBytes {
			return max(i, 1)
		}
	}
	return len(entries)
}

// appendOnce makes a call that is no heartbeat, and notes what is answered.
func (t *transport) appendOnce(id raft.ServerID, target raft.ServerAddress, request *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse) error {
	if t.termEnded(request.Term) {
		return errRefused
	}
	sent := t.clock()
	t.commits.recordSent(id, target, request)
	if err := t.NetworkTransport.AppendEntries(id, target, request, response); err != nil {
		return err
	}
	return t.recordResponse(id, request, response, sent)
}

// termEnded reports whether a term is over. What Raft read for a call of the term may then be of the
// next leader, who has replaced it meanwhile.
func (t *transport) termEnded(term uint64) bool { return t.raft.CurrentTerm() != term }

// hasEntry asks a server whether it has the log up to an entry of this leader, and
// returns up to where it has it. The question is a call to append nothing, which
// passes through Raft's queue there.
func (t *transport) hasEntry(id string, term, index uint64) (uint64, error) {
	if err := t.mayLead(id); err != nil { // only a transfer asks
		return 0, fmt.Errorf("cannot lead: %w", err)
	}
	if fault := t.stores.blocked(); fault != nil {
		return 0, fault
	}
	var entry raft.Log
	if err := t.stores.log.GetLog(index, &entry); err != nil {
		return 0, fmt.Errorf("cannot be checked for entry %d: %w", index, err)
	}
	request := &raft.AppendEntriesRequest{RPCHeader: t.header(), Term: term, PrevLogEntry: index, PrevLogTerm: entry.Term}
	response, err := within(t.electionTimeout, func() (raft.AppendEntriesResponse, error) {
		var response raft.AppendEntriesResponse
		sent := t.clock()
		err := t.NetworkTransport.AppendEntries(raft.ServerID(id), raft.ServerAddress(id), request, &response)
		if err == nil {
			err = t.checkFresh(raft.ServerID(id), term, response.Addr, sent)
		}
		return response, err
	})
	switch {
	case err != nil:
		return 0, fmt.Errorf("does not respond: %w", err)
	case response.Term > term:
		return 0, fmt.Errorf("has a newer term: %w", ErrNotLeader)
	case !response.Success:
		return min(response.LastLog, index-1), nil
	}
	return index, nil
}

// replicates reports whether this server leads a term still, and a server is one of
// its configuration.
func (t *transport) replicates(id raft.ServerID, term uint64) bool {
	if t.raft.State() != raft.Leader || t.raft.CurrentTerm() != term {
		return false
	}
	return slices.ContainsFunc(t.lease.members(), func(p Peer) bool { return p.ID == string(id) })
}

// recordResponse notes what a server has answered to a call that is no heartbeat. Nothing
// counts that a voter answers which has lost its memory.
func (t *transport) recordResponse(id raft.ServerID, request *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse, sent time.Duration) error {
	if err := t.checkFresh(id, request.Term, response.Addr, sent); err != nil {
		return err
	}
	if !response.Success || response.Term != request.Term {
		return nil
	}
	t.commits.recordAck(id, request)
	t.lease.recordMatch(request.Term, string(id), sent, request.PrevLogEntry+uint64(len(request.Entries)), string(response.Addr) != freshMark)
	return nil
}

// checkFresh refuses the answer of a fresh server that is a voter here. The
// leader is to make it a non-voter first: until that is committed, what it has
// promised to a newer leader, and forgotten, could still count.
func (t *transport) checkFresh(id raft.ServerID, term uint64, mark []byte, sent time.Duration) error {
	if string(mark) != freshMark {
		return nil
	}
	t.lease.recordFresh(term, string(id), sent)
	for _, member := range t.lease.members() {
		if member.ID == string(id) && member.Voter {
			return fmt.Errorf("server %q has lost its Raft state; its responses are ignored until it is demoted to a non-voter", id)
		}
	}
	return nil
}

// InstallSnapshot sends a snapshot.
func (t *transport) InstallSnapshot(id raft.ServerID, target raft.ServerAddress, request *raft.InstallSnapshotRequest, response *raft.InstallSnapshotResponse, data io.Reader) error {
	if fault := t.stores.blocked(); fault != nil {
		return fault
	}
	if t.termEnded(request.Term) {
		return errRefused
	}
	sent := t.clock()
	if err := t.NetworkTransport.InstallSnapshot(id, target, request, response, data); err != nil {
		return err
	}
	if err := t.checkFresh(id, request.Term, response.Addr, sent); err != nil {
		return err
	}
	if response.Success && response.Term == request.Term {
		t.lease.recordMatch(request.Term, string(id), sent, request.LastLogIndex, false)
	}
	return nil
}
