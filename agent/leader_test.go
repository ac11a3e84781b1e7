package agent

import (
	"errors"
	"net"
	"sync"
	"testing"
	"time"

	metrics "github.com/hashicorp/go-metrics/compat"

	"github.com/muster-sd/muster/agent/config"
	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/internal/store"
	"github.com/muster-sd/muster/agent/replica"
	"github.com/muster-sd/muster/agent/state"
)

// nowhere connects a node to no other.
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

// dropMetrics puts nothing in the place of the process's metrics, which Raft
// writes to: those of an agent of another test do not belong to this test's time.
func dropMetrics(t *testing.T) {
	t.Helper()
	config := metrics.DefaultConfig("test")
	config.EnableRuntimeMetrics = false
	if _, err := metrics.NewGlobal(config, &metrics.BlackholeSink{}); err != nil {
		t.Fatal(err)
	}
}

// newLeader is the only server of a cluster, in memory.
func newLeader(t *testing.T) *Agent {
	t.Helper()
	dropMetrics(t)
	a := &Agent{
		process:  &process{config: &config.Config{Server: true, Datacenter: "dc1", NodeName: "n1"}},
		identity: &identity{id: "a"}, gossipLayer: &gossipLayer{machine: state.NewMachine()}, raftLayer: new(raftLayer),
	}
	var err error
	if a.node, err = consensus.Open(consensus.Config{ID: a.id, FSM: a.machine, Stream: &nowhere{closed: make(chan struct{})}, Multiplier: 1}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := a.node.Stop(); err != nil {
			t.Error(err)
		}
	})
	a.replica = replica.New(replica.Config{ID: a.id, Datacenter: "dc1", Machine: a.machine, Node: a.node, Hold: time.Second, Now: time.Now})
	a.store = store.New(t.Context(), store.Config{Node: "n1", Replica: a.replica, Took: func(string, time.Time) {}})
	if _, err := a.node.Bootstrap(); err != nil {
		t.Fatal(err)
	}
	if err := a.node.WaitLeader(t.Context()); err != nil {
		t.Fatal(err)
	}
	return a
}
