package operator

import (
	"context"
	"encoding/json"

	"github.com/muster-sd/muster/agent/replica"
	"github.com/muster-sd/muster/agent/transport/method"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/internal/mvcc"
)

// operation is an operator request that one agent sends to another.
type operation struct {
	Name string
	ID   string `json:",omitempty"`
	// Address is the RPC address of the server that the operation concerns.
	Address string `json:",omitempty"`
	// Stale allows any server to respond, not only the leader.
	Stale bool `json:",omitempty"`
	// Relayed is set by a server that forwards the operation. An operation is forwarded at most
	// once.
	Relayed bool `json:",omitempty"`

	// caller holds the token and the expiry, which travel in the header of the RPC.
	caller mvcc.WriteOptions
}

// Operation names. They are part of the wire protocol.
const (
	opConfiguration = "raft-configuration"
	opRemove        = "raft-remove"
	opTransfer      = "raft-transfer"
	opHealth        = "autopilot-health"
)

func (o operation) method() method.Method {
	if o.Name == opRemove || o.Name == opTransfer {
		return method.OperatorChange
	}
	return method.OperatorRead
}

// Serve serves an operator RPC.
func (s *Server) Serve(ctx context.Context, r *rpc.QueryRequest, body []byte, send func(rpc.Reply) error) error {
	var op operation
	if err := json.Unmarshal(body, &op); err != nil {
		return &mvcc.Error{Code: mvcc.Invalid, Text: "cannot decode the operator request: " + err.Error()}
	}
	op.caller = mvcc.WriteOptions{Token: r.Token, Attempt: r.Attempt}
	out, err := s.operate(ctx, op)
	if err != nil {
		return err
	}
	return send(rpc.Reply{Body: out})
}

// operate executes op on the leader, and forwards op there if necessary. If op.Stale is set, the
// client accepts a stale result, so this server executes op even if it is not the leader.
func (s *Server) operate(ctx context.Context, op operation) (out []byte, err error) {
	if op.Stale {
		return s.operateHere(ctx, op)
	}
	held, cancel := context.WithTimeout(ctx, s.Servers.Hold)
	defer cancel()
	err = method.Failover{
		Hold: method.For(s.Servers.Hold), GiveUp: replica.Because,
		Try: func(string) (retry bool, err error) {
			switch err = s.Replica.WaitLeader(held); {
			case err != nil:
			case s.Replica.Node.Leading():
				out, err = s.operateHere(ctx, op)
				retry = rpc.Leaderless(err)
			case op.Relayed:
				err = &mvcc.Error{Code: mvcc.NoLeader, Text: "No cluster leader"}
			default:
				out, retry, err = s.relay(ctx, op)
			}
			return retry, err
		},
	}.Run(ctx)
	return out, err
}

// relay sends an operation to the leader. It does not call a leader that has stopped responding,
// and it stops waiting soon after the leader is deposed. In both cases, the outcome of the
// operation could otherwise remain unknown.
func (s *Server) relay(ctx context.Context, op operation) (out []byte, retry bool, err error) {
	m := op.method()
	if m.Kind == method.Change {
		if err := s.Replica.ScreenOperate(ctx, op.caller.Token); err != nil {
			return nil, false, err
		}
	}
	id, err := s.Replica.LivingLeader()
	if err != nil {
		return nil, m.Kind.Retry(err), err
	}
	op.Relayed = true
	body, err := json.Marshal(op)
	if err != nil {
		return nil, false, err
	}
	led, cancel := s.Replica.WhileLeads(ctx, id, leaderGrace)
	defer cancel()
	out, err = s.Servers.CallFor(led, id, op.caller, m.Request(body))
	if m.Kind == method.Read && mvcc.CodeOf(err) == mvcc.ShuttingDown {
		return nil, true, err
	}
	unconfirmed := m.Kind == method.Read && mvcc.CodeOf(err) == mvcc.Timeout // a read that timed out can be retried at the next leader
	return out, m.Kind.Retry(err) || unconfirmed, s.Servers.UncertainCall(ctx, id, err)
}
