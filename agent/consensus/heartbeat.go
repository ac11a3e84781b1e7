package consensus

import (
	"fmt"
	"time"

	"github.com/hashicorp/raft"
)

// isHeartbeat reports whether a request is a heartbeat, which bypasses the receiver's main loop.
func isHeartbeat(r *raft.AppendEntriesRequest) bool {
	return r.PrevLogEntry == 0 && r.PrevLogTerm == 0 && len(r.Entries) == 0 && r.LeaderCommitIndex == 0
}

// heartbeat sends a heartbeat, and repeats it on other connections if the response is late. After a
// lost packet, a TCP connection stalls for at least 200 ms, which could let the lease expire.
// Another connection is then often faster. The original heartbeat's response still extends the
// lease if it arrives after a repetition. The leader therefore keeps its lease over a round trip of
// 200 ms, even with the shortest election timeout.
func (t *transport) heartbeat(id raft.ServerID, target raft.ServerAddress, request *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse) error {
	type result struct {
		response raft.AppendEntriesResponse
		err      error
	}
	results := make(chan result, heartbeatTries)
	send := func() { // a late response also renews the lease
		var r result
		sent, round := t.clock(), t.lease.round.Load()
		r.err = t.NetworkTransport.AppendEntries(id, target, request, &r.response)
		if r.err == nil {
			r.err = t.checkFresh(id, request.Term, r.response.Addr, sent)
		}
		if r.err == nil && r.response.Success && r.response.Term == request.Term && string(r.response.Addr) != freshMark {
			t.lease.recordHeartbeat(request.Term, string(id), sent, min(promisedTimeout(r.response.Addr), t.electionTimeout), round)
		}
		results <- r
	}
	go send()
	tries := 1
	again := time.NewTimer(t.electionTimeout / heartbeatRetryDivisor)
	defer again.Stop()
	for failed := 0; ; {
		select {
		case r := <-results:
			if r.err == nil {
				*response = r.response
				return nil
			}
			if failed++; failed == tries {
				return r.err
			}
		case <-again.C:
			if fault := t.stores.blocked(); fault != nil {
				return fault
			}
			if tries == heartbeatTries {
				return fmt.Errorf("server %q has not responded to heartbeats for %v", id, t.electionTimeout*heartbeatFinalWait)
			}
			tries++
			go send()
			again.Reset(t.electionTimeout / heartbeatRetryDivisor)
			if tries == heartbeatTries {
				again.Reset(t.electionTimeout * heartbeatFinalWait)
			}
		case <-t.stopping:
			return raft.ErrTransportShutdown
		}
	}
}
