package consensus

import (
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// AppendEntriesPipeline begins to send entries without waiting for each answer.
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

// pipeline notes what is answered on a pipeline.
type pipeline struct {
	raft.AppendPipeline
	transport *transport
	id        raft.ServerID
	target    raft.ServerAddress
	ready     chan raft.AppendFuture
	refused   chan struct{} // closed when an answer was handed on that is no success
	once      sync.Once
	closed    chan struct{}
}

// run hands on what is answered, until the pipeline is closed. After an answer that
// is no success Raft takes no more, but may send more before it closes the
// pipeline: if nobody took the answers, to send would never end, and with it
// neither the replication to this server nor Raft.
func (p *pipeline) run() {
	for {
		select {
		case future := <-p.AppendPipeline.Consumer():
			request, response := future.Request(), future.Response()
			if err := p.transport.recordResponse(p.id, request, response, p.transport.clockAt(future.Start())); err != nil {
				response.Success = false // which ends the pipeline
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

// drain drops what is answered until the pipeline is closed.
func (p *pipeline) drain() {
	for {
		select {
		case <-p.AppendPipeline.Consumer():
		case <-p.closed:
			return
		}
	}
}

// errRefused ends the sending when nothing counts any more.
var errRefused = errors.New("an earlier request failed or the term has ended")

// clockAt is a moment on the clock of the node.
func (t *transport) clockAt(moment time.Time) time.Duration { return t.clock() - time.Since(moment) }

// AppendEntries sends entries, many in several calls. Raft takes each answer for itself,
// and asks only for the last future, so that those before it need no owner.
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

// send makes one call.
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

// Consumer returns the answers.
func (p *pipeline) Consumer() <-chan raft.AppendFuture { return p.ready }

// Close ends the pipeline.
func (p *pipeline) Close() error {
	p.once.Do(func() { close(p.closed) })
	return p.AppendPipeline.Close()
}
