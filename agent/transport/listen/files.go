package listen

import (
	"fmt"
	"math"
	"net"
	"net/netip"
	"sync"

	"golang.org/x/time/rate"

	"github.com/muster-sd/muster/internal/incident"
	"github.com/muster-sd/muster/internal/limit/fair"
)

// FileBudget limits the file descriptors that the connections of clients use on all ports together,
// so that descriptors remain for Raft, gossip and health checks. When the budget is used up, the
// address with the most connections gives way. See internal/limit/fair/DESIGN.md.
//
// The methods are safe for concurrent use.
type FileBudget struct {
	fileLimit, capacity int

	mu sync.Mutex
	// used is the number of descriptors of all connections, and usedBySessions the part of that
	// number that belongs to ports with [Port.Sessions].
	used, usedBySessions int
	usedByPort           map[Port]int
	// all holds every connection, by address and then by port. sessionless holds only the
	// connections of ports without [Port.Sessions].
	all, sessionless fair.Tree[*claim]
	// evicted is closed when all evictions that have begun so far are finished.
	evicted chan struct{}
}

// Port tells a [FileBudget] how to treat the connections of one protocol.
type Port struct {
	// Name identifies the protocol. Listeners with the same name count as one port.
	Name string
	// Relayed is set if each connection needs a second descriptor, for a connection to a server.
	Relayed bool
	// Sessions is set if each connection carries a session, which expires unless its client can
	// reconnect soon. Such connections take precedence over others, as long as they use at most
	// 1/sessionFileShare of the process's descriptors.
	Sessions bool
	// SharesItself is set if the port has its own rules for which of its connections replaces
	// another. The budget then never evicts one connection of the port for another.
	SharesItself bool
}

func (p Port) descriptors() int {
	if p.Relayed {
		return 2
	}
	return 1
}

// claim is a connection in a [FileBudget].
type claim struct {
	port                  Port
	client                netip.Addr
	caller                fair.Caller
	evict                 func(reason error)
	item, sessionlessItem fair.Item[*claim]
}

// NewFileBudget returns the budget of a process that may open fileLimit files. Zero means that the
// limit is unknown, and the budget then admits every connection.
func NewFileBudget(fileLimit uint64) *FileBudget {
	limit := math.MaxInt32
	if fileLimit > 0 {
		limit = int(min(fileLimit, math.MaxInt32))
	}
	b := &FileBudget{fileLimit: limit, capacity: limit - min(limit/keptFileShare, maxKeptFiles), usedByPort: map[Port]int{}, evicted: make(chan struct{})}
	close(b.evicted)
	return b
}

// Admit counts conn until the returned connection is closed. If there is no room for conn, Admit
// calls rejected and returns nil, and the caller must close conn. If conn later has to give way to
// another connection, the budget closes conn and calls rejected.
func (b *FileBudget) Admit(port Port, conn net.Conn, rejected func(client net.Addr, reason error)) net.Conn {
	client := ClientAddr(conn)
	if err := b.MakeRoom(port, client); err != nil {
		rejected(conn.RemoteAddr(), err)
		return nil
	}
	release := b.Add(port, client, func(reason error) {
		_ = conn.Close()
		go rejected(conn.RemoteAddr(), reason) // a slow log must not delay the listeners of other ports
	})
	b.AwaitEvictions()
	return AfterClose(conn, release)
}

// AwaitEvictions waits until the evictions that have begun so far are finished. A listener must
// call it before accepting its next connection. Otherwise, a burst of new connections could use up
// the process's descriptors before the evicted connections are closed.
func (b *FileBudget) AwaitEvictions() {
	b.mu.Lock()
	evicted := b.evicted
	b.mu.Unlock()
	<-evicted
}

// countDNS returns a listener whose connections count against [Config.Files] under the given name.
func countDNS(l net.Listener, name string, c Config) net.Listener {
	warnings := rate.Sometimes{Interval: refusalLogInterval}
	rejected := func(client net.Addr, reason error) {
		warnings.Do(func() {
			c.Logger.Warn("rejected a connection", "port", name, "from", client.String(), "error", reason, incident.ClientRejected.Attr())
		})
	}
	return &admitListener{l, func(conn net.Conn) net.Conn { return c.Files.Admit(Port{Name: name}, conn, rejected) }}
}

