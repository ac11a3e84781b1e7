package consensus

import (
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// pipelines tracks which followers accept a [pipeline], and the pipelines that are in use.
type pipelines struct {
	mu     sync.Mutex
	offers map[raft.ServerID]*pipelineOffer
	inUse  []*pipeline // at most one for each follower; the slice is replaced, and never changed
}

// pipelineOffer stands for a follower that accepts a pipeline.
type pipelineOffer struct {
	dialing atomic.Bool
	dialed  chan net.Conn
}

// offerPipeline marks a response to tell the leader that this server accepts a pipeline. Raft uses
// NoRetryBackoff only in rejections.
func offerPipeline(response *raft.AppendEntriesResponse) {
	response.NoRetryBackoff = response.NoRetryBackoff || response.Success
}

// recordOffer records whether a follower's response offers a pipeline. A server of release 0.17
// offers none.
func (s *pipelines) recordOffer(id raft.ServerID, response *raft.AppendEntriesResponse) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case !response.Success:
	case !response.NoRetryBackoff:
		delete(s.offers, id)
	case s.offers[id] == nil:
		s.offers[id] = &pipelineOffer{dialed: make(chan net.Conn)}
	}
}

// AppendEntriesPipeline opens a pipeline, on which Raft sends entries without waiting for each
// response. Replication would stop during a dial, so the dial runs in the background. Until it has
// succeeded, Raft continues without a pipeline, and calls this method again after each request.
func (t *transport) AppendEntriesPipeline(id raft.ServerID, target raft.ServerAddress) (raft.AppendPipeline, error) {
	if fault := t.stores.blocked(); fault != nil {
		return nil, fault
	}
	t.pipelines.mu.Lock()
	offer := t.pipelines.offers[id]
	t.pipelines.mu.Unlock()
	if offer != nil {
		select {
		case conn := <-offer.dialed:
			return newPipeline(t, id, target, conn), nil
		default:
			if offer.dialing.CompareAndSwap(false, true) {
				go t.dialPipeline(offer, target)
			}
		}
	}
	return nil, raft.ErrPipelineReplicationNotSupported
}

// dialPipeline dials a follower, and keeps the connection ready for spareTimeout.
func (t *transport) dialPipeline(offer *pipelineOffer, target raft.ServerAddress) {
	defer offer.dialing.Store(false)
	dialed, wait := offer.dialed, spareTimeout
	conn, err := t.layer.dial(target)
	if err != nil {
		t.logger.Debug("cannot dial a pipeline", "peer", target, "error", err)
		dialed, wait = nil, redialInterval
	}
	select {
	case dialed <- conn:
		return
	case <-time.After(wait):
	case <-t.stopping:
	}
	if err == nil {
		_ = conn.Close()
	}
}

// add makes p the pipeline of its follower, unless that follower has one of a later term.
func (s *pipelines) add(p *pipeline) {
	s.mu.Lock()
	defer s.mu.Unlock()
	others := slices.DeleteFunc(slices.Clone(s.inUse), func(o *pipeline) bool { return o.id == p.id && o.term <= p.term })
	if !slices.ContainsFunc(others, func(o *pipeline) bool { return o.id == p.id }) {
		s.inUse = append(others, p)
	}
}

func (s *pipelines) remove(p *pipeline) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.inUse = slices.DeleteFunc(slices.Clone(s.inUse), func(o *pipeline) bool { return o == p })
}

// all returns the pipelines in use. The caller must not change the slice.
func (s *pipelines) all() []*pipeline {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.inUse
}

// notice sends a commit notice on a follower's pipeline, and reports whether it could. A notice gets
// no response there.
func (s *pipelines) notice(id raft.ServerID, request *raft.AppendEntriesRequest) bool {
	for _, p := range s.all() {
		if p.id == id && p.term == request.Term && p.sending.tryLock() {
			defer p.sending.unlock()
			return p.isIdle() && p.write(request, flagOneWay) == nil
		}
	}
	return false
}
