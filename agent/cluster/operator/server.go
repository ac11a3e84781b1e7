package operator

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"time"

	"github.com/muster-sd/muster/agent/cluster/leader"
	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/process/datadir"
	"github.com/muster-sd/muster/agent/replica"
	"github.com/muster-sd/muster/agent/routing/forward"
	"github.com/muster-sd/muster/agent/transport/method"
	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/internal/mvcc"
)

// Members looks up servers in the gossip pool by ID.
type Members interface {
	Server(id string) (gossip.Member, bool)
	// ServerAddress returns the RPC address of the server with the ID, or id itself if no member
	// has that ID.
	ServerAddress(id string) string
}

// Inspector fetches the status of servers; see membership.Inspector.
type Inspector interface {
	Stats(ctx context.Context, id string) (leader.ServerStats, error)
	Links(ctx context.Context, id string) (map[string]bool, error)
}

// Versions knows which servers cannot apply the Raft log; see membership.Versions.
type Versions interface{ Outdated(id string) error }

// Server executes operator requests on a server. It also monitors the server's disk and links, and
// repairs its state.
type Server struct {
	Replica *replica.Store
	// Servers sends requests to the other servers.
	Servers   *forward.Store
	Members   Members
	Autopilot *leader.Autopilot
	Inspector Inspector
	Removals  *RemovalGuard
	Versions  Versions
	// Dir keeps a copy of a diverged state. It is nil if the server has no data directory.
	Dir *datadir.Dir
	// Name is the node name, and Version is the Consul API version that the server implements.
	Name, Version string
	Started       time.Time
	Logger        *slog.Logger
}

// AwaitsVote reports whether this server is not an effective voter yet: it has no Raft state, or
// its copy of the Raft configuration does not list it as a voter.
func (s *Server) AwaitsVote() bool {
	_, fresh := s.Replica.Node.Uninitialized()
	return fresh || !slices.ContainsFunc(s.Replica.Node.Peers(), func(p consensus.Peer) bool { return p.ID == s.Replica.ID && p.Voter })
}

// operateHere authorizes an operation and executes it on this server. The agent that received the
// request may not have checked the caller's permissions.
func (s *Server) operateHere(ctx context.Context, op operation) ([]byte, error) {
	if err := s.Replica.MayOperate(op.caller.Token, op.method().Kind == method.Change); err != nil {
		return nil, err
	}
	if op.caller.Attempt.Expired() { // the request may have waited too long for an election
		return nil, mvcc.ErrExpired
	}
	var (
		out any = struct{}{}
		err error
	)
	switch op.Name {
	case opConfiguration:
		out = s.raftConfiguration()
	case opRemove:
		err = s.removePeer(ctx, op)
	case opTransfer:
		err = s.transfer(ctx, op.ID)
	case opHealth:
		out, err = s.autopilotState(ctx)
	default:
		err = &mvcc.Error{Code: mvcc.Invalid, Text: fmt.Sprintf("the operation %q needs a newer Muster", op.Name)}
	}
	if err != nil {
		return nil, err
	}
	return json.Marshal(out)
}

// raftConfiguration returns the servers in the Raft configuration.
func (s *Server) raftConfiguration() apitype.RaftConfiguration {
	out := apitype.RaftConfiguration{Servers: []apitype.RaftServer{}, Index: s.Replica.Node.PeersIndex()}
	last := map[string]uint64{s.Replica.ID: s.Replica.Node.Stats().LastLogIndex}
	if report := s.Autopilot.Report(); report != nil {
		for _, other := range report.Servers {
			if other.ID != s.Replica.ID {
				last[other.ID] = other.Stats.LastIndex
			}
		}
	}
	for _, p := range s.Replica.Node.Peers() {
		shown := apitype.RaftServer{ID: p.ID, Leader: p.Leader, Voter: p.Voter, LastIndex: last[p.ID]}
		if m, ok := s.Members.Server(p.ID); ok {
			shown.Node, shown.Address = m.Name, net.JoinHostPort(m.Addr.String(), m.Tags["port"])
		}
		out.Servers = append(out.Servers, shown)
	}
	return out
}

// removePeer removes a server from the Raft configuration.
func (s *Server) removePeer(ctx context.Context, op operation) error {
	id, what := op.ID, fmt.Sprintf("id %q", op.ID)
	if op.Address != "" {
		what = fmt.Sprintf("address %q", op.Address)
		for _, p := range s.Replica.Node.Peers() {
			if s.Members.ServerAddress(p.ID) == op.Address {
				id = p.ID
			}
		}
	}
	if slices.ContainsFunc(s.Replica.Node.Peers(), func(p consensus.Peer) bool { return p.ID == id }) {
		return replica.Error(s.Removals.Remove(ctx, id))
	}
	return &mvcc.Error{Code: mvcc.Unknown, Text: what + " was not found in the Raft configuration"}
}

