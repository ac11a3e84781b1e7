package membership

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/agenttest/memnet"
	"github.com/muster-sd/muster/agent/agenttest/memnet/gossipnet"
	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/gossip"
)

// openServers returns the pools of two servers that have joined each other.
func openServers(t *testing.T, network *memnet.Network) (pools []*gossip.Pool) {
	t.Cleanup(func() { time.Sleep(5 * time.Minute) }) // in virtual time; memberlist does not wait for its goroutines
	for i := range 2 {
		name, at := fmt.Sprint("s", i), netip.AddrFrom4([4]byte{10, 1, 0, byte(1 + i)})
		pool, err := gossip.Open(gossip.Config{
			Datacenter: "dc1", Bind: netip.AddrPortFrom(at, 8301), Filter: gossipnet.On(network.Host(name, at)),
			Self:   gossip.Member{Name: name, ID: fmt.Sprint("00000000-0000-0000-0000-00000000000", i+1), Tags: map[string]string{"role": gossip.RoleServer, "port": "8300"}},
			Logger: slog.New(slog.DiscardHandler),
			Event:  func(byte, uint64, []byte) {},
		})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = pool.Close() })
		pools = append(pools, pool)
	}
	if _, err := pools[0].Join(t.Context(), []string{pools[1].Addr().String()}); err != nil {
		t.Fatal(err)
	}
	return pools
}

// otherServers is a Raft configuration whose servers send a fixed reply after some failed calls.
type otherServers struct {
	peers           []consensus.Peer
	failures, calls int
	reply           string
}

func (s *otherServers) Peers() []consensus.Peer { return s.peers }

func (s *otherServers) Call(context.Context, string, []byte) ([]byte, error) {
	if s.calls++; s.calls <= s.failures {
		return nil, errors.New("the connection was closed")
	}
	return []byte(s.reply), nil
}

// The leader s0 is cut off from gossip, and asks whether s1 is reachable. Some of its calls to s1 fail.
func TestRoundWithoutAnyResponseProvesNothing(t *testing.T) {
	for name, c := range map[string]struct {
		failures  int
		reply     string
		onlyVoter bool
		calls     int
		reached   bool
	}{
		"one lost reply":           {failures: 1, reply: `["s1"]`, calls: 2, reached: true},
		"a reply without names":    {reply: `null`, calls: 1},
		"no reply at all":          {failures: 99, calls: maxBlindRounds},
		"no other voter can reply": {failures: 99, onlyVoter: true, calls: 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			network := memnet.New(1, 0)
			pools := openServers(t, network)
			network.Isolate("s0")
			const own = "00000000-0000-0000-0000-000000000001"
			peers := []consensus.Peer{{ID: own, Voter: true}, {ID: "other", Voter: !c.onlyVoter}}
			other := &otherServers{peers: peers, failures: c.failures, reply: c.reply}
			i := &Inspector{Members: &Members{Pool: pools[0], Cluster: &Cluster{pool: pools[0]}, ID: own, Raft: other}, Servers: other}
			if reached := i.Reach(t.Context(), []string{"s1"})["s1"]; reached != c.reached || other.calls != c.calls {
				t.Errorf("%s: got %t after %d calls", name, reached, other.calls)
			}
		})
	}
}
