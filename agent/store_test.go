package agent

import (
	"errors"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	metrics "github.com/hashicorp/go-metrics/compat"

	"github.com/muster-sd/muster/agent/config"
	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/consensus/consensustest"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/gossip/wan"
	"github.com/muster-sd/muster/agent/replica"
	"github.com/muster-sd/muster/agent/replica/replicatest"
	"github.com/muster-sd/muster/agent/routing/forward"
	"github.com/muster-sd/muster/agent/routing/forward/forwardtest"
	"github.com/muster-sd/muster/agent/routing/remote"
	"github.com/muster-sd/muster/agent/routing/store"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv"
)

// A command that can never succeed does not enter the Raft log.
func TestRefusals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newLeader(t)
		start := a.machine.View().Index
		registration := func() *health.Register {
			return &health.Register{Node: catalog.Node{Name: "x", Address: "192.0.2.1"}}
		}
		elsewhere := mvcc.WriteOptions{Datacenter: "dc2"}
		for _, c := range []struct {
			name    string
			options mvcc.WriteOptions
			cmd     any
			code    mvcc.Code
		}{
			{"a registration elsewhere", elsewhere, registration(), mvcc.NoPath},
			{"a key elsewhere", elsewhere, &kv.Set{Key: "a"}, mvcc.NoPath},
			{"a registration without a node", mvcc.WriteOptions{}, &health.Register{}, mvcc.Invalid},
			{"a deregistration of nothing", mvcc.WriteOptions{}, &catalog.Deregister{}, mvcc.Invalid},
		} {
			if _, err := a.store.Apply(t.Context(), c.options, c.cmd); mvcc.CodeOf(err) != c.code {
				t.Errorf("%s: got %v, want the code %d", c.name, err, c.code)
			}
		}
		if _, _, err := a.store.Read(t.Context(), mvcc.ReadOptions{Datacenter: "dc2"}, &kv.Get{Key: "a"}); mvcc.CodeOf(err) != mvcc.NoPath {
			t.Errorf("a read elsewhere: %v", err)
		}
		if index := a.machine.View().Index; index != start {
			t.Errorf("what was refused went through the log: the index went from %d to %d", start, index)
		}
		if _, err := a.store.Apply(t.Context(), mvcc.WriteOptions{Datacenter: "DC1"}, registration()); err != nil {
			t.Error(err)
		}
	})
}

// nowhere is a Raft transport that reaches no other server.
type nowhere struct {
	once   sync.Once
	closed chan struct{}
}

func (n *nowhere) Accept() (net.Conn, error) {
	<-n.closed
	return nil, net.ErrClosed
}

func (n *nowhere) Close() error {
	n.once.Do(func() { close(n.closed) })
	return nil
}

func (*nowhere) Dial(id string, _ time.Duration) (net.Conn, error) {
	return nil, errors.New("nobody is " + id)
}

// dropMetrics replaces the global metrics sink, to which Raft writes, with one that discards
// everything. The previous sink may belong to an agent of another test, outside this test's virtual
// time.
func dropMetrics(t *testing.T) {
	t.Helper()
	config := metrics.DefaultConfig("test")
	config.EnableRuntimeMetrics = false
	if _, err := metrics.NewGlobal(config, &metrics.BlackholeSink{}); err != nil {
		t.Fatal(err)
	}
}

// newLeader returns an in-memory agent that is the only server of its cluster.
func newLeader(t *testing.T) *Agent {
	t.Helper()
	dropMetrics(t)
	a := &Agent{
		process:  &process{config: &config.Config{Server: true, Datacenter: "dc1", NodeName: "n1"}},
		identity: &identity{id: "a"}, gossipLayer: &gossipLayer{machine: state.NewMachine()}, raftLayer: new(raftLayer),
	}
	var err error
	if a.node, err = consensustest.Open(consensus.Config{ID: a.id, FSM: a.machine, Stream: &nowhere{closed: make(chan struct{})}, Multiplier: 1}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := a.node.Stop(); err != nil {
			t.Error(err)
		}
	})
	a.replica = replicatest.New(replica.Config{ID: a.id, Datacenter: "dc1", Machine: a.machine, Node: a.node, Hold: time.Second})
	servers := forwardtest.New(forward.Config{ID: a.id, Datacenter: "dc1", Pool: noOthers{}, Hold: time.Second})
	gateway := remote.NewGateway(remote.Config{Datacenter: "dc1", Pool: noWAN{}})
	a.store = store.New(t.Context(), store.Config{Node: "n1", Replica: a.replica, Forward: servers, Remote: gateway.Router, Metrics: a.replica.Metrics})
	if _, err := a.node.Bootstrap(); err != nil {
		t.Fatal(err)
	}
	if err := a.node.WaitLeader(t.Context()); err != nil {
		t.Fatal(err)
	}
	return a
}

// noOthers is a gossip pool without other servers.
type noOthers struct{}

func (noOthers) Servers() []gossip.Member         { return nil }
func (noOthers) RTT(string) (time.Duration, bool) { return 0, false }
func (noOthers) Leaving() bool                    { return false }
func (noOthers) Expects(string) bool              { return false }
func (noOthers) FollowsRecovery() bool            { return false }

// noWAN is a WAN pool without other datacenters.
type noWAN struct{}

func (noWAN) Datacenters() []string                { return nil }
func (noWAN) Servers(string) []wan.Server          { return nil }
func (noWAN) Subscribe() (<-chan struct{}, func()) { return nil, func() {} }
