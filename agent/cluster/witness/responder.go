package witness

import (
	"context"
	"encoding/json"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/transport/method"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/internal/wallclock"
)

// Raft is the part of a server's [consensus.Node] that a [Responder] uses.
type Raft interface {
	Leader() (id string, ok bool)
	Leading() bool
	Term() uint64
	Peers() []consensus.Peer
	Applied() uint64
	Changed() <-chan struct{}
	Progressed() <-chan struct{}
	PositionAt(index uint64) consensus.Position
	Lacks(consensus.Position) bool
}

// Members is the part of a server's gossip pool that a [Responder] uses.
type Members interface {
	Self() gossip.Member
	Servers() []gossip.Member
	Live() int
}

// Cluster returns the server's cluster ID, or "" while it has none; see membership.Cluster.
type Cluster interface{ Text() string }

// History returns the values for the fields of a [Statement] with the same names; see
// recovery.Monitor.
type History interface {
	Led() time.Duration
	Recovered() time.Duration
	Arrived() time.Duration
}

// Servers sends an RPC to another server of the cluster; see forward.Store.
type Servers interface {
	Call(ctx context.Context, id string, query []byte) ([]byte, error)
}

// Responder makes a server's statements. Call [Responder.Load] before any other method.
type Responder struct {
	// Path is the file for the time of an operator's latest join. If it is empty, that time is not
	// saved.
	Path    string
	Raft    Raft
	Members Members
	Cluster Cluster
	History History
	Servers Servers
	Clock   wallclock.Clock
	Logger  *slog.Logger

	saving   sync.Mutex                // held while the file at Path is written
	joined   atomic.Pointer[time.Time] // by the monotonic clock
	refusers refusers
	// position caches the latest result of Raft.PositionAt, which reads a whole log entry.
	position atomic.Pointer[consensus.Position]
}

// joinRecord is the content of the file at [Responder.Path].
type joinRecord struct{ Joined time.Time }

// Load reads the time of an operator's latest join.
func (s *Responder) Load() {
	if at := readFile[joinRecord](s.Path).Joined; !at.IsZero() {
		s.joined.Store(new(time.Now().Add(-max(s.Clock.Now().Sub(at), 0))))
	}
}

// Join calls join, which performs an operator's join at this server. Such a join tells the client
// agents that their former servers will not return, even if it fails: an agent that refuses this
// server also rejects its joins.
func (s *Responder) Join(join func() error) error {
	s.joined.Store(new(time.Now()))
	err := join()
	if s.Path == "" {
		return err
	}
	saved := make(chan error, 1)
	go func() { saved <- s.saveJoin() }()
	var saveErr error
	select {
	case saveErr = <-saved:
	case <-time.After(saveTimeout): // the disk hangs
		saveErr = context.DeadlineExceeded
	}
	if saveErr != nil {
		s.Logger.Warn("cannot save the time of a join; if client agents refuse this server after its restart, repeat the join", "error", saveErr)
	}
	return err
}

// saveJoin saves the time of the latest join.
func (s *Responder) saveJoin() error {
	s.saving.Lock()
	defer s.saving.Unlock()
	return writeFile(s.Path, joinRecord{s.Clock.Now().Add(-time.Since(*s.joined.Load()))})
}

// Serve serves [method.Witness].
func (s *Responder) Serve(ctx context.Context, _ *rpc.QueryRequest, body []byte, send func(rpc.Reply) error) error {
	arrived := time.Now()
	r, err := s.readRequest(body)
	if err != nil {
		return err
	}
	statement, err := s.state(ctx, r, arrived)
	if err != nil {
		return err
	}
	return send(rpc.Reply{Body: encode(statement)})
}

func (s *Responder) readRequest(body []byte) (r Request, err error) {
	if err := json.Unmarshal(body, &r); err != nil {
		return r, &mvcc.Error{Code: mvcc.Invalid, Text: "cannot decode the request for a statement: " + err.Error()}
	}
	s.refusers.note(r)
	return r, nil
}

