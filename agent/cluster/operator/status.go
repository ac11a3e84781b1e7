package operator

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/muster-sd/muster/agent/replica"
	"github.com/muster-sd/muster/agent/routing/forward"
	"github.com/muster-sd/muster/agent/routing/remote"
	"github.com/muster-sd/muster/agent/routing/route"
	"github.com/muster-sd/muster/agent/transport/method"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/internal/mvcc"
)

// Status reports the Raft leader and peers.
type Status struct {
	// Servers sends requests to the other servers.
	Servers *forward.Store
	// Remote reaches other datacenters.
	Remote *remote.Router
	// Replica is this server's replica of the state. It is nil on a client agent.
	Replica *replica.Store
	Members Members
}

var _ apitype.Status = (*Status)(nil)

// Leader returns the leader's RPC address, or "" if no leader is known.
func (s *Status) Leader(ctx context.Context, dc string) (string, error) {
	now, err := s.fetch(ctx, dc)
	if err == nil && now.Leader == "" && !mvcc.IsRemote(dc, s.Servers.Datacenter) {
		err = s.Servers.Refusal() // a former server without a quorum can respond during a refusal
	}
	return now.Leader, err
}

// Peers returns the addresses of all servers of the Raft configuration.
func (s *Status) Peers(ctx context.Context, dc string) ([]string, error) {
	now, err := s.fetch(ctx, dc)
	return now.Peers, err
}

// Datacenters lists the known datacenters.
func (s *Status) Datacenters(ctx context.Context) ([]string, error) {
	if names := s.Remote.Datacenters(ctx); len(names) > 0 {
		return names, nil
	}
	return []string{s.Servers.Datacenter}, nil
}

// Serve serves a status RPC with the leader and peers known to this server.
//
// Like the response to a stale read, the reply states this server's lag. A client agent therefore
// moves away from a server that has lost the leader, even if the agent sends no other requests.
func (s *Status) Serve(_ context.Context, _ *rpc.QueryRequest, _ []byte, send func(rpc.Reply) error) error {
	return method.SendJSON(func(reply rpc.Reply) error {
		reply.Meta = mvcc.Meta{Mode: mvcc.Stale, LastContact: s.Replica.Lag()}
		return send(reply)
	}, s.here())
}

// statusReport holds the RPC addresses of the leader and the peers.
type statusReport struct {
	Leader string
	Peers  []string
}

// here returns the leader and peers known to this server.
func (s *Status) here() statusReport {
	out := statusReport{Peers: []string{}}
	if id, ok := s.Replica.Node.Leader(); ok {
		out.Leader = s.Members.ServerAddress(id)
	}
	for _, p := range s.Replica.Node.Peers() {
		out.Peers = append(out.Peers, s.Members.ServerAddress(p.ID))
	}
	return out
}

// fetch returns the leader and the peers of a datacenter.
func (s *Status) fetch(ctx context.Context, dc string) (out statusReport, err error) {
	router := route.Router{Servers: s.Servers, Remote: s.Remote}
	if s.Replica != nil {
		router.Handler = s.Serve
	} else if !mvcc.IsRemote(dc, s.Servers.Datacenter) && len(s.Servers.Servers.List()) == 0 {
		return out, s.Servers.None(nil) // clients poll this, so it does not wait for a server
	}
	body, err := router.Call(ctx, mvcc.ReadOptions{Datacenter: dc, Mode: mvcc.Stale}, method.Status, nil)
	if err != nil {
		return out, err
	}
	if err := json.Unmarshal(body, &out); err != nil {
		return out, fmt.Errorf("cannot decode the leader status: %w", err)
	}
	return out, nil
}
