// Package memnet is an in-memory network for tests, with TCP-like streams, UDP-like datagrams and
// fault injection. It starts no goroutines and holds no mutex while it waits, so it works both in
// real time and in a [testing/synctest] bubble.
//
// Faults apply between host names, not between addresses. Hosts may therefore share an address, as
// processes on a loopback interface do. A cut link returns no errors: datagrams are lost, and
// streams and dials wait.
package memnet

import (
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"time"
)

const (
	// Retransmission bounds how long a stream stays silent after the end of a [Network.CutFor].
	Retransmission = 400 * time.Millisecond

	// resendData and resendHandshake are TCP's initial retransmission timeouts for data and for a
	// handshake. The timeout doubles with each retransmission.
	resendData, resendHandshake = 200 * time.Millisecond, time.Second
	// maxResends is how many times in a row a segment can be lost.
	maxResends = 4
	// maxDatagrams is how many datagrams a socket buffers.
	maxDatagrams = 512
	// firstEphemeral is the lowest port that the network assigns.
	firstEphemeral = 32768
)

// forever is a time in the far future. It is the end time of a cut that lasts until the test undoes
// it.
var forever = time.Date(2200, 1, 1, 0, 0, 0, 0, time.UTC)

// Network connects hosts. It is safe for concurrent use.
type Network struct {
	latency time.Duration

	mu             sync.Mutex // also guards all hosts and sockets
	random         *rand.Rand
	conditions     Conditions
	down           map[link]time.Time // when each cut ends
	mended         signal
	owners         map[netip.AddrPort]*Host // the last host that used each address
	listeners      map[netip.AddrPort]*listener
	sockets        map[netip.AddrPort]*PacketConn
	conns          []*Conn           // both ends of all open streams, oldest first
	ports          int               // how many ephemeral ports were assigned
	inodes         uint32            // how many listeners were opened
	peers          map[string]string // the address of each [Peer], by name
	rates          map[string]int    // bandwidth limit in bytes per second, by receiving host
	sizeLimits     map[link]sizeLimit
	datagramLimits map[link]int           // the size of the largest datagram that passes
	distances      map[link]time.Duration // the one-way delay that is added to the latency
	firewalls      map[link]time.Time     // until when one host cannot open streams to the other
	received       map[string]int         // bytes read from streams, by host name
	traffic        Traffic
}

// link identifies the traffic from one host to another, in that direction only.
type link struct{ from, to string }

// Conditions describes the delay and loss that apply to all links. The zero value is a healthy
// network.
type Conditions struct {
	// Delay, plus a random time below Jitter, is added to the network's latency. Jitter can reorder
	// datagrams.
	Delay, Jitter time.Duration
	// Loss is the fraction of datagrams that are dropped, and Duplication is the fraction that
	// arrive twice.
	Loss, Duplication float64
	// Stall is the fraction of stream writes that are delayed as if by a TCP retransmission. Such a
	// write also delays later writes on its stream.
	Stall float64
}

// New returns a network without faults. The seed determines its random choices, and latency is the
// one-way delay of a healthy link.
func New(seed uint64, latency time.Duration) *Network {
	n := &Network{
		latency: latency, down: map[link]time.Time{}, owners: map[netip.AddrPort]*Host{},
		listeners: map[netip.AddrPort]*listener{}, sockets: map[netip.AddrPort]*PacketConn{},
		peers: map[string]string{}, rates: map[string]int{}, sizeLimits: map[link]sizeLimit{}, received: map[string]int{},
		datagramLimits: map[link]int{}, distances: map[link]time.Duration{}, firewalls: map[link]time.Time{},
	}
	n.Seed(seed)
	return n
}

// Seed reseeds the generator for the network's random choices.
func (n *Network) Seed(seed uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.random = rand.New(rand.NewPCG(seed, seed))
}

// Cut stops the traffic from one host to another until [Network.Mend] or [Network.Heal].
func (n *Network) Cut(from, to string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.down[link{from, to}] = forever
}

// CutFor stops the traffic from one host to another for the duration d. Each open stream resumes
// after a further random delay of up to [Retransmission].
func (n *Network) CutFor(from, to string, d time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	l, until := link{from, to}, time.Now().Add(d)
	n.down[l] = later(n.down[l], until)
	for _, c := range n.conns {
		if c.inbound() == l {
			c.stalled = later(c.stalled, until.Add(n.upTo(Retransmission)))
		}
	}
}

// Firewall blocks the streams that one host opens to another, for the duration d. Dials wait, and
// the streams that the host has already opened stall in both directions. Unlike a cut, a firewall
// lets datagrams pass, and also the streams that the other host opens.
func (n *Network) Firewall(from, to string, d time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	l, until := link{from, to}, time.Now().Add(d)
	n.firewalls[l] = later(n.firewalls[l], until)
	for _, c := range n.conns {
		if c.dialed && c.peer.inbound() == l {
			c.stalled, c.peer.stalled = later(c.stalled, until), later(c.peer.stalled, until)
		}
	}
}