// Stream sends statements as the replies to a client agent's keepalive call, until ctx is done or
// closing is closed.
func (s *Responder) Stream(ctx context.Context, body []byte, closing <-chan struct{}, send func(reply []byte) error) error {
	arrived := time.Now()
	r, err := s.readRequest(body)
	if err != nil {
		return err
	}
	if err := send([]byte(acknowledgment)); err != nil {
		return err
	}
	var comparedTerm uint64
	for isLast := false; ; {
		leaderChanged, progressed, term, request := s.Raft.Changed(), s.Raft.Progressed(), s.Raft.Term(), r
		if term == comparedTerm {
			request = Request{} // only a new leader can remove entries from the log
		}
		// Without a leader there is no statement, and the server tries again after the next change.
		if statement, err := s.state(ctx, request, arrived); err == nil {
			r.Cluster, r.Position, comparedTerm = statement.Cluster, statement.Position, term
			if err := send(encode(statement)); err != nil {
				return err
			}
		}
		if isLast {
			return nil
		}
		members := s.Members.Live()
		gap := scaled(updateGap, members)
		isLast = pause(ctx, closing, gap, nil, nil) || pause(ctx, closing, scaled(updateInterval, members)-gap, leaderChanged, progressed)
		if ctx.Err() != nil || (isLast && s.Raft.Term() != comparedTerm) { // do not wait for the leader while stopping
			return nil
		}
	}
}

// pause waits for at most limit, or until one of the channels is closed. It reports whether the
// stream must end.
func pause(ctx context.Context, closing <-chan struct{}, limit time.Duration, leaderChanged, progressed <-chan struct{}) (end bool) {
	timer := time.NewTimer(limit)
	defer timer.Stop()
	select {
	case <-ctx.Done():
		return true
	case <-closing:
		return true
	case <-timer.C:
	case <-leaderChanged:
	case <-progressed:
	}
	return false
}

// state returns this server's statement for a request that arrived at the given time.
func (s *Responder) state(ctx context.Context, r Request, arrived time.Time) (Statement, error) {
	elapsed := time.Since(arrived) // taken first, because the agent needs a time that is not too late
	self, cluster := s.Members.Self(), s.Cluster.Text()
	leader, known := s.Raft.Leader()
	if cluster == "" || !known || (leader == self.ID && !s.Raft.Leading()) || (leader != self.ID && r.Relayed) {
		return Statement{}, errNoLeader
	}
	lacks := r.Cluster == cluster && s.Raft.Lacks(r.Position)
	var out Statement
	if leader != self.ID && (lacks || (r.Cluster != "" && r.Cluster != cluster)) {
		// A follower may merely lag behind, or may have been added only recently.
		var err error
		if out, err = s.askLeader(ctx, leader, r); err != nil {
			return Statement{}, err
		}
	} else {
		out = Statement{
			Cluster: cluster, Lacks: lacks, Position: s.latestPosition(),
			Led: s.History.Led(), Recovered: s.History.Recovered(), Arrived: s.History.Arrived(),
			Now: s.Clock.Now(), RecoveredAt: self.Recovered(),
		}
		out.Voters, out.Live = s.addresses()
	}
	if at := s.joined.Load(); at != nil && (out.Joined == 0 || time.Since(*at) < out.Joined) {
		out.Joined = max(time.Since(*at), 1)
	}
	out.Server, out.Elapsed = Server{self.ID, self.AddrPort(), self.ServerAddress()}, elapsed
	return out, nil
}

func (s *Responder) askLeader(ctx context.Context, leader string, r Request) (out Statement, err error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	r.Relayed = true
	reply, err := s.Servers.Call(ctx, leader, method.Witness.Request(encode(r)))
	if err == nil {
		err = json.Unmarshal(reply, &out)
	}
	if err != nil {
		return out, errNoLeader
	}
	return out, nil
}

func (s *Responder) latestPosition() consensus.Position {
	index, p := s.Raft.Applied(), s.position.Load()
	if p == nil || p.Index != index {
		p = new(s.Raft.PositionAt(index))
		s.position.Store(p)
	}
	return *p
}

// addresses returns the gossip addresses of the Raft voters, in sorted order, and of the live servers.
func (s *Responder) addresses() (voters, live []netip.AddrPort) {
	peers := s.Raft.Peers()
	for _, m := range s.Members.Servers() {
		if slices.ContainsFunc(peers, func(p consensus.Peer) bool { return p.ID == m.ID && p.Voter }) {
			voters = append(voters, m.AddrPort())
		}
		if m.Status == gossip.Alive {
			live = append(live, m.AddrPort())
		}
	}
	slices.SortFunc(voters, netip.AddrPort.Compare)
	return voters, live
}
