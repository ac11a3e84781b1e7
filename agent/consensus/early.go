package consensus

import (
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// earlyLog is a log store that sends a leader's entries to the other voters while it syncs them. A write then waits
// for one sync instead of two. Raft sends the entries again afterwards, and only the responses to that count.
// DESIGN.md has the conditions under which this is safe.
type earlyLog struct {
	raft.LogStore
	// transport is set before Raft starts.
	transport *transport
	// syncTime is a moving average. Only Raft's main loop uses it.
	syncTime time.Duration

	mu sync.Mutex
	// window holds copies of the last entries, without gaps. They and their predecessor are of the current term.
	window  []*raft.Log
	bytes   int
	senders map[raft.ServerID]*earlySender
}

// earlySender is what the leader knows of one follower in one term.
type earlySender struct {
	term    uint64
	tried   uint64 // the last entry that was sent early
	stored  uint64 // the last entry that the follower has accepted early
	running bool
}

// StoreLog stores an entry.
func (e *earlyLog) StoreLog(log *raft.Log) error { return e.StoreLogs([]*raft.Log{log}) }

// StoreLogs returns when the entries are synced.
func (e *earlyLog) StoreLogs(logs []*raft.Log) error {
	early := e.syncTime > slowSync && e.offer(logs)
	if !early {
		e.clear()
	}
	began := time.Now()
	err := e.LogStore.StoreLogs(logs)
	// One stall must not make a fast disk count as slow.
	e.syncTime += (min(time.Since(began), 4*slowSync) - e.syncTime) / 8
	if err != nil {
		e.clear()
	}
	return err
}

func (e *earlyLog) clear() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.window, e.bytes = nil, 0
}

// offer starts to send entries that this server is about to store as the leader. It reports whether they qualify.
func (e *earlyLog) offer(logs []*raft.Log) bool {
	t := e.transport
	select {
	case <-t.ready:
	default:
		return false
	}
	if t.raft.State() != raft.Leader || len(logs) == 0 || batch(logs) < len(logs) {
		return false
	}
	term := t.raft.CurrentTerm()
	var previous raft.Log
	if slices.ContainsFunc(logs, func(l *raft.Log) bool { return l.Type != raft.LogCommand || l.Term != term }) ||
		e.GetLog(logs[0].Index-1, &previous) != nil || previous.Term != term {
		return false
	}
	members := t.lease.members()
	e.mu.Lock()
	defer e.mu.Unlock()
	if n := len(e.window); n > 0 && (e.window[n-1].Index != previous.Index || e.window[n-1].Term != term) {
		e.window, e.bytes = nil, 0
	}
	for _, l := range logs {
		e.window, e.bytes = append(e.window, new(*l)), e.bytes+len(l.Data)
	}
	for len(e.window) > len(logs) && (len(e.window) > earlyEntries || e.bytes > batchBytes) {
		e.window, e.bytes = e.window[1:], e.bytes-len(e.window[0].Data)
	}
	senders := make(map[raft.ServerID]*earlySender, len(members))
	for _, m := range members {
		id := raft.ServerID(m.ID)
		if !m.Voter || m.ID == t.id {
			continue
		}
		s := e.senders[id]
		if s == nil || s.term != term {
			s = &earlySender{term: term}
		}
		senders[id] = s
		if !s.running {
			s.running = true
			go e.send(id, s)
		}
	}
	e.senders = senders
	return true
}

// send calls one follower until it has been sent the window.
func (e *earlyLog) send(id raft.ServerID, s *earlySender) {
	for {
		request := e.next(id, s)
		if request == nil {
			return
		}
		var response raft.AppendEntriesResponse
		// This bypasses the transport's bookkeeping, so the response renews no lease and proves no progress.
		if err := e.transport.NetworkTransport.AppendEntries(id, raft.ServerAddress(id), request, &response); err == nil && response.Success {
			s.stored = s.tried
		}
	}
}

// next returns the entries that a follower lacks, or nil if the sender should stop.
func (e *earlyLog) next(id raft.ServerID, s *earlySender) *raft.AppendEntriesRequest {
	t := e.transport
	sent, match := t.commits.progress(id, s.term)
	leads := t.raft.State() == raft.Leader && !t.termEnded(s.term) && t.stores.blocked() == nil
	e.mu.Lock()
	defer e.mu.Unlock()
	if n := len(e.window); leads && n > 0 && e.senders[id] == s && e.window[0].Term == s.term {
		first, last, has := e.window[0].Index, e.window[n-1].Index, max(match, s.stored)
		if has+1 >= first && last > max(sent, has, s.tried) {
			s.tried = last
			return &raft.AppendEntriesRequest{
				RPCHeader: t.header(), Term: s.term, PrevLogEntry: has, PrevLogTerm: s.term, Entries: e.window[has+1-first : n : n],
			}
		}
	}
	s.running = false
	return nil
}