// SetDistance adds roundTrip to the round-trip time between two hosts, for all later traffic.
// [Network.Heal] does not undo it.
func (n *Network) SetDistance(a, b string, roundTrip time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.distances[link{a, b}], n.distances[link{b, a}] = roundTrip/2, roundTrip/2
}

// Mend undoes a [Network.Cut].
func (n *Network) Mend(from, to string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.down, link{from, to})
	n.resume()
}

// anyHost is a wildcard for either end of a link.
const anyHost = "*"

// Isolate stops all traffic to and from a host until [Network.Reconnect] or [Network.Heal].
func (n *Network) Isolate(name string) {
	n.Cut(name, anyHost)
	n.Cut(anyHost, name)
}

// Reconnect undoes a [Network.Isolate].
func (n *Network) Reconnect(name string) {
	n.Mend(name, anyHost)
	n.Mend(anyHost, name)
}

// cutUntil returns the time until which the link l is cut.
func (n *Network) cutUntil(l link) time.Time {
	return later(n.down[l], later(n.down[link{l.from, anyHost}], n.down[link{anyHost, l.to}]))
}

// Heal undoes all cuts and clears the [Conditions].
func (n *Network) Heal() {
	n.mu.Lock()
	defer n.mu.Unlock()
	clear(n.down)
	n.conditions = Conditions{}
	n.resume()
}

// resume wakes the dials and reads that may be waiting for a link.
func (n *Network) resume() {
	n.mended.broadcast()
	for _, c := range n.conns {
		if len(c.queue) > 0 {
			c.changed.broadcast()
		}
	}
}

// Change calls edit to modify the conditions for all later traffic. edit runs with the network's
// mutex held, so it must not use the network.
func (n *Network) Change(edit func(*Conditions)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	edit(&n.conditions)
}

// Conns returns both ends of all open streams, oldest first.
func (n *Network) Conns() []*Conn {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clone(n.conns)
}

// Delays applies the faults to one datagram between two addresses. It returns one delay for each
// copy that arrives: none if the datagram is lost, and two if it is duplicated. It lets a caller
// apply the faults to real sockets; see [Host.Claim].
func (n *Network) Delays(from, to netip.AddrPort) []time.Duration {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.datagramDelays(n.owner(from), n.owner(to))
}

// Connected reports whether traffic passes in both directions between two addresses, and returns
// the one-way delay without jitter.
func (n *Network) Connected(a, b netip.AddrPort) (delay time.Duration, ok bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	from, to := n.owner(a), n.owner(b)
	return n.latency + n.between(from, to).Delay, !time.Now().Before(n.downUntil(from, to))
}

// owner returns the last host that used an address. If there is none, it returns an unnamed host.
func (n *Network) owner(at netip.AddrPort) *Host {
	if h := n.owners[at]; h != nil {
		return h
	}
	return &Host{network: n, addr: at.Addr()}
}

// downUntil returns when both directions between two hosts work again.
func (n *Network) downUntil(a, b *Host) time.Time {
	return later(n.cutUntil(link{a.name, b.name}), n.cutUntil(link{b.name, a.name}))
}

func (n *Network) between(a, b *Host) Conditions {
	if a.observer || b.observer {
		return Conditions{}
	}
	c := n.conditions
	c.Delay += n.distances[link{a.name, b.name}]
	return c
}

func (n *Network) datagramDelays(from, to *Host) []time.Duration {
	c := n.between(from, to)
	n.traffic.Datagrams++
	if time.Now().Before(n.cutUntil(link{from.name, to.name})) || n.chance(c.Loss) {
		n.traffic.Lost++
		return nil
	}
	delays := []time.Duration{n.latency + c.Delay + n.upTo(c.Jitter)}
	if n.chance(c.Duplication) {
		delays = append(delays, n.latency+c.Delay+n.upTo(c.Jitter))
	}
	return delays
}

// segmentDelay returns the extra delay that the [Conditions] impose on one segment of a stream.
// resend is the initial retransmission timeout.
func (n *Network) segmentDelay(from, to *Host, resend time.Duration) time.Duration {
	c := n.between(from, to)
	delay := c.Delay + n.upTo(c.Jitter)
	for i := 0; i < maxResends && n.chance(c.Stall); i++ {
		delay += resend << i
	}
	return delay
}

func (n *Network) chance(share float64) bool { return share > 0 && n.random.Float64() < share }

func (n *Network) upTo(d time.Duration) time.Duration {
	if d <= 0 {
		return 0
	}
	return time.Duration(n.random.Int64N(int64(d)))
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
