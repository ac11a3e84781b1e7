package witness

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/transport/rpc"
)

// testServer is a server with a real [Responder]. Each entry of its log has the term 1, and the
// server's value of history as its time.
type testServer struct {
	*Responder
	self    gossip.Member
	cluster string
	history int64
	started time.Time
	// leader is the server itself, another server, or nil.
	leader     atomic.Pointer[testServer]
	last, term atomic.Uint64
	down       atomic.Bool
	calls      atomic.Int32
	progressed atomic.Pointer[chan struct{}]
}

func newServer(n byte, cluster string, history int64) *testServer {
	s := &testServer{self: member(n, gossip.RoleServer, cluster), cluster: cluster, history: history, started: time.Now().Add(-time.Hour)}
	s.Responder = &Responder{Raft: s, Members: s, Cluster: s, History: s, Servers: s, Logger: slog.New(slog.DiscardHandler)}
	s.leader.Store(s)
	s.term.Store(1)
	s.last.Store(10)
	s.progressed.Store(new(make(chan struct{})))
	return s
}

func (s *testServer) write() {
	s.last.Add(1)
	close(*s.progressed.Swap(new(make(chan struct{}))))
}

func (s *testServer) call(ctx context.Context, query []byte) (body []byte, err error) {
	if s.calls.Add(1); s.down.Load() {
		return nil, errors.New("connection refused")
	}
	err = s.Serve(ctx, nil, query[1:], func(r rpc.Reply) error {
		body = r.Body
		return nil
	})
	return body, err
}

func (s *testServer) Leader() (string, bool) {
	if leader := s.leader.Load(); leader != nil {
		return leader.self.ID, true
	}
	return "", false
}

// Call sends an RPC to the leader.
func (s *testServer) Call(ctx context.Context, _ string, query []byte) ([]byte, error) {
	return s.leader.Load().call(ctx, query)
}

func (s *testServer) Text() string                { return s.cluster }
func (s *testServer) Led() time.Duration          { return time.Since(s.started) }
func (s *testServer) Recovered() time.Duration    { return 0 }
func (s *testServer) Arrived() time.Duration      { return 0 }
func (s *testServer) Leading() bool               { return s.leader.Load() == s }
func (s *testServer) Term() uint64                { return s.term.Load() }
func (s *testServer) Applied() uint64             { return s.last.Load() }
func (s *testServer) Changed() <-chan struct{}    { return nil }
func (s *testServer) Progressed() <-chan struct{} { return *s.progressed.Load() }
func (s *testServer) Self() gossip.Member         { return s.self }
func (s *testServer) Live() int                   { return 2 }

func (s *testServer) Servers() []gossip.Member {
	return []gossip.Member{s.self, member(99, gossip.RoleServer, "")}
}

func (s *testServer) Peers() []consensus.Peer {
	return []consensus.Peer{{ID: s.self.ID, Voter: true}, {ID: s.Servers()[1].ID}}
}

func (s *testServer) PositionAt(index uint64) consensus.Position {
	return consensus.Position{Index: index, Term: 1, Appended: s.history}
}

func (s *testServer) Lacks(p consensus.Position) bool {
	return p.Index > s.last.Load() || (p.Term != 0 && p != s.PositionAt(p.Index))
}

// testAgent is a client agent with a real [Witness], and a gossip pool that lists given servers.
type testAgent struct {
	*Witness
	stop func()

	poolMu       sync.Mutex
	reachable    []*testServer
	listed       []*testServer
	excluded     map[netip.AddrPort]bool
	disconnected int
}

// joining is the [Agent] of a testAgent whose retry_join names the given servers.
type joining struct {
	agent   *testAgent
	servers []*testServer
}

func (j joining) Disconnect(string) { j.agent.change(func() { j.agent.disconnected++ }) }
func (joining) Moved()              {}

func (j joining) JoinList(context.Context) (all []netip.AddrPort) {
	for _, s := range j.servers {
		all = append(all, s.self.AddrPort())
	}
	return all
}

// newAgent starts an agent whose retry_join names all reachable servers.
func newAgent(t *testing.T, path string, reachable ...*testServer) *testAgent {
	a := &testAgent{reachable: reachable, excluded: map[netip.AddrPort]bool{}}
	a.Witness = Open(Config{
		Path: path, Pool: agentPool{a}, Outside: a, Agent: joining{a, reachable}, Logger: slog.New(slog.DiscardHandler), JoinInterval: time.Second,
	})
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { _ = a.Run(ctx) })
	a.stop = func() {
		cancel()
		running.Wait()
	}
	t.Cleanup(a.stop)
	return a
}

// Call sends an RPC to one of the reachable servers.
func (a *testAgent) Call(ctx context.Context, _, address string, query []byte) ([]byte, error) {
	return a.reachable[slices.IndexFunc(a.reachable, func(s *testServer) bool { return s.self.ServerAddress() == address })].call(ctx, query)
}

func (a *testAgent) change(edit func()) {
	a.poolMu.Lock()
	defer a.poolMu.Unlock()
	edit()
}

func (a *testAgent) list(servers ...*testServer) { a.change(func() { a.listed = servers }) }

func (a *testAgent) lists(s *testServer) (listed bool) {
	a.change(func() { listed = slices.Contains(a.listed, s) })
	return listed
}

func (a *testAgent) excludes(s *testServer) (excluded bool) {
	a.change(func() { excluded = a.excluded[s.self.AddrPort()] })
	return excluded
}

// connect opens a connection to a server, and returns a function that asks its guard about a call.
func (a *testAgent) connect(s *testServer) func(*rpc.QueryRequest) error {
	guard := a.Guard(s.self.ID, s.self.ServerAddress())
	return func(r *rpc.QueryRequest) error { return guard(context.Background(), r, s.call) }
}

// learn gives the agent one statement of a server.
func (a *testAgent) learn(t *testing.T, s *testServer) {
	t.Helper()
	a.list(s)
	if err := a.compare(t.Context(), a.request(), s.call); err != nil {
		t.Fatal(err)
	}
	time.Sleep(time.Second)
}

type agentPool struct{ a *testAgent }

func (p agentPool) Self() gossip.Member      { return member(20, gossip.RoleClient, "") }
func (p agentPool) Members() []gossip.Member { return append(p.Servers(), p.Self()) }
func (p agentPool) Live() int                { return 2 }

func (p agentPool) Servers() (out []gossip.Member) {
	p.a.change(func() {
		for _, s := range p.a.listed {
			out = append(out, s.self)
		}
	})
	return out
}

func (p agentPool) Join(_ context.Context, addresses []string) (n int, _ error) {
	p.a.change(func() {
		for _, s := range p.a.reachable {
			if at := s.self.AddrPort(); slices.Contains(addresses, at.String()) && !p.a.excluded[at] {
				p.a.listed, n = append(p.a.listed, s), n+1
			}
		}
	})
	return n, nil
}

func (p agentPool) Exclude(_ string, at netip.AddrPort) {
	p.a.change(func() {
		p.a.excluded[at] = true
		p.a.listed = slices.DeleteFunc(slices.Clone(p.a.listed), func(s *testServer) bool { return s.self.AddrPort() == at })
	})
}

func (p agentPool) Readmit(at netip.AddrPort) { p.a.change(func() { delete(p.a.excluded, at) }) }
