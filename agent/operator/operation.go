package operator

import (
	"context"
	"encoding/json"

	"github.com/muster-sd/muster/agent/forward"
	"github.com/muster-sd/muster/agent/peer"
	"github.com/muster-sd/muster/agent/replica"
	"github.com/muster-sd/muster/agent/rpc"
	"github.com/muster-sd/muster/kv/mvcc"
)

// operation is what one agent has another do.
type operation struct {
	Name string
	ID   string `json:",omitempty"`
	// Address is that of a server's port.
	Address string `json:",omitempty"`
	// Stale takes the answer of any server.
	Stale bool `json:",omitempty"`
	// Relayed is set by a server that hands the operation on, which happens once.
	Relayed bool `json:",omitempty"`
}

// Names of operations. They cross the wire.
const (
	opConfiguration = "raft-configuration"
	opRemove        = "raft-remove"
	opTransfer      = "raft-transfer"
	opHealth        = "autopilot-health"
)

// changes reports whether to do it twice is not the same as to do it once.
func (o operation) changes() bool { return o.Name == opRemove || o.Name == opTransfer }

// Answer does an operation for another agent.
func (s *Server) Answer(ctx context.Context, r *rpc.QueryRequest, body []byte, send func(rpc.Reply) error) error {
	var op operation
	if err := json.Unmarshal(body, &op); err != nil {
		return &mvcc.Error{Code: mvcc.Invalid, Text: "cannot decode the operator request: " + err.Error()}
	}
	out, err := s.operate(mvcc.WithToken(ctx, r.Token), op)
	if err != nil {
		return err
	}
	return send(rpc.Reply{Body: out})
}

// operate does an operation on this server, or has the leader do it. What changes
// something is tried again only if it was certainly not done.
func (s *Server) operate(ctx context.Context, op operation) ([]byte, error) {
	held, cancel := context.WithTimeout(ctx, s.Servers.Hold)
	defer cancel()
	for {
		if op.Stale {
			return s.operateHere(ctx, op)
		}
		err := s.Replica.WaitLeader(held)
		if err != nil {
			return nil, err
		}
		var out []byte
		switch {
		case s.Replica.Node.Leading():
			out, err = s.operateHere(ctx, op)
		case op.Relayed:
			return nil, &mvcc.Error{Code: mvcc.NoLeader, Text: "No cluster leader"}
		default:
			out, err = s.relay(ctx, op)
		}
		if err == nil || ctx.Err() != nil || !undone(op, err) {
			return out, err
		}
		if forward.Pause(held) != nil {
			return nil, replica.Because(err)
		}
	}
}

// relay has the leader do an operation. It is not sent to one that was not heard of
// for a while, and not waited for if it leads no more: what it came to might then
// never be known.
func (s *Server) relay(ctx context.Context, op operation) ([]byte, error) {
	id, err := s.Replica.LivingLeader()
	if err != nil {
		return nil, err
	}
	op.Relayed = true
	query, err := json.Marshal(op)
	if err != nil {
		return nil, err
	}
	led, cancel := s.Replica.WhileLeads(ctx, id, leaderGrace)
	defer cancel()
	out, err := s.Servers.Call(led, id, append([]byte{peer.Operate}, query...))
	return out, op.outcome(ctx, s.Servers, id, err)
}

// outcome is the error of an operation that another server was asked for: one that
// may have been done says so.
func (o operation) outcome(ctx context.Context, s *forward.Store, id string, err error) error {
	if o.changes() {
		return s.UncertainCall(ctx, id, err)
	}
	if err == nil || rpc.Unsent(err) {
		return err
	}
	return s.Uncertain(ctx, id, err)
}

// undone reports whether an operation that failed was certainly not done, or may be
// done twice, and may do better at another try. A server that stops ends what is
// under way, so that it is shutting down says nothing of what was done.
func undone(op operation, err error) bool {
	if rpc.Unsent(err) {
		return true
	}
	switch mvcc.CodeOf(err) {
	case mvcc.ShuttingDown, mvcc.Timeout:
		return !op.changes()
	}
	return rpc.Leaderless(err)
}
