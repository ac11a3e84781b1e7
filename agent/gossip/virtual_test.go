package gossip

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest/memnet"
	"github.com/muster-sd/muster/internal/testenv/bubble"
)

// memoryTest is a test for which [open] puts members on an in-memory network.
type memoryTest struct {
	testing.TB
	network *memnet.Network
}

// lanLatency is the one-way delay between members on an in-memory network.
const lanLatency = 100 * time.Microsecond

// inVirtualTime runs a scenario in a synctest bubble, as a memoryTest.
func inVirtualTime(t *testing.T, scenario func(testing.TB)) {
	t.Helper()
	leaked := bubble.Run(t, func(t *testing.T) {
		t.Cleanup(awaitMemberlist)
		scenario(&memoryTest{t, memnet.New(1, lanLatency)})
	})
	if leaked != "" {
		t.Errorf("the test leaked goroutines: %s", leaked)
	}
}

// awaitMemberlist lets the goroutines of closed pools end, because memberlist does not wait for them.
func awaitMemberlist() { time.Sleep(5 * time.Minute) }

// networkOf returns the network of a memoryTest. Its hosts are named by [node.host].
func networkOf(t testing.TB) *memnet.Network { return t.(*memoryTest).network }

func (n *node) host() string { return n.Addr().Addr().String() }

// memorySockets makes a pool use the sockets of a simulated host. Package gossipnet has the same
// type, but cannot be used here because it imports this package.
type memorySockets struct{ *memnet.Host }

func (memorySockets) Packet(_, _ netip.AddrPort) []time.Duration { return []time.Duration{0} }
func (memorySockets) Stream(_, _ netip.AddrPort) error           { return nil }

func (s memorySockets) Bind(at netip.AddrPort) (net.Listener, PacketConn, error) {
	return s.ListenBoth(at.Port())
}

// virtualPool is a network without latency, for members with default timing.
type virtualPool struct {
	*memnet.Network
	t *testing.T
}

// host is a member of a virtualPool.
type host struct {
	*Pool
	sockets *memnet.Host
}

// open starts a member. Number 0 is a server.
func (v virtualPool) open(i int, change ...func(*Config)) *host {
	name, at := fmt.Sprint("node-", i), netip.AddrFrom4([4]byte{10, 1, byte(i >> 8), byte(i)})
	h := &host{sockets: v.Host(name, at)}
	cfg := Config{Datacenter: "dc1", Bind: netip.AddrPortFrom(at, 8301), Filter: memorySockets{h.sockets}, Self: Member{
		Name: name, ID: nodeID(i), Tags: map[string]string{"build": "1.0.0:abcdef12", ClusterTag: "0123456789abcdef0123456789abcdef"},
	}, Logger: slog.New(slog.DiscardHandler), Event: func(byte, uint64, []byte) {}}
	if i == 0 {
		server(&cfg)
	}
	for _, f := range change {
		f(&cfg)
	}
	var err error
	if h.Pool, err = Open(cfg); err != nil {
		v.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	go func() { _ = h.Run(ctx) }()
	v.t.Cleanup(func() { _ = h.Close(); cancel() })
	return h
}

// newVirtualPool starts members 100 ms apart, and joins each to the first.
func newVirtualPool(t *testing.T, size int, change ...func(*Config)) (virtualPool, []*host) {
	t.Cleanup(awaitMemberlist)
	v := virtualPool{memnet.New(1, 0), t}
	hosts := []*host{v.open(0, change...)}
	for i := 1; i < size; i++ {
		hosts = append(hosts, v.open(i, change...))
		if _, err := hosts[i].Join(t.Context(), []string{hosts[0].Addr().String()}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(100 * time.Millisecond)
	}
	return v, hosts
}

// untilLive returns how long it takes until every host counts the given number of live members.
func untilLive(t *testing.T, want int, hosts ...*host) time.Duration {
	t.Helper()
	began := time.Now()
	for _, h := range hosts {
		for ; h.Live() != want; time.Sleep(100 * time.Millisecond) {
			if time.Since(began) > 10*time.Minute {
				t.Fatalf("%s counts %d live members, want %d", h.self.name, h.Live(), want)
			}
		}
	}
	return time.Since(began)
}
