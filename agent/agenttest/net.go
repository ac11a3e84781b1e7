package agenttest

import (
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"runtime/pprof"
	"sync"
	"time"

	"github.com/muster-sd/muster/agent/agenttest/memnet"
)

// tlsHandshake is the first byte of a TLS connection.
const tlsHandshake = 22

var (
	// loopback is the default IP address of all agents.
	loopback = netip.MustParseAddr("127.0.0.1")
	errCut   = errors.New("the network is partitioned")
)

// Net is the network between agents, into which a test injects faults. It identifies agents by
// their node names. A cut link rejects nothing: streams wait and packets are lost. The test's own
// requests are not affected.
type Net struct {
	network *memnet.Network
	// serverPorts is the set of the agents' server RPC addresses. Only its keys are used.
	serverPorts sync.Map
}

// NewNet returns a network without faults. The seed determines its random choices.
func NewNet(seed uint64) *Net { return &Net{network: memnet.New(seed, 0)} }

// Seed reseeds the generator for the network's random choices.
func (n *Net) Seed(seed uint64) { n.network.Seed(seed) }

// Cut stops the traffic from one agent to another, but not the traffic back.
func (n *Net) Cut(from, to string) { n.network.Cut(from, to) }

// Part partitions the network: it cuts the links in both directions between every agent in group
// and every agent in others.
func (n *Net) Part(group, others []string) {
	for _, a := range group {
		for _, b := range others {
			n.Cut(a, b)
			n.Cut(b, a)
		}
	}
}

// Throttle limits the bandwidth of each connection to the named agent. Zero removes the limit.
// [Net.Heal] does not remove it.
func (n *Net) Throttle(to string, bytesPerSecond int) { n.network.Throttle(to, bytesPerSecond) }

// Received returns the number of bytes that an agent has received over its connections.
func (n *Net) Received(name string) int { return n.network.Received(name) }

// Heal ends all cuts, loss and delay.
func (n *Net) Heal() { n.network.Heal() }

// Mend restores the links between two agents in both directions.
func (n *Net) Mend(a, b string) {
	n.network.Mend(a, b)
	n.network.Mend(b, a)
}

// Packets sets the fractions of gossip packets that are lost and duplicated, each from 0 to 1.
func (n *Net) Packets(loss, double float64) {
	n.network.Change(func(c *memnet.Conditions) { c.Loss, c.Duplication = loss, double })
}

// Stall sets the fraction of writes to connections that are delayed as if by a TCP retransmission.
// Such a write also delays later writes on its connection.
func (n *Net) Stall(share float64) {
	n.network.Change(func(c *memnet.Conditions) { c.Stall = share })
}

// Delay delays all traffic, by delay plus a random time up to jitter. Jitter reorders packets.
func (n *Net) Delay(delay, jitter time.Duration) {
	n.network.Change(func(c *memnet.Conditions) { c.Delay, c.Jitter = delay, jitter })
}

// Reset breaks all open connections between two agents.
func (n *Net) Reset(a, b string) {
	for _, c := range n.network.Conns() {
		if local, remote := c.Hosts(); (local == a && remote == b) || (local == b && remote == a) {
			c.Reset()
		}
	}
}

// InClear lists the open connections to server ports that do not use TLS.
func (n *Net) InClear() []string {
	var out []string
	for _, c := range n.network.Conns() {
		_, toServer := n.serverPorts.Load(c.RemoteAddr().String())
		if first, sent := c.FirstByte(); toServer && sent && first != tlsHandshake {
			from, to := c.Hosts()
			out = append(out, from+" to "+to)
		}
	}
	return out
}

// Packet implements [gossip.Filter] for pools on real sockets.
func (n *Net) Packet(from, to netip.AddrPort) []time.Duration { return n.network.Delays(from, to) }

// Stream implements [gossip.Filter] for pools on real sockets. A pool calls it before each read and
// write, so it also sleeps for the network's delay.
func (n *Net) Stream(from, to netip.AddrPort) error {
	delay, ok := n.network.Connected(from, to)
	if !ok {
		return errCut
	}
	time.Sleep(delay)
	return nil
}

// attach associates an agent's advertised addresses with its name, so that faults injected for that
// name apply to those addresses.
func (n *Net) attach(a *Agent) {
	n.serverPorts.Store(a.ServerAddr(), true)
	for _, address := range []string{a.GossipAddr(), a.ServerAddr(), a.WANAddr()} {
		if at, err := netip.ParseAddrPort(address); err == nil {
			a.host.Claim(at)
		}
	}
}

// dialThrough returns a dial function that connects to real sockets, but passes the data through
// host's simulated network so that faults apply.
func dialThrough(host *memnet.Host) func(context.Context, string) (net.Conn, error) {
	return func(ctx context.Context, address string) (net.Conn, error) {
		to, err := netip.ParseAddrPort(address)
		if err != nil {
			return nil, err
		}
		near, far, err := host.Pipe(ctx, to)
		if err != nil {
			return nil, err
		}
		socket, err := new(net.Dialer).DialContext(ctx, "tcp", address)
		if err != nil {
			near.Reset()
			return nil, err
		}
		// These goroutines may still be copying data after the agent has stopped. Give them a
		// different label, so that they are not reported as leaks of the agent.
		pprof.Do(context.Background(), pprof.Labels(labelName, "network"), func(context.Context) {
			go copyAndClose(far, socket)
			go copyAndClose(socket, far)
		})
		return near, nil
	}
}

func copyAndClose(to io.WriteCloser, from io.Reader) {
	_, _ = io.Copy(to, from) // an error ends the connection like EOF
	_ = to.Close()
}
