package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/agent/agenttest/memnet"
	"github.com/muster-sd/muster/agent/agenttest/memnet/gossipnet"
	"github.com/muster-sd/muster/agent/gossip"
)

const (
	// manyAgents is the number of gossip members that join at the same time.
	manyAgents = 200
	// manyLimit is how long those members may take until each of them sees all the others.
	// manyMemory is the most memory, in bytes, that they may use together.
	manyLimit  = 3 * time.Minute
	manyMemory = 2 << 30
	// watchedFor is how long a test watches for false failure detections in a short run, and
	// watchedLong in a long run.
	watchedFor, watchedLong = 15 * time.Second, 30 * time.Minute
)

// watched returns how long a test watches for false failure detections or needless elections.
func watched() time.Duration {
	if *chaosTime < watchedFor {
		return watchedFor
	}
	return min(*chaosTime, watchedLong)
}

// gossiper opens a gossip pool member that stands in for an agent, without the rest of the agent.
func gossiper(t *testing.T, i int, role string, filter gossip.Filter) *gossip.Pool {
	t.Helper()
	id := fmt.Sprintf("00000000-0000-0000-0000-%012d", i)
	p, err := gossip.Open(gossip.Config{
		Self: gossip.Member{Name: "m" + strconv.Itoa(i), ID: id, Tags: map[string]string{"role": role, "dc": "dc1", "id": id, "segment": ""}},
		Bind: netip.MustParseAddrPort("127.0.0.1:0"), Datacenter: "dc1", Filter: filter,
		Logger: slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelError})),
		Event:  func(byte, uint64, []byte) {},
	})
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// closeAll closes the pools concurrently, because each waits briefly for its outgoing messages.
func closeAll(pools []*gossip.Pool) {
	var group sync.WaitGroup
	for _, p := range pools {
		group.Go(func() { _ = p.Close() })
	}
	group.Wait()
}

// allAlive returns an error unless p knows exactly the given number of members, and all are alive.
func allAlive(p *gossip.Pool, members int) error {
	all := p.Members()
	for _, m := range all {
		if m.Status != gossip.Alive {
			return fmt.Errorf("%s sees %s as %s", p.Self().Name, m.Name, m.Status)
		}
	}
	if len(all) != members {
		return fmt.Errorf("%s sees %d members", p.Self().Name, len(all))
	}
	return nil
}

// TestChaosManyJoin lets gossip members join three servers simultaneously, for a total of two
// hundred. Every member must see all others, and the catalog must list all of them. The test uses
// real sockets, because only their backlogs and buffers can overflow.
func TestChaosManyJoin(t *testing.T) {
	needChaos(t)
	c := agenttest.StartCluster(t, 3, 0)
	x := &trial{t: t, Cluster: c}
	ctx, cancel := context.WithCancel(t.Context())
	var group sync.WaitGroup
	defer group.Wait()
	defer cancel()
	var pools []*gossip.Pool
	defer func() { closeAll(pools) }()
	for i := range manyAgents - len(c.Servers) {
		pools = append(pools, gossiper(t, i, gossip.RoleClient, nil))
	}
	began := time.Now()
	for i, p := range pools {
		group.Go(func() { _ = p.Run(ctx) })
		group.Go(func() {
			// Retry the join, as agents do. A server closes some streams if more members join than
			// it can handle at once.
			for ctx.Err() == nil {
				if _, err := p.Join(ctx, []string{c.Servers[i%3].GossipAddr()}); err == nil {
					return
				}
				<-time.After(time.Second)
			}
		})
	}
	x.within(manyLimit, "all see all", func() error {
		for _, p := range pools {
			if err := allAlive(p, manyAgents); err != nil {
				return err
			}
		}
		for _, s := range c.Servers {
			members, err := membersSeenBy(ctx, s)
			if err != nil || len(members) != manyAgents {
				return fmt.Errorf("%s sees %d members: %w", s.Name, len(members), err)
			}
		}
		return nil
	})
	agreed := time.Since(began)
	x.within(manyLimit, "the catalog has all", func() error {
		var nodes []struct{ Node string }
		if err := c.Servers[0].GetJSON(t.Context(), "/v1/catalog/nodes", &nodes); err != nil {
			return err
		}
		var passing []struct{ Node, CheckID string }
		if err := c.Servers[1].GetJSON(t.Context(), "/v1/health/state/passing", &passing); err != nil {
			return err
		}
		passing = slices.DeleteFunc(passing, func(p struct{ Node, CheckID string }) bool { return p.CheckID != "serfHealth" })
		if len(nodes) != manyAgents || len(passing) != manyAgents {
			return fmt.Errorf("it has %d nodes, %d of them pass", len(nodes), len(passing))
		}
		return nil
	})
	var memory runtime.MemStats
	runtime.ReadMemStats(&memory)
	t.Logf("all saw each other after %s and were in the catalog after %s, with %d goroutines and %d MB",
		agreed.Round(time.Millisecond), time.Since(began).Round(time.Millisecond), runtime.NumGoroutine(), memory.Sys>>20)
	if memory.Sys > manyMemory {
		t.Errorf("they take %d bytes", memory.Sys)
	}
}

