package consensus

import (
	"encoding/binary"
	"fmt"
	"strings"
	"time"

	metrics "github.com/hashicorp/go-metrics/compat"
	"github.com/hashicorp/raft"
)

// Consumer returns the requests for Raft's main loop.
func (t *transport) Consumer() <-chan raft.RPC { return t.consumer }

// run passes the requests of other servers to Raft, one at a time, until Raft ends.
func (t *transport) run() {
	for {
		select {
		case call := <-t.NetworkTransport.Consumer():
			t.pass(call)
		case heartbeat := <-t.heartbeats:
			t.queue(raft.RPC{Command: heartbeat, RespChan: make(chan raft.RPCResponse, 1)})
		case <-t.stopping:
			return
		}
	}
}

// pass rejects a request or queues it.
func (t *transport) pass(call raft.RPC) {
	switch request := call.Command.(type) {
	case *raft.RequestVoteRequest:
		if t.mayLead(string(request.ID)) != nil || !t.beginVote(request) {
			call.Respond(&raft.RequestVoteResponse{RPCHeader: t.header(), Term: t.raft.CurrentTerm()}, nil)
			return
		}
		call.RespChan = t.watchVote(request, call.RespChan)
	case *raft.RequestPreVoteRequest:
		if t.promised() || t.isFresh() || t.mayLead(string(request.ID)) != nil {
			call.Respond(&raft.RequestPreVoteResponse{RPCHeader: t.header(), Term: t.raft.CurrentTerm()}, nil)
			return
		}
	case *raft.TimeoutNowRequest:
		if err := t.checkTransfer(request); err != nil {
			call.Respond(&raft.TimeoutNowResponse{RPCHeader: t.header()}, err)
			return
		}
	case *raft.AppendEntriesRequest:
		t.recordContact(request.Term)
		if err := t.prepareAppend(request); err != nil {
			call.Respond(nil, err)
			return
		}
		call.RespChan = t.markIfFresh(call.RespChan)
	case *raft.InstallSnapshotRequest:
		t.recordContact(request.Term)
		call.RespChan = t.markIfFresh(call.RespChan)
		if !t.prepareInstall(call, request) {
			return
		}
		call.RespChan = t.beginInstall(call.RespChan)
	}
	t.queue(call)
}

// queue hands a call to Raft's main loop. While that hangs, on its disk or in a
// restore, calls are refused whose senders have given up, so that they do not pile up.
func (t *transport) queue(call raft.RPC) {
	select {
	case t.consumer <- call:
		t.busy = false
		return
	default:
	}
	late := time.NewTimer(t.queueWait())
	defer late.Stop()
	select {
	case t.consumer <- call:
		t.busy = false
	case <-late.C:
		t.busy = true
		call.Respond(nil, errBusy)
	case <-t.stopping:
	}
}

// queueWait is how long the next call of another server waits for Raft.
func (t *transport) queueWait() time.Duration {
	if t.busy {
		return busyTimeout
	}
	return transportTimeout
}

// submit passes a request to Raft's main loop and returns the response. It gives up after
// transportTimeout, or when the node stops.
func (t *transport) submit(request *raft.AppendEntriesRequest) (*raft.AppendEntriesResponse, error) {
	late := time.NewTimer(transportTimeout)
	defer late.Stop()
	responses := make(chan raft.RPCResponse, 1)
	for consumer := t.consumer; ; consumer = nil {
		select {
		case consumer <- raft.RPC{Command: request, RespChan: responses}:
		case r := <-responses:
			response, _ := r.Response.(*raft.AppendEntriesResponse)
			return response, r.Error
		case <-late.C:
			return nil, errBusy
		case <-t.closing:
			return nil, raft.ErrTransportShutdown
		}
	}
}

// forgottenIndex is an entry that no log has.
const forgottenIndex = ^uint64(0)

// forgetLeader makes Raft a follower that knows no leader, in the term that it is in,
// as if it had just lost one. Raft has no call for that; but a leader without a
// name, whose last entry is unknown here, has that effect and no other.
func (t *transport) forgetLeader(term uint64) {
	_, _ = t.submit(&raft.AppendEntriesRequest{
		RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax},
		Term:      term, PrevLogEntry: forgottenIndex,
	})
}

// SetHeartbeatHandler ignores Raft's handler, which changes the term and state concurrently with
// the main loop. A deposed leader could then append entries in its successor's term.
func (t *transport) SetHeartbeatHandler(func(raft.RPC)) {
	t.NetworkTransport.SetHeartbeatHandler(func(call raft.RPC) {
		defer metrics.MeasureSince([]string{"raft", "rpc", "processHeartbeat"}, time.Now())
		call.Respond(t.receiveHeartbeat(call.Command.(*raft.AppendEntriesRequest)))
	})
}