// MakeRoom evicts other connections until a new connection of client fits into the budget. It
// returns an error if no connection has to give way to that client.
//
// MakeRoom does not reserve the room. Concurrent callers can therefore exceed the budget by one
// connection each, until the next call evicts the excess.
func (b *FileBudget) MakeRoom(port Port, client netip.Addr) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	for b.used+port.descriptors() > b.capacity {
		other := b.displacedBy(port, client)
		if other == nil || (port.SharesItself && other.port == port) {
			// Many addresses with one connection each can fill the budget, and none of them has to give
			// way. A port that is hardly used must not become unreachable then.
			if b.usedByPort[port] < b.fileLimit/guaranteedFileShare {
				return nil
			}
			return b.explain(client)
		}
		b.evict(other)
	}
	return nil
}

// Add counts a connection until release is called, even if the connection does not fit. The caller
// must first call [FileBudget.MakeRoom], unless the connection replaces another one.
//
// If the connection has to give way, the budget stops counting it, and calls evict on a new
// goroutine. That function must free the connection's descriptors, and must not wait for the
// client. It may run after release.
func (b *FileBudget) Add(port Port, client netip.Addr, evict func(reason error)) (release func()) {
	c := &claim{port: port, client: client, caller: fair.Of(client.String(), port.Name), evict: evict}
	b.mu.Lock()
	defer b.mu.Unlock()
	c.item = b.all.Add(c.caller, c)
	b.used += port.descriptors()
	b.usedByPort[port] += port.descriptors()
	if port.Sessions {
		b.usedBySessions += port.descriptors()
	} else {
		c.sessionlessItem = b.sessionless.Add(c.caller, c)
	}
	return func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.remove(c)
	}
}

// The caller of each of the following methods must hold b.mu.

// displacedBy returns the connection that must give way to a new connection of client, or nil if
// there is none. It chooses the address with the most connections, that address's busiest port, and
// then the newest connection. If a client leaks connections, the leaked ones are newer than those
// that hold its locks and leases.
func (b *FileBudget) displacedBy(port Port, client netip.Addr) *claim {
	candidates, sessionShare := &b.all, b.fileLimit/sessionFileShare
	switch {
	case port.Sessions && b.usedBySessions+port.descriptors() <= sessionShare:
		return b.sessionless.Newest(fair.Caller{})
	case !port.Sessions && b.usedBySessions <= sessionShare:
		candidates = &b.sessionless
	}
	heavier := candidates.Displaced(fair.Caller{}, fair.Of(client.String(), port.Name))
	if heavier == nil {
		return nil
	}
	return candidates.Newest(heavier.caller)
}

// evict stops counting c, and has c's port close the connection on a new goroutine.
func (b *FileBudget) evict(c *claim) {
	reason, earlier, done := b.explain(c.client), b.evicted, make(chan struct{})
	b.evicted = done
	b.remove(c)
	go func() {
		c.evict(reason)
		<-earlier
		close(done)
	}()
}

// remove stops counting c. It does nothing if c has already been removed.
func (b *FileBudget) remove(c *claim) {
	if !b.all.Remove(c.item) {
		return
	}
	b.sessionless.Remove(c.sessionlessItem)
	b.used -= c.port.descriptors()
	b.usedByPort[c.port] -= c.port.descriptors()
	if c.port.Sessions {
		b.usedBySessions -= c.port.descriptors()
	}
}

// explain returns the reason for refusing or evicting a connection of client.
func (b *FileBudget) explain(client netip.Addr) error {
	return fmt.Errorf("too many client connections: a limit of %d open files allows them %d file descriptors on all ports together, "+
		"and this address has %d connections; close unused connections, use another agent, or raise that limit",
		b.fileLimit, b.capacity, b.all.Count(fair.Of(client.String())))
}