// counted wraps a gossip filter, and counts all packets and the lost packets.
type counted struct {
	gossip.Filter
	gossip.Sockets
	packets, lost atomic.Int64
}

func (c *counted) Packet(from, to netip.AddrPort) []time.Duration {
	copies := c.Filter.Packet(from, to)
	c.packets.Add(1)
	if len(copies) == 0 {
		c.lost.Add(1)
	}
	return copies
}

// TestChaosNoFalseAlarms verifies that none of twenty members declares another dead while 10% of
// the packets are lost.
func TestChaosNoFalseAlarms(t *testing.T) { agenttest.Virtual(t, testChaosNoFalseAlarms) }

func testChaosNoFalseAlarms(t *testing.T) {
	needChaos(t)
	const members = 20
	network := agenttest.NewNet(integration.Seed(t))
	sockets := gossipnet.On(memnet.New(0, 0).Host("", netip.MustParseAddr("127.0.0.1"))).(gossip.Sockets)
	count := &counted{Filter: network, Sockets: sockets}
	ctx, cancel := context.WithCancel(t.Context())
	var group sync.WaitGroup
	defer group.Wait()
	defer cancel()
	var pools []*gossip.Pool
	defer func() { closeAll(pools) }()
	for i := range members {
		role := gossip.RoleClient
		if i < 3 {
			role = gossip.RoleServer
		}
		p := gossiper(t, i, role, count)
		group.Go(func() { _ = p.Run(ctx) })
		if i > 0 {
			if _, err := p.Join(ctx, []string{pools[0].Addr().String()}); err != nil {
				t.Fatal(err)
			}
		}
		pools = append(pools, p)
	}
	see := func(p *gossip.Pool) error { return allAlive(p, members) }
	(&trial{t: t}).within(wholeLimit, "all see all", func() error {
		for _, p := range pools {
			if err := see(p); err != nil {
				return err
			}
		}
		return nil
	})
	joining := count.packets.Load()
	network.Packets(0.1, 0.02)
	network.Delay(0, 5*time.Millisecond)
	began := time.Now()
	end := time.After(watched())
	alarms := make(chan string, members)
	for _, p := range pools {
		changed, stop := p.Subscribe()
		group.Go(func() {
			defer stop()
			for {
				select {
				case <-ctx.Done():
					return
				case <-changed:
				}
				if err := see(p); err != nil && ctx.Err() == nil {
					alarms <- fmt.Sprintf("after %s: %v", time.Since(began).Round(time.Millisecond), err)
					return
				}
			}
		})
	}
	<-end
	packets, lost := count.packets.Load(), count.lost.Load()
	cancel() // stop watching, because closing members is no false failure
	t.Logf("%d members for %s: %d false alarms, %d of %d packets lost", members, time.Since(began).Round(time.Second), len(alarms), lost, packets)
	if lost < (packets-joining)/20 {
		t.Error("too few packets were lost")
	}
	for len(alarms) > 0 {
		t.Error(<-alarms)
	}
}

// TestChaosCauselessElections measures how often servers hold an election although the leader has
// not failed, under load and packet loss.
func TestChaosCauselessElections(t *testing.T) {
	needChaos(t)
	for _, multiplier := range []int{1, 5} {
		test := func(t *testing.T) {
			x := newTrial(t, integration.Seed(t), 3, 1, agenttest.HCL(fmt.Sprintf("performance { raft_multiplier = %d }", multiplier)))
			x.Net.Packets(0.1, 0)
			x.Net.Stall(0.02)
			before, began := x.term(), time.Now()
			time.Sleep(watched())
			elections, took := x.term()-before, time.Since(began)
			t.Logf("%d elections in %s under load and loss: %.1f an hour, %s", elections, took.Round(time.Second), float64(elections)/took.Hours(), x.load.History.Summary())
			x.Net.Heal()
			x.finish(1000)
			if perHour := float64(elections) / took.Hours(); perHour > 60 && elections > 1 {
				t.Errorf("%d elections are too many", elections)
			}
		}
		t.Run(fmt.Sprint("multiplier ", multiplier), func(t *testing.T) { agenttest.Virtual(t, test) })
	}
}

// term returns the highest Raft term among the servers.
func (x *trial) term() uint64 {
	x.t.Helper()
	highest := uint64(0)
	for _, s := range x.Servers {
		x.within(progressLimit, "a server tells its term", func() error {
			var self struct{ Stats map[string]map[string]string }
			if err := s.GetJSON(x.t.Context(), "/v1/agent/self", &self); err != nil {
				return err
			}
			term, err := strconv.ParseUint(self.Stats["raft"]["term"], 10, 64)
			highest = max(highest, term)
			return errors.Join(err)
		})
	}
	return highest
}