// receiveHeartbeat acknowledges a heartbeat that changes neither term nor state at once, so that
// a follower with a busy main loop keeps its leader. Any other heartbeat waits for the main loop.
func (t *transport) receiveHeartbeat(request *raft.AppendEntriesRequest) (response *raft.AppendEntriesResponse, err error) {
	select {
	case <-t.ready:
	case <-t.stopping:
		return nil, raft.ErrTransportShutdown
	}
	if !t.recordHeartbeat(request.Term) {
		return nil, errBusy
	}
	// The term is read after the contact is recorded, so an election that began earlier is seen.
	if t.raft.CurrentTerm() == request.Term && t.raft.State() == raft.Follower {
		select {
		case t.heartbeats <- request:
		default:
		}
		response = &raft.AppendEntriesResponse{RPCHeader: t.header(), Term: request.Term, Success: true}
	} else if response, err = t.submit(request); err != nil {
		return nil, err
	}
	response.Addr = t.promise.mark()
	if t.isFresh() {
		response.Addr = []byte(freshMark)
	}
	return response, nil
}

// recordContact notes that the leader of a term is there, before anybody can know that it
// was answered.
func (t *transport) recordContact(term uint64) {
	if term >= t.raft.CurrentTerm() {
		t.lastContact.Store(int64(t.clock()))
	}
}

// promised reports whether a leader was heard of so lately that it may still
// count on this server.
func (t *transport) promised() bool {
	heard := t.lastContact.Load()
	return heard >= 0 && t.clock() < max(time.Duration(heard)+t.electionTimeout, t.promise.inherited)
}

// sinceContact returns the time since the last request of a leader, or since the node was opened.
func (t *transport) sinceContact() time.Duration {
	return t.clock() - time.Duration(max(t.lastContact.Load(), 0))
}

func (t *transport) isFresh() bool {
	_, fresh := t.fresh.get()
	return fresh
}

func (t *transport) header() raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(t.id), Addr: []byte(t.id)}
}

// markIfFresh returns a channel for an answer. That of a fresh server is marked as
// such and handed on.
func (t *transport) markIfFresh(to chan<- raft.RPCResponse) chan<- raft.RPCResponse {
	if !t.isFresh() {
		return to
	}
	from := make(chan raft.RPCResponse, 1)
	go func() {
		select {
		case answer := <-from:
			switch response := answer.Response.(type) {
			case *raft.AppendEntriesResponse:
				response.Addr = []byte(freshMark)
			case *raft.InstallSnapshotResponse:
				response.Addr = []byte(freshMark)
			}
			to <- answer // which has room
		case <-t.stopping:
		}
	}()
	return from
}

// beginVote reports whether Raft may be asked for a vote, and notes that it is.
func (t *transport) beginVote(request *raft.RequestVoteRequest) bool {
	if !t.lockVoting(t.queueWait()) { // the one before was not answered
		t.busy = true
		return false
	}
	defer t.voting.Unlock()
	if (!request.LeadershipTransfer && t.promised()) || t.isFresh() {
		return false
	}
	t.vote = make(chan struct{})
	return true
}

// recordHeartbeat notes that the leader of a term is there, when no vote is under
// way. It reports whether that came to pass in time.
func (t *transport) recordHeartbeat(term uint64) bool {
	if !t.lockVoting(transportTimeout) {
		return false
	}
	defer t.voting.Unlock()
	t.recordContact(term)
	return true
}

// lockVoting takes the lock of voting when no vote is under way, or Raft has ended. If
// that takes longer than a limit, it reports false and does not hold the lock.
func (t *transport) lockVoting(limit time.Duration) bool {
	var late *time.Timer
	for {
		t.voting.Lock()
		vote := t.vote
		if vote == nil {
			return true
		}
		t.voting.Unlock()
		if late == nil {
			late = time.NewTimer(limit)
			defer late.Stop()
		}
		select {
		case <-vote:
		case <-late.C:
			return false
		}
	}
}

// watchVote returns a channel for the answer to a request for a vote, which is handed
// on, and ends the vote with it.
func (t *transport) watchVote(request *raft.RequestVoteRequest, to chan<- raft.RPCResponse) chan<- raft.RPCResponse {
	from := make(chan raft.RPCResponse, 1)
	go func() {
		select {
		case answer := <-from:
			if vote, ok := answer.Response.(*raft.RequestVoteResponse); ok && vote.Granted && t.onVote != nil {
				t.onVote(request.Term, string(request.ID))
			}
			to <- answer // which has room
		case <-t.stopping:
		}
		t.voting.Lock()
		defer t.voting.Unlock()
		close(t.vote)
		t.vote = nil
	}()
	return from
}

// checkTransfer checks that it is the leader of the term that asks this server
// to take over, and not a message that was long under way.
func (t *transport) checkTransfer(request *raft.TimeoutNowRequest) error {
	text, ok := strings.CutPrefix(string(request.Addr), transferMark)
	if !ok || len(text) != 8 {
		return fmt.Errorf("%s: the request has no term", transferRefused)
	}
	r := t.raft
	term, now := binary.BigEndian.Uint64([]byte(text)), r.CurrentTerm()
	_, leader := r.LeaderWithID()
	switch {
	case t.isFresh():
		return fmt.Errorf("%s: %w", transferRefused, errFresh)
	case term != now:
		return fmt.Errorf("%s: the request is for term %d, but the current term is %d", transferRefused, term, now)
	case string(request.ID) != string(leader):
		return fmt.Errorf("%s: the request comes from %q, but the leader is %q", transferRefused, request.ID, leader)
	case !t.promised():
		return fmt.Errorf("%s: no contact with the leader for %v", transferRefused, t.electionTimeout)
	}
	t.transferTerm.Store(term)
	return nil
}
