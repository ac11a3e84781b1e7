package operator

import (
	"context"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	metrics "github.com/hashicorp/go-metrics/compat"

	"github.com/muster-sd/muster/agent/agenttest/memnet"
	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/consensus/consensustest"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/replica"
	"github.com/muster-sd/muster/agent/replica/replicatest"
	"github.com/muster-sd/muster/agent/routing/forward"
	"github.com/muster-sd/muster/agent/routing/forward/forwardtest"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/agent/transport/rpc"
)

// twoServers is a pool of two servers that are alive.
type twoServers struct{}

func (twoServers) Servers() []gossip.Member {
	var out []gossip.Member
	for _, id := range []string{"a", "b"} {
		out = append(out, gossip.Member{
			Name: id, ID: id, Addr: netip.MustParseAddr("192.0.2.1"), Status: gossip.Alive,
			Tags: map[string]string{"role": gossip.RoleServer, "dc": "dc1"},
		})
	}
	return out
}

func (twoServers) RTT(string) (time.Duration, bool) { return 0, false }

func (twoServers) Leaving() bool         { return false }
func (twoServers) Expects(string) bool   { return false }
func (twoServers) FollowsRecovery() bool { return false }

// deafCaller simulates servers that never respond.
type deafCaller struct{}

func (deafCaller) Apply(ctx context.Context, _ string, _ *rpc.ApplyRequest) ([]byte, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

func (deafCaller) Query(ctx context.Context, _ string, _ *rpc.QueryRequest, _ func(rpc.Reply) error) error {
	<-ctx.Done()
	return ctx.Err()
}

func (deafCaller) Reachable(string) bool { return true }

// newServers returns the forwarding store of the agent id, which reaches the servers a and b
// through calls.
func newServers(id string, calls forward.Caller) *forward.Store {
	return forwardtest.New(forward.Config{ID: id, Datacenter: "dc1", Pool: twoServers{}, Calls: calls, Hold: testHold})
}

// testHold is how long a request waits for a leader.
const testHold = 7 * time.Second

// dropMetrics replaces the global metrics sink, to which Raft writes, with one that discards
// everything. The previous sink may belong to another test's agent, which runs outside this test's
// virtual time.
func dropMetrics(t *testing.T) {
	t.Helper()
	config := metrics.DefaultConfig("test")
	config.EnableRuntimeMetrics = false
	if _, err := metrics.NewGlobal(config, &metrics.BlackholeSink{}); err != nil {
		t.Fatal(err)
	}
}

// scripted simulates a leader whose responses the test provides.
type scripted struct {
	deafCaller
	query func(ctx context.Context, query []byte, each func(rpc.Reply) error) error
}

func (s scripted) Query(ctx context.Context, _ string, r *rpc.QueryRequest, each func(rpc.Reply) error) error {
	return s.query(ctx, r.Query, each)
}

// newFollower returns the Operator of a follower, whose calls to the leader are served by query.
// The test must call stop before its synctest bubble ends.
func newFollower(t *testing.T, query func(ctx context.Context, query []byte, each func(rpc.Reply) error) error) (follower *Operator, leader *consensus.Node, stop func()) {
	t.Helper()
	dropMetrics(t)
	net := memnet.New(1, 0)
	var nodes []*consensus.Node
	for _, id := range []string{"a", "b"} {
		machine := state.NewMachine()
		node, err := consensustest.Open(consensus.Config{ID: id, FSM: machine, Stream: net.Peer(id), Multiplier: 1})
		if err != nil {
			t.Fatal(err)
		}
		nodes = append(nodes, node)
		servers := newServers(id, scripted{query: query})
		follower = &Operator{Servers: servers, Server: &Server{Servers: servers, Replica: replicatest.New(replica.Config{
			ID: id, Datacenter: "dc1", Machine: machine, Node: node, Leader: servers, Hold: testHold,
		})}}
	}
	leader = nodes[0]
	if _, err := leader.Bootstrap(); err != nil {
		t.Fatal(err)
	}
	if err := leader.WaitLeader(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := leader.AddNonvoter(t.Context(), "b"); err != nil {
		t.Fatal(err)
	}
	if err := nodes[1].WaitLeader(t.Context()); err != nil {
		t.Fatal(err)
	}
	return follower, leader, func() {
		for _, node := range nodes {
			if err := node.Stop(); err != nil {
				t.Error(err)
			}
		}
		time.Sleep(2 * time.Minute) // in virtual time; lets pending dials and requests end
		synctest.Wait()
	}
}
