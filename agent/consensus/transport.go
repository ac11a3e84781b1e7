package consensus

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// transport stands between Raft and its network transport, and adds what Raft
// leaves out.
//
//   - A leader sends neither entries nor heartbeats while its disk hangs. Raft
//     sends heartbeats from goroutines that know nothing of the disk, so its
//     followers would wait for it for ever.
//   - Answered heartbeats make the leader's lease, and a server that has answered
//     one grants no vote, and asks for none, for the election timeout after it.
//     Raft's own rule forgets it when the server is started again.
//   - A fresh server takes part in no election, and says so in its answers, so that
//     a leader of whose configuration it is a voter does not count them.
//   - The election that skips the check for a living leader begins only if the
//     leader of the term asks for it, and soon after it was heard of.
type transport struct {
	*raft.NetworkTransport
	layer  *streamLayer
	id     string
	stores *stores
	lease  *lease
	fresh  *freshness
	wait   time.Duration // no vote for so long after a heartbeat
	clock  func() time.Duration
	agents func() int                          // may be nil
	onVote func(term uint64, candidate string) // Faults.Voted

	raft  *raft.Raft    // may be used when ready is closed
	ready chan struct{} // closed when Raft has been started

	consumer chan raft.RPC
	busy     bool            // the last call of another server waited in vain for Raft
	closing  <-chan struct{} // closed when the node begins to stop
	stopping <-chan struct{} // closed when Raft has ended

	// heard is when a leader was last heard of, or the node was opened.
	heard atomic.Int64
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
func newTransport(n *Node, logger hclog.Logger, remembers bool) *transport {
	layer := newStreamLayer(n.cfg.Stream, n.cfg.ID)
	t := &transport{
		NetworkTransport: raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
			Stream:                  layer,
			MaxPool:                 pooledConnections, // whose deadlines are their own
			Logger:                  logger,
			MsgpackUseNewTimeFormat: true,
		}),
		layer: layer, id: n.cfg.ID, stores: n.stores, lease: n.lease, fresh: n.fresh, wait: n.cfg.timeout(), clock: n.clock,
		ready: make(chan struct{}), consumer: make(chan raft.RPC), closing: n.stopping, stopping: n.ended, agents: n.cfg.Agents,
		onVote: n.cfg.Faults.Voted,
	}
	t.commits = newCommits(t)
	if !remembers {
		t.heard.Store(int64(never))
	}
	return t
}

// freshAnswer stands in the header of the answers of a fresh server, where the
// sender's address would.
const freshAnswer = "fresh"

// transferMark begins what stands there in a hand-over of leadership; the term
// follows.
const transferMark = "hand-over\x00"

// transferRefused is the prefix of a rejected leadership transfer. Leaders of all
// versions compare it, so it must not change.
const transferRefused = "the hand-over of leadership is refused"

var (
	errFresh = errors.New("this server started without Raft state and cannot take part in elections until the leader admits it")
	errHeard = errors.New("the last contact with a leader is within the election timeout")
	errBusy  = errors.New("timed out waiting for Raft on this server to accept the request")
)

// Consumer returns the calls of others.
func (t *transport) Consumer() <-chan raft.RPC { return t.consumer }

// run hands the calls of others to Raft, apart from those that it is not to
// see, until Raft ends.
func (t *transport) run() {
	for {
		select {
		case call := <-t.NetworkTransport.Consumer():
			t.pass(call)
		case <-t.stopping:
			return
		}
	}
}

