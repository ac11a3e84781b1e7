package consensus

import (
	"errors"
	"io"
	"time"

	"github.com/hashicorp/raft"
)

// This file handles requests that overlap the follower's snapshot. Without it, Raft would reject
// entries whose predecessor is only in the snapshot, and would install a snapshot that is older
// than the follower's state.

// errForked means that this server's snapshot contradicts the leader's log. That can happen after a
// snapshot restore that an earlier release did not commit, or after a recovery of servers with
// conflicting logs.
var errForked = errors.New("this server's snapshot contains changes that the cluster did not commit: " +
	"stop the server and, if the other servers keep a leader without it, move its raft directory away and start it again; " +
	`otherwise see "muster operator raft recover -h"`)

// prepareAppend modifies an incoming request before Raft sees it. It lowers the commit index to the
// last entry that the request verifies, and removes the entries that the follower's snapshot
// already covers.
func (t *transport) prepareAppend(request *raft.AppendEntriesRequest) error {
	if !t.awaitInstall() {
		return errBusy
	}
	// Raft would otherwise commit up to the follower's own last entry, which may be an uncommitted
	// entry of a deposed leader.
	request.LeaderCommitIndex = min(request.LeaderCommitIndex, request.PrevLogEntry+uint64(len(request.Entries)))

	snapshot, _ := t.stores.disk.Snapshots.Newest()
	if request.PrevLogEntry > snapshot.Index || snapshot.Index == 0 || request.Term < t.raft.CurrentTerm() || t.raft.AppliedIndex() < snapshot.Index {
		return nil
	}
	// Remove the entries that this server's snapshot covers, instead of letting Raft compare them
	// with the log. Those entries are committed, so every later leader has the same ones.
	covered := min(snapshot.Index-request.PrevLogEntry, uint64(len(request.Entries)))
	index, term := request.PrevLogEntry, request.PrevLogTerm
	if covered > 0 {
		index, term = request.Entries[covered-1].Index, request.Entries[covered-1].Term
	}
	if err := t.checkFork(index, term); err != nil {
		return err
	}
	request.PrevLogEntry, request.PrevLogTerm, request.Entries = 0, 0, request.Entries[covered:]
	return nil
}

// prepareInstall reports whether Raft should install the snapshot in request. The snapshot is not
// needed if this server has already applied the snapshot's last entry, or has that entry in its
// log. If prepareInstall returns false, it discards the snapshot's data and responds to the call
// itself.
func (t *transport) prepareInstall(call raft.RPC, request *raft.InstallSnapshotRequest) bool {
	// Pass a heartbeat through Raft's main loop first. That makes Raft check the request's term,
	// and it waits until Raft has processed all earlier requests.
	status, err := t.submit(&raft.AppendEntriesRequest{RPCHeader: request.RPCHeader, Term: request.Term})
	response := &raft.InstallSnapshotResponse{RPCHeader: t.header()}
	if err == nil {
		response.Term, response.Success = status.Term, status.Success
	}
	if request.LastLogTerm > request.Term {
		// A deposed leader of an earlier release can send a snapshot from a later term than its
		// own. Installing it would leave this server with a snapshot that is newer than its stored
		// term.
		response.Success = false
	}
	if response.Success {
		if request.LastLogIndex <= t.raft.AppliedIndex() {
			err = t.checkFork(request.LastLogIndex, request.LastLogTerm)
		} else if !t.logContains(request.LastLogIndex, request.LastLogTerm) {
			return true
		}
	}
	go func() {
		_, _ = io.Copy(io.Discard, call.Reader)
		call.Respond(response, err)
	}()
	return false
}

// logContains reports whether the log has the entry with the given index and term. A snapshot that
// ends at such an entry is not needed. Installing it would even be harmful, because Raft would
// replace a later configuration in the log with the snapshot's configuration.
func (t *transport) logContains(index, term uint64) bool {
	var entry raft.Log
	return t.stores.log.GetLog(index, &entry) == nil && entry.Term == term
}

// beginInstall records that a snapshot install is in progress. It returns the channel on which Raft
// must respond. When Raft responds, the install counts as finished, and the response is forwarded
// to the channel in the parameter "to".
func (t *transport) beginInstall(to chan<- raft.RPCResponse) chan<- raft.RPCResponse {
	from, done := make(chan raft.RPCResponse, 1), make(chan struct{})
	t.install = done
	go func() {
		defer close(done)
		select {
		case response := <-from:
			to <- response // does not block, because the channel is buffered
		case <-t.stopping:
		}
	}()
	return from
}

// awaitInstall waits for a snapshot install that is in progress, and returns false if the wait
// times out. Until the install ends, it is unknown which entries the snapshot covers.
func (t *transport) awaitInstall() bool {
	if t.install == nil {
		return true
	}
	select {
	case <-t.install:
		t.install = nil
	case <-time.After(t.queueWait()):
		t.busy = true
	}
	return t.install == nil
}

// checkFork returns errForked if the current leader's entry with the given index and term
// contradicts this server's snapshot, or if an earlier entry did.
func (t *transport) checkFork(index, term uint64) error {
	snapshot, _ := t.stores.disk.Snapshots.Newest()
	contradicts := (index < snapshot.Index && term > snapshot.Term) || (index == snapshot.Index && term != snapshot.Term)
	if contradicts && !t.forked.Swap(true) {
		t.logger.Error("cannot follow the leader", "error", errForked, "snapshot_index", snapshot.Index, "snapshot_term", snapshot.Term)
	}
	if t.forked.Load() {
		return errForked
	}
	return nil
}

// Forked returns an error while this server's state is known to come from entries that the
// cluster did not commit. Such a server must serve no reads.
func (n *Node) Forked() error {
	if n.transport.forked.Load() {
		return errForked
	}
	return nil
}
