package consensus

import (
	"bufio"

	"github.com/hashicorp/raft"
)

// received is a request from a pipeline, or several that were merged.
type received struct {
	request   *raft.AppendEntriesRequest
	responses int // how many responses the leader expects
}

// servePipeline passes the requests of a leader's pipeline to Raft, until the connection fails. from
// reads from conn.
func (t *transport) servePipeline(conn *servedConn, from *bufio.Reader) error {
	in, requests := wireReader{Reader: from}, make(chan received, pipelineDepth)
	go func() {
		defer close(requests)
		for {
			request, flags := in.request()
			if in.err != nil {
				return
			}
			conn.calling.Store(from.Buffered() > 0) // the leader may send nothing more until it has the response
			r := received{request: request}
			if flags&flagOneWay == 0 {
				r.responses = 1
			}
			requests <- r
		}
	}()
	defer func() {
		_ = conn.Close()
		for range requests { // until the goroutine above has ended
		}
	}()
	out := wireWriter{bufio.NewWriter(chunkedConn{conn.Conn})} // a response does not end the request that is being read
	for first := range requests {
		for _, r := range gatherRequests(first, requests) {
			if err := t.passReceived(r, out); err != nil {
				return err
			}
		}
	}
	return in.err
}

// passReceived passes a request to Raft, and writes its responses.
func (t *transport) passReceived(r received, out wireWriter) error {
	answers := make(chan raft.RPCResponse, 1)
	if t.pass(raft.RPC{Command: r.request, RespChan: answers}); r.responses == 0 {
		return nil
	}
	answer, err := t.answer(answers)
	if err != nil {
		return err
	}
	for range r.responses {
		out.response(answer)
	}
	return out.Flush()
}

// gatherRequests returns first and the requests that wait behind it, and merges those whose entries
// follow each other. A follower with a slower disk than its leader's would otherwise sync once for
// each request, and fall behind by the depth of the pipeline.
func gatherRequests(first received, waiting <-chan received) []received {
	all := []received{first}
	for range len(waiting) {
		if next := <-waiting; !all[len(all)-1].merge(next) {
			all = append(all, next)
		}
	}
	return all
}

// merge appends next to r if next continues r and both fit into one request. It reports whether it did.
func (r *received) merge(next received) bool {
	a, b := r.request, next.request
	if index, term := lastEntry(a); b.Term != a.Term || b.PrevLogEntry != index || b.PrevLogTerm != term ||
		len(a.Entries)+len(b.Entries) > maxRequestEntries || requestBytes(a)+requestBytes(b) > batchBytes {
		return false
	}
	a.Entries, a.LeaderCommitIndex = append(a.Entries, b.Entries...), max(a.LeaderCommitIndex, b.LeaderCommitIndex)
	r.responses += next.responses
	return true
}