// pass hands on one call.
func (t *transport) pass(call raft.RPC) {
	switch request := call.Command.(type) {
	case *raft.RequestVoteRequest:
		if !t.beginVote(request) {
			call.Respond(&raft.RequestVoteResponse{RPCHeader: t.header(), Term: t.raft.CurrentTerm()}, nil)
			return
		}
		call.RespChan = t.voted(request, call.RespChan)
	case *raft.RequestPreVoteRequest:
		if t.promised() || t.isFresh() {
			call.Respond(&raft.RequestPreVoteResponse{RPCHeader: t.header(), Term: t.raft.CurrentTerm()}, nil)
			return
		}
	case *raft.TimeoutNowRequest:
		if err := t.checkTransfer(request); err != nil {
			call.Respond(&raft.TimeoutNowResponse{RPCHeader: t.header()}, err)
			return
		}
	case *raft.AppendEntriesRequest:
		t.hear(request.Term)
		call.RespChan = t.marked(call.RespChan)
	case *raft.InstallSnapshotRequest:
		t.hear(request.Term)
		call.RespChan = t.marked(call.RespChan)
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
	late := time.NewTimer(t.patience())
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

// patience is how long the next call of another server waits for Raft.
func (t *transport) patience() time.Duration {
	if t.busy {
		return busyTimeout
	}
	return transportTimeout
}

// inject gives Raft a call of our own and returns what it answers.
func (t *transport) inject(command any) {
	answer := make(chan raft.RPCResponse, 1)
	select {
	case t.consumer <- raft.RPC{Command: command, RespChan: answer}:
	case <-t.closing:
		return
	}
	select {
	case <-answer:
	case <-t.closing:
	}
}

// forgottenIndex is an entry that no log has.
const forgottenIndex = ^uint64(0)

// forget makes Raft a follower that knows no leader, in the term that it is in,
// as if it had just lost one. Raft has no call for that; but a leader without a
// name, whose last entry is unknown here, has that effect and no other.
func (t *transport) forget(term uint64) {
	t.inject(&raft.AppendEntriesRequest{
		RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax},
		Term:      term, PrevLogEntry: forgottenIndex,
	})
}

// SetHeartbeatHandler takes Raft's handler of heartbeats, which are not queued
// behind other calls.
func (t *transport) SetHeartbeatHandler(handle func(raft.RPC)) {
	if handle == nil {
		t.NetworkTransport.SetHeartbeatHandler(nil)
		return
	}
	t.NetworkTransport.SetHeartbeatHandler(func(call raft.RPC) {
		select {
		case <-t.ready:
		case <-t.stopping:
			return
		}
		if request, ok := call.Command.(*raft.AppendEntriesRequest); ok {
			if !t.hearHeartbeat(request.Term) {
				call.Respond(nil, errBusy)
				return
			}
		}
		call.RespChan = t.marked(call.RespChan)
		handle(call)
	})
}

// hear notes that the leader of a term is there, before anybody can know that it
// was answered.
func (t *transport) hear(term uint64) {
	if term >= t.raft.CurrentTerm() {
		t.heard.Store(int64(t.clock()))
	}
}

// promised reports whether a leader was heard of so lately that it may still
// count on this server.
func (t *transport) promised() bool {
	heard := t.heard.Load()
	return heard >= 0 && t.clock()-time.Duration(heard) < t.wait
}

func (t *transport) isFresh() bool {
	_, fresh := t.fresh.get()
	return fresh
}

func (t *transport) header() raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(t.id), Addr: []byte(t.id)}
}

// marked returns a channel for an answer. That of a fresh server is marked as
// such and handed on.
func (t *transport) marked(to chan<- raft.RPCResponse) chan<- raft.RPCResponse {
	if !t.isFresh() {
		return to
	}
	from := make(chan raft.RPCResponse, 1)
	go func() {
		select {
		case answer := <-from:
			switch response := answer.Response.(type) {
			case *raft.AppendEntriesResponse:
				response.Addr = []byte(freshAnswer)
			case *raft.InstallSnapshotResponse:
				response.Addr = []byte(freshAnswer)
			}
			to <- answer // which has room
		case <-t.stopping:
		}
	}()
	return from
}

// beginVote reports whether Raft may be asked for a vote, and notes that it is.
func (t *transport) beginVote(request *raft.RequestVoteRequest) bool {
	if !t.locked(t.patience()) { // the one before was not answered
		t.busy = true
		return false
	}
	defer t.voting.Unlock()
	if !request.LeadershipTransfer && t.promised() || t.isFresh() {
		return false
	}
	t.vote = make(chan struct{})
	return true
}

// hearHeartbeat notes that the leader of a term is there, when no vote is under
// way. It reports whether that came to pass in time.
func (t *transport) hearHeartbeat(term uint64) bool {
	if !t.locked(transportTimeout) {
		return false
	}
	defer t.voting.Unlock()
	t.hear(term)
	return true
}

// locked takes the lock of voting when no vote is under way, or Raft has ended. If
// that takes longer than a limit, it reports false and does not hold the lock.
func (t *transport) locked(limit time.Duration) bool {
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

// voted returns a channel for the answer to a request for a vote, which is handed
// on, and ends the vote with it.
func (t *transport) voted(request *raft.RequestVoteRequest, to chan<- raft.RPCResponse) chan<- raft.RPCResponse {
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
		return fmt.Errorf("%s: no contact with the leader for %v", transferRefused, t.wait)
	}
	return nil
}

// takeOver tells a server to stand for election now, on behalf of the leader of a
// term.
func (t *transport) takeOver(id string, term uint64) error {
	request := &raft.TimeoutNowRequest{RPCHeader: t.header()}
	request.Addr = binary.BigEndian.AppendUint64([]byte(transferMark), term)
	return t.TimeoutNow(raft.ServerID(id), raft.ServerAddress(id), request, new(raft.TimeoutNowResponse))
}

// RequestVote asks a server for its vote.
func (t *transport) RequestVote(id raft.ServerID, target raft.ServerAddress, request *raft.RequestVoteRequest, response *raft.RequestVoteResponse) error {
	if err := t.mayStand(request.LeadershipTransfer); err != nil {
		return err
	}
	return t.NetworkTransport.RequestVote(id, target, request, response)
}

// RequestPreVote asks a server whether it would vote.
func (t *transport) RequestPreVote(id raft.ServerID, target raft.ServerAddress, request *raft.RequestPreVoteRequest, response *raft.RequestPreVoteResponse) error {
	if err := t.mayStand(false); err != nil {
		return err
	}
	return t.NetworkTransport.RequestPreVote(id, target, request, response)
}

