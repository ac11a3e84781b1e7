package consensus

import (
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// AppendEntriesPipeline opens a pipeline, on which Raft sends entries without waiting for each
// response.
func (t *transport) AppendEntriesPipeline(id raft.ServerID, target raft.ServerAddress) (raft.AppendPipeline, error) {
	if fault := t.stores.blocked(); fault != nil {
		return nil, fault
	}
	inner, err := t.NetworkTransport.AppendEntriesPipeline(id, target)
	if err != nil {
		return nil, err
	}
	p := &pipeline{
		AppendPipeline: inner, transport: t, id: id, target: target,
		ready: make(chan raft.AppendFuture), refused: make(chan struct{}), closed: make(chan struct{}),
	}
	go p.run()
	return p, nil
}

// pipeline wraps Raft's replication pipeline, so that the transport sees its requests and
// responses.
type pipeline struct {
	raft.AppendPipeline
	transport *transport
	id        raft.ServerID
	target    raft.ServerAddress
	ready     chan raft.AppendFuture
	refused   chan struct{} // closed once a rejection has been passed to Raft
	once      sync.Once
	closed    chan struct{}
}

// run records each response and passes it to Raft, until the pipeline is closed.
//
// After a rejection, Raft stops reading responses, but may send more requests before it closes the
// pipeline. run therefore keeps reading and discards the responses. Otherwise such a send would
// block forever, and neither the replication to this follower nor Raft itself could stop.
func (p *pipeline) run() {
	for {
		select {
		case future := <-p.AppendPipeline.Consumer():
			request, response := future.Request(), future.Response()
			if err := p.transport.recordResponse(p.id, request, response, p.transport.clockAt(future.Start())); err != nil {
				response.Success = false // makes Raft close the pipeline
			}
			select {
			case p.ready <- future:
			case <-p.closed:
				return
			}
			if !response.Success || response.Term > request.Term {
				close(p.refused)
				p.drain()
				return
			}
		case <-p.closed:
			return
		}
	}
}

// drain discards responses until the pipeline is closed.
func (p *pipeline) drain() {
	for {
		select {
		case <-p.AppendPipeline.Consumer():
		case <-p.closed:
			return
		}
	}
}

// errRefused is returned instead of sending a request that has become pointless, because an earlier
// request on the pipeline was rejected or the term has ended.
var errRefused = errors.New("an earlier request failed or the term has ended")

// clockAt converts a time to the node's monotonic clock.
func (t *transport) clockAt(moment time.Time) time.Duration { return t.clock() - time.Since(moment) }

// AppendEntries sends entries, and splits them into several requests if they exceed batchBytes. It
// returns only the future of the last request. That is enough, because Raft reads each response
// from Consumer and processes it separately.
func (p *pipeline) AppendEntries(request *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	for {
		count := batch(request.Entries)
		if count == len(request.Entries) {
			return p.send(request, response)
		}
		first, rest := *request, *request
		first.Entries, rest.Entries = request.Entries[:count], request.Entries[count:]
		if _, err := p.send(&first, new(raft.AppendEntriesResponse)); err != nil {
			return nil, err
		}
		last := first.Entries[count-1]
		rest.PrevLogEntry, rest.PrevLogTerm = last.Index, last.Term
		request = &rest
	}
}

// send sends one request on the pipeline.
func (p *pipeline) send(request *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	if fault := p.transport.stores.blocked(); fault != nil {
		return nil, fault
	}
	select {
	case <-p.refused:
		return nil, errRefused
	default:
	}
	if p.transport.termEnded(request.Term) {
		return nil, errRefused
	}
	p.transport.commits.recordSent(p.id, p.target, request)
	return p.AppendPipeline.AppendEntries(request, response)
}

// Consumer returns the channel from which Raft reads the responses.
func (p *pipeline) Consumer() <-chan raft.AppendFuture { return p.ready }

// Close closes the pipeline.
func (p *pipeline) Close() error {
	p.once.Do(func() { close(p.closed) })
	return p.AppendPipeline.Close()
}
