package leader

import (
	"context"
	"net/netip"
	"time"

	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/internal/mvcc"
)

// Machine is the part of this server's [state.Machine] that the leader tasks use.
type Machine interface {
	View() *state.View
	Check() *state.CheckHash
	Mismatch() *state.Mismatch
}

// Replica is the part of this server's replica.Store that the leader tasks use.
type Replica interface {
	ApplyOwn(ctx context.Context, o mvcc.WriteOptions, cmd any) error
	Ceiling() int64
}

// Raft is the part of this server's [consensus.Node] that the leader tasks use.
type Raft interface {
	Leading() bool
	Peers() []consensus.Peer
	FollowerProgress() map[string]consensus.Progress
	AddNonvoter(ctx context.Context, id string) error
	AddVoter(ctx context.Context, id string) error
	DemoteVoter(ctx context.Context, id string) error
}

// Removals removes servers from the Raft configuration; see operator.RemovalGuard. Both methods
// return an error if the removal would cost the quorum.
type Removals interface {
	Check(ctx context.Context, id string) error
	Remove(ctx context.Context, id string) error
}

// Pool is the part of the gossip pool that the leader tasks use; see membership.Members and
// [gossip.Pool].
type Pool interface {
	Members() []gossip.Member
	Subscribe() (changed <-chan struct{}, cancel func())
	ServerAddress(id string) string
	Coordinates() []catalog.Coordinate
	Crashed(name string) bool
	IsFar(m *gossip.Member) bool
	Listens(name string) bool
	Verify(m *gossip.Member) bool
	Locate(m *gossip.Member, other netip.Addr) gossip.Location
	Pruned(id string) bool
	ForceLeave(ctx context.Context, name string, prune bool) error
}

// Cluster tells members that the catalog had lost their nodes; see membership.Cluster.
type Cluster interface{ AnnounceForgotten(names []string) error }

// Inspector sends the leader's requests to the servers, including this one; see
// membership.Inspector.
type Inspector interface {
	Stats(ctx context.Context, id string) (ServerStats, error)
	HashAt(ctx context.Context, id string, index uint64) (mvcc.Hash, error)
	Reach(ctx context.Context, names []string) map[string]bool
	MayAdd(ctx context.Context, id string) error
	Admit(ctx context.Context, id, nonce string) error
}

// Versions knows the protocol versions of the servers; see membership.Versions.
type Versions interface {
	MayPropose(version int) bool
	MayJoin(id string) error
	Outdated(id string) error
}

// LoneRule returns an error while this server must stay alone, because it cannot authenticate
// other servers.
type LoneRule interface{ Err() error }

// Metrics records the time since began in the named metric.
type Metrics interface {
	Took(metric string, began time.Time)
}