// mayStand reports why this server does not stand for election.
func (t *transport) mayStand(takesOver bool) error {
	switch {
	case t.isFresh():
		return errFresh
	case !takesOver && t.promised():
		return errHeard
	}
	return nil
}

// AppendEntries sends entries, or a heartbeat.
func (t *transport) AppendEntries(id raft.ServerID, target raft.ServerAddress, request *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse) error {
	if fault := t.stores.halted(); fault != nil {
		return fault
	}
	if isHeartbeat(request) {
		return t.heartbeat(id, target, request, response)
	}
	return t.append(id, target, request, response)
}

// append sends entries, once the server can be reached. Raft itself would try again
// less and less often, in the end every ten seconds, so that one that came back got
// nothing for as long; heartbeats, which have no such pause, would call it healthy.
//
// Of many entries it takes the first from the request and leaves the rest: Raft goes on
// after the last entry that stands in the request when it is answered.
func (t *transport) append(id raft.ServerID, target raft.ServerAddress, request *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse) error {
	request.Entries = request.Entries[:batch(request.Entries)]
	for {
		err := t.once(id, target, request, response)
		var dial *unreached
		if !errors.As(err, &dial) || !t.replicates(id, request.Term) {
			return err
		}
		pause := time.NewTimer(reachAgain)
		select {
		case <-pause.C:
		case <-t.stopping:
			pause.Stop()
			return err
		}
		if fault := t.stores.halted(); fault != nil {
			return fault
		}
	}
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

// once makes a call that is no heartbeat, and notes what is answered.
func (t *transport) once(id raft.ServerID, target raft.ServerAddress, request *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse) error {
	if t.isOver(request.Term) {
		return errRefused
	}
	sent := t.clock()
	t.commits.sends(id, target, request)
	if err := t.NetworkTransport.AppendEntries(id, target, request, response); err != nil {
		return err
	}
	return t.answered(id, request, response, sent)
}

// isOver reports whether a term is over. What Raft read for a call of the term may then be of the
// next leader, who has replaced it meanwhile.
func (t *transport) isOver(term uint64) bool { return t.raft.CurrentTerm() != term }

// hasEntry asks a server whether it has the log up to an entry of this leader, and
// returns up to where it has it. The question is a call to append nothing, which
// passes through Raft's queue there.
func (t *transport) hasEntry(id string, term, index uint64) (uint64, error) {
	if fault := t.stores.halted(); fault != nil {
		return 0, fault
	}
	var entry raft.Log
	if err := t.stores.log.GetLog(index, &entry); err != nil {
		return 0, fmt.Errorf("cannot be checked for entry %d: %w", index, err)
	}
	request := &raft.AppendEntriesRequest{RPCHeader: t.header(), Term: term, PrevLogEntry: index, PrevLogTerm: entry.Term}
	response, err := within(t.wait, func() (raft.AppendEntriesResponse, error) {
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

// answered notes what a server has answered to a call that is no heartbeat. Nothing
// counts that a voter answers which has lost its memory.
func (t *transport) answered(id raft.ServerID, request *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse, sent time.Duration) error {
	if err := t.checkFresh(id, request.Term, response.Addr, sent); err != nil {
		return err
	}
	if !response.Success || response.Term != request.Term {
		return nil
	}
	t.commits.has(id, request)
	if len(request.Entries) > 0 {
		t.lease.matched(request.Term, string(id), sent, request.Entries[len(request.Entries)-1].Index)
	}
	return nil
}

// checkFresh refuses the answer of a fresh server that is a voter here. The
// leader is to make it a non-voter first: until that is committed, what it has
// promised to a newer leader, and forgotten, could still count.
func (t *transport) checkFresh(id raft.ServerID, term uint64, mark []byte, sent time.Duration) error {
	if string(mark) != freshAnswer {
		return nil
	}
	t.lease.forgetful(term, string(id), sent)
	for _, member := range t.lease.members() {
		if member.ID == string(id) && member.Voter {
			return fmt.Errorf("server %q has lost its Raft state; its responses are ignored until it is demoted to a non-voter", id)
		}
	}
	return nil
}

// InstallSnapshot sends a snapshot.
func (t *transport) InstallSnapshot(id raft.ServerID, target raft.ServerAddress, request *raft.InstallSnapshotRequest, response *raft.InstallSnapshotResponse, data io.Reader) error {
	if fault := t.stores.halted(); fault != nil {
		return fault
	}
	sent := t.clock()
	if err := t.NetworkTransport.InstallSnapshot(id, target, request, response, data); err != nil {
		return err
	}
	if err := t.checkFresh(id, request.Term, response.Addr, sent); err != nil {
		return err
	}
	if response.Success && response.Term == request.Term {
		t.lease.matched(request.Term, string(id), sent, request.LastLogIndex)
	}
	return nil
}