// transfer validates and executes a leadership transfer request.
func (s *Server) transfer(ctx context.Context, id string) error {
	voters := consensus.Voters(s.Replica.Node.Peers())
	switch {
	case id != "" && !slices.Contains(voters, id):
		return &mvcc.Error{Code: mvcc.Unknown, Text: "Could not find address for server id " + id}
	case len(voters) < 2:
		return &mvcc.Error{Code: mvcc.Unknown, Text: "cannot find peer"}
	}
	return replica.Error(s.transferLeadership(ctx, id))
}

// HandOver transfers leadership to the server with the given ID or, if id is empty, to the best
// candidate. It times out after handOverLimit.
func (s *Server) HandOver(ctx context.Context, id string) error {
	ctx, cancel := context.WithTimeout(ctx, handOverLimit)
	defer cancel()
	return s.transferLeadership(ctx, id)
}

// transferLeadership transfers leadership to the server with the given ID or, if id is empty, to
// the best candidate. The error names the server that failed to become leader.
func (s *Server) transferLeadership(ctx context.Context, id string) error {
	err := s.Replica.Node.TransferLeadership(ctx, id)
	if failed, ok := errors.AsType[*consensus.TransferError](err); ok {
		return fmt.Errorf("cannot transfer leadership: server %s %w", s.name(failed.ID), failed.Err)
	}
	return err
}

// autopilotReport returns Autopilot's newest report. A new leader has none until it has polled the
// servers, so autopilotReport waits for up to firstReportLimit, and then uses [Server.unpolledReport].
func (s *Server) autopilotReport(ctx context.Context) (*leader.Report, error) {
	limit := time.After(firstReportLimit)
	for {
		if report := s.Autopilot.Report(); report != nil {
			return report, nil
		}
		if !s.Replica.Node.Leading() {
			return nil, &mvcc.Error{Code: mvcc.NoLeader, Text: "No cluster leader"}
		}
		if len(s.Replica.Node.Peers()) == 1 {
			return s.unpolledReport(ctx), nil // there is no other server to poll
		}
		select {
		case <-time.After(firstReportInterval):
		case <-limit:
			return s.unpolledReport(ctx), nil
		case <-ctx.Done():
			return nil, replica.Error(ctx.Err())
		}
	}
}

// unpolledReport lists every server of the Raft configuration, but has statistics only for this
// server. The other servers do not count as healthy. They have no Reason, because no fault has been
// observed, and the doctor reports each Reason as a fault.
func (s *Server) unpolledReport(ctx context.Context) *leader.Report {
	report := &leader.Report{Healthy: true, Leader: s.Replica.ID}
	for _, p := range s.Replica.Node.Peers() {
		h := leader.ServerHealth{ID: p.ID, Address: s.Members.ServerAddress(p.ID), Voter: p.Voter}
		if p.ID == s.Replica.ID {
			h.Stats, _ = s.Inspector.Stats(ctx, p.ID) // never fails for this server
			h.Name, h.Status, h.Version, h.StableSince = s.Name, gossip.Alive, s.Version, s.Started
			h.Responded, h.Leader, h.Healthy, h.Reason = true, true, !h.Stats.Full && h.Stats.Trouble == "", h.Stats.Trouble
		} else if m, ok := s.Members.Server(p.ID); ok {
			h.Name, h.Status = m.Name, m.Status
		}
		report.Healthy = report.Healthy && h.Healthy
		report.Servers = append(report.Servers, h)
	}
	return report
}

// autopilotState returns Autopilot's view of the servers.
func (s *Server) autopilotState(ctx context.Context) (apitype.AutopilotState, error) {
	report, err := s.autopilotReport(ctx)
	if err != nil {
		return apitype.AutopilotState{}, err
	}
	out := apitype.AutopilotState{
		Healthy: report.Healthy, FailureTolerance: report.FailureTolerance, Stalled: report.Stalled, Servers: []apitype.ServerHealth{}, OptimisticFailureTolerance: report.FailureTolerance}
	view := s.Replica.Machine.View()
	for _, h := range report.Servers {
		shown := apitype.ServerHealth{
			ID: h.ID, Name: h.Name, Address: h.Address, Status: h.Status.String(), Version: h.Version, Leader: h.Leader, Voter: h.Voter,
			Healthy: h.Healthy, Reason: h.Reason, LastContact: h.Stats.LastContact, LastTerm: h.Stats.LastTerm, LastIndex: h.Stats.LastIndex,
			StableSince: h.StableSince.UTC().Truncate(time.Second), Meta: map[string]string{},
		}
		if n, _ := view.Catalog.Node(&catalog.NodeQuery{Name: h.Name}, nil); n != nil {
			maps.Copy(shown.Meta, n.Meta)
		}
		out.Servers = append(out.Servers, shown)
	}
	return out, nil
}

// name formats a server's name and ID for use in messages.
func (s *Server) name(id string) string {
	if m, ok := s.Members.Server(id); ok {
		return fmt.Sprintf("%q (id %s)", m.Name, id)
	}
	return "with ID " + id
}
