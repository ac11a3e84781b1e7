package consensus

import (
	"errors"
	"io"
	"time"

	"github.com/hashicorp/raft"
)

// This file handles requests that overlap the follower's snapshot. Raft would reject entries whose
// predecessor is in the snapshot, and would install a snapshot that is older than its state.

// errForked is the state after a restore that an earlier release did not commit, or after a
// recovery of servers with conflicting logs.
var errForked = errors.New("this server's snapshot contains changes that the cluster did not commit: " +
	"stop the server and, if the other servers keep a leader without it, move its raft directory away and start it again; " +
	`otherwise see "muster operator raft recover -h"`)

// prepareAppend adapts a request so that Raft neither commits unverified entries nor needs
// entries that the snapshot has replaced.
func (t *transport) prepareAppend(request *raft.AppendEntriesRequest) error {
	if !t.awaitInstall() {
		return errBusy
	}
	// Raft commits up to its own last entry, which may be that of a deposed leader.
	request.LeaderCommitIndex = min(request.LeaderCommitIndex, request.PrevLogEntry+uint64(len(request.Entries)))

	snapshot, _ := t.stores.disk.Snapshots.Newest()
	if request.PrevLogEntry > snapshot.Index || snapshot.Index == 0 || request.Term < t.raft.CurrentTerm() || t.raft.AppliedIndex() < snapshot.Index {
		return nil
	}
	// Committed entries are the same on every later leader, so they need no check.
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

// prepareInstall reports whether Raft should install a snapshot. If not, it responds.
func (t *transport) prepareInstall(call raft.RPC, request *raft.InstallSnapshotRequest) bool {
	// The heartbeat settles the term, and waits for the requests before it.
	status, err := t.submit(&raft.AppendEntriesRequest{RPCHeader: request.RPCHeader, Term: request.Term})
	response := &raft.InstallSnapshotResponse{RPCHeader: t.header()}
	if err == nil {
		response.Term, response.Success = status.Term, status.Success
	}
	if request.LastLogTerm > request.Term {
		// A deposed leader of an earlier release can send that. The snapshot would be newer than the stored term.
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

// logContains reports whether the log has an entry. A snapshot that ends there is not needed, and
// Raft would replace a later configuration in the log with that of the snapshot.
func (t *transport) logContains(index, term uint64) bool {
	var entry raft.Log
	return t.stores.log.GetLog(index, &entry) == nil && entry.Term == term
}

// beginInstall returns a channel for the response to a snapshot, which it hands on.
func (t *transport) beginInstall(to chan<- raft.RPCResponse) chan<- raft.RPCResponse {
	from, done := make(chan raft.RPCResponse, 1), make(chan struct{})
	t.install = done
	go func() {
		defer close(done)
		select {
		case response := <-from:
			to <- response // which has room
		case <-t.stopping:
		}
	}()
	return from
}

// awaitInstall reports whether the last install has ended in time. Until then it is not known
// which entries the snapshot covers.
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

// checkFork returns errForked if an entry of the current leader contradicts the snapshot.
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
