package recovery

import (
	"context"
	"time"

	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/internal/wallclock/clocktest"
)

// fakeServer holds the surroundings of the server "a". A nil function gives an empty result.
type fakeServer struct {
	dir          Dir
	pool         Pool
	address      string
	opened, last uint64 // the index of the last log entry at the start, and now
	voters       []string
	others       statuses
	outside      outsideFunc
	hasLeader    func() bool
	now          func() time.Time

	notified bool // the Monitor has announced a successor
}

// monitor returns a Monitor with all its dependencies.
func (s *fakeServer) monitor() *Monitor {
	m := &Monitor{
		Dir: s.dir, Pool: s.pool, Address: s.address, Raft: s, Machine: state.NewMachine(), Cluster: s, Inspector: s.others, Outside: s.outside,
		Gate: NewGate(), Logger: discard,
	}
	if s.pool == nil {
		m.Pool = fakePool{}
	}
	if s.now != nil {
		m.Clock = clocktest.Of(s.now)
	}
	return m
}

func (s *fakeServer) Leader() (string, bool)                 { return "a", s.hasLeader != nil && s.hasLeader() }
func (s *fakeServer) OpenedIndex() uint64                    { return s.opened }
func (s *fakeServer) Stats() consensus.Stats                 { return consensus.Stats{LastLogIndex: s.last} }
func (s *fakeServer) AnnounceSuccessor(gossip.ForeignServer) { s.notified = true }

func (s *fakeServer) Peers() (peers []consensus.Peer) {
	for _, id := range s.voters {
		peers = append(peers, consensus.Peer{ID: id, Voter: true})
	}
	return peers
}

// statuses holds the responses of servers by node ID. All other servers are silent.
type statuses map[string]Status

func (all statuses) RecoveryStatus(_ context.Context, id string) (Status, error) {
	if s, ok := all[id]; ok {
		return s, nil
	}
	return Status{}, errSilent
}

// outsideFunc returns the response of the server at an address.
type outsideFunc func(ctx context.Context, address string) (Status, error)

func (f outsideFunc) RecoveryStatus(ctx context.Context, _, address string) (Status, error) {
	if f == nil {
		return Status{}, errSilent
	}
	return f(ctx, address)
}

// statusFrom returns servers that respond by their address.
func statusFrom(all statuses) outsideFunc { return all.RecoveryStatus }

// turnPool lists the servers of first, and after a second those of then, unless that is nil.
type turnPool struct {
	fakePool
	first, then []gossip.Member
	tag         string
}

func (p *turnPool) Servers() []gossip.Member {
	if p.then != nil && time.Since(epoch) > time.Second {
		return p.then
	}
	return p.first
}

func (p *turnPool) SetTags(tags map[string]string) error {
	p.tag = tags[gossip.RecoveringTag]
	return nil
}
