// Package httpconns shares the HTTP connection limits of an agent among its clients. A connection
// within the limits is said to have a slot.
//
// When a listener accepts a connection, it cannot know whether the connection will carry a health
// report or another leaked blocking query. A connection above a limit is therefore not refused at
// once, but kept in a small set called the reserve, until its request shows whether to serve it.
// See internal/limit/fair/DESIGN.md.
package httpconns

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"net/netip"
	"sync"
	"time"

	"github.com/muster-sd/muster/agent/transport/listen"
	"github.com/muster-sd/muster/internal/limit/fair"
	"github.com/muster-sd/muster/internal/loop"
	"github.com/muster-sd/muster/internal/mvcc"
)

// Config configures a [Pool].
type Config struct {
	// FileLimit is the process's limit of open files, or zero.
	FileLimit uint64
	// Files is the budget that the connections with a slot share with the agent's other ports. The
	// reserve does not count against the budget, so that health reports arrive even if other ports
	// have used up the budget.
	Files *listen.FileBudget
	// Memory counts a connection against the memory limit, until the returned function is called.
	Memory interface {
		TakeConnection(protocol string, client netip.Addr) (release func(), err error)
	}
}

// port describes the pool's connections to [Config.Files].
var port = listen.Port{Name: "HTTP", SharesItself: true}

// Pool tracks the TCP connections of all HTTP listeners. A connection within the limits holds a
// slot. A connection above a limit is kept in a small reserve, until its request shows whether it
// should get a slot.
type Pool struct {
	config               Config
	maxSlots, maxReserve int

	mu        sync.Mutex
	perClient int
	slots     fair.Tree[*conn]
	idle      fair.Tree[*conn] // connections with a slot but no request, by client
	ordinary  fair.Tree[*conn] // connections with a slot that watch no lock
	reserve   fair.Tree[*conn]
	vacated   chan struct{} // receives when a connection leaves the reserve
	last      listen.RefusedConn
}

// New returns a Pool without a limit per client.
func New(c Config) *Pool {
	files := math.MaxInt32
	if c.FileLimit > 0 {
		files = int(min(c.FileLimit, math.MaxInt32))
	}
	return &Pool{
		config: c, maxSlots: files - min(files/2, maxOtherFiles), maxReserve: min(maxReserve, max(files/reserveShare, 1)),
		vacated: make(chan struct{}, 1),
	}
}

// SetLimit sets how many connections each client address may have at each listener. Zero means no
// limit.
func (p *Pool) SetLimit(perClient int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.perClient = perClient
}

// LastRefusal describes the last connection that a limit kept from being served, or that had to
// give way to another connection while in use.
func (p *Pool) LastRefusal() listen.RefusedConn {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.last
}

// enter adds a new connection to the pool: in a slot if the limits allow that, and otherwise in the
// reserve. It waits while the reserve is full, and returns false if ctx ends first.
func (p *Pool) enter(ctx context.Context, c *conn) bool {
	for {
		wait := p.tryEnter(c)
		if wait == 0 {
			return true
		}
		select {
		case <-p.vacated:
		case <-time.After(wait):
		case <-ctx.Done():
			return false
		}
	}
}

// tryEnter adds c to the pool and returns zero. If c exceeds a limit and the reserve is full, it
// instead returns how long to wait before the next try.
//
// If no connection leaves a full reserve, tryEnter picks the caller with the most connections
// there, and closes that caller's oldest connection once it has waited for reserveGrace.
func (p *Pool) tryEnter(c *conn) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if _, err := p.takeFreeSlot(c); err == nil {
		p.setIdle(c, true)
		return 0
	}
	if p.reserve.Count(fair.Caller{}) >= p.maxReserve {
		oldest := p.reserve.Heaviest(fair.Caller{})
		if wait := reserveGrace - time.Since(oldest.since); wait > 0 {
			return wait
		}
		p.drop(oldest)
	}
	p.place(c, nil)
	return 0
}

// The caller of each of the following methods must hold p.mu.

// takeFreeSlot gives c a slot if no connection limit or memory limit prevents that. Otherwise the
// error names the limit, and the result full identifies the group of callers that has reached the
// limit.
func (p *Pool) takeFreeSlot(c *conn) (full fair.Caller, err error) {
	if p.perClient > 0 && p.slots.Count(c.group) >= p.perClient {
		return c.group, fmt.Errorf("this address already has %d open connections, the limit set by limits.http_max_conns_per_client", p.perClient)
	}
	if limit := max(p.maxSlots, p.perClient); p.slots.Count(fair.Caller{}) >= limit {
		return full, fmt.Errorf("too many HTTP connections: a limit of %d open files allows %d; use another agent, or raise that limit", p.config.FileLimit, limit)
	}
	release, err := p.config.Memory.TakeConnection("HTTP", c.client)
	if err != nil {
		return full, err
	}
	// This check is the last one, because it may evict a connection of another port.
	if err := p.config.Files.MakeRoom(port, c.client); err != nil {
		release()
		return full, err
	}
	p.place(c, release)
	return full, nil
}

// takeSlot makes sure that c has a slot, which is a place within the connection limits, or returns
// an error. It tries a free slot first, and then takes the slot of an idle connection. If displace
// is true, it finally takes a slot from a caller that has more connections than c's caller. The
// displaced connection moves to the reserve. A blocking query or stream on it is ended, and any
// other request on it continues.
func (p *Pool) takeSlot(c *conn, displace bool) error {
	if c.release != nil || c.closed {
		return nil
	}
	full, err := p.takeFreeSlot(c)
	if err == nil {
		return nil
	}
	if idle := p.idle.Heaviest(full); idle != nil && time.Since(idle.since) >= minIdle {
		p.place(c, p.vacate(idle))
		p.drop(idle)
		return nil
	}
	var other *conn
	if displace {
		other = p.displacedBy(c, full)
	}
	if other == nil {
		p.last = listen.RefusedConn{At: time.Now(), Client: c.client, Err: err}
		return err
	}
	p.place(c, p.displace(other, err))
	return nil
}

// displace moves c from its slot to the reserve, where c can finish its response, and ends the
// blocking queries and streams on c. It returns the slot's release function, like [Pool.vacate].
func (p *Pool) displace(c *conn, reason error) (release func()) {
	p.last = listen.RefusedConn{At: time.Now(), Client: c.client, Err: reason}
	release = p.vacate(c)
	p.place(c, nil)
	for end := range c.waits {
		(*end)(&mvcc.Error{Code: mvcc.RetryElsewhere, Text: reason.Error()})
	}
	return release
}

// countFile counts c against [Config.Files].
func (p *Pool) countFile(c *conn) {
	c.releaseFile = p.config.Files.Add(port, c.client, func(reason error) {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.giveWay(c, reason)
	})
}

// giveWay frees a slot of c's address, after [Config.Files] has evicted c for a connection of
// another port. The budget does not know what each connection is doing, so the pool chooses again:
// an idle connection first, and a connection that watches a lock last.
func (p *Pool) giveWay(c *conn, reason error) {
	if c.release == nil {
		return // c has lost its slot in the meantime
	}
	c.releaseFile()
	p.countFile(c) // in case the pool chooses another connection
	if idle := p.idle.Heaviest(c.group); idle != nil && time.Since(idle.since) >= minIdle {
		p.drop(idle)
		return
	}
	other := cmp.Or(p.ordinary.Newest(c.group), c)
	release := p.displace(other, reason)
	release()
	if p.reserve.Count(fair.Caller{}) > p.maxReserve {
		p.drop(other)
	}
}

// displacedBy returns the connection that must give its slot to c, or nil if there is none. The
// parameter full identifies the group of callers that has reached its limit, and the connection is
// chosen from that group.
//
// Among a caller's connections, the newest is chosen. If a client leaks connections, the leaked
// ones are newer than those that it really uses. Connections that watch a lock are chosen last. If
// no other caller has more connections and c watches a lock, c displaces the newest connection of
// its own caller that watches no lock.
func (p *Pool) displacedBy(c *conn, full fair.Caller) *conn {
	if heavier := p.slots.Displaced(full, c.caller); heavier != nil {
		return cmp.Or(p.ordinary.Newest(heavier.caller), p.slots.Newest(heavier.caller))
	}
	if c.watchesLock {
		return p.ordinary.Newest(c.caller)
	}
	return nil
}

// place moves c to a slot, and stores the function release, which frees the slot later. If that
// function is nil, place moves c to the reserve instead.
func (p *Pool) place(c *conn, release func()) {
	p.vacate(c)
	c.release, c.since = release, time.Now()
	c.item = p.treeOf(c).Add(c.caller, c)
	p.rank(c)
	if release != nil {
		p.countFile(c)
	}
}

// vacate removes c from its slot or from the reserve. For a slot, it returns the release function,
// which the caller must call or pass on to the slot's next holder.
func (p *Pool) vacate(c *conn) (release func()) {
	p.setIdle(c, false)
	p.ordinary.Remove(c.ordinaryItem)
	if p.treeOf(c).Remove(c.item) && c.release == nil {
		loop.Wake(p.vacated)
	}
	if c.release != nil {
		c.releaseFile()
	}
	release, c.release, c.releaseFile = c.release, nil, nil
	return release
}

// forget marks c as closed, and frees its slot or its place in the reserve.
func (p *Pool) forget(c *conn) {
	if release := p.vacate(c); release != nil {
		release()
	}
	c.releaseHeader()
	c.closed = true
}

// drop closes a connection.
func (p *Pool) drop(c *conn) {
	p.forget(c)
	go c.Conn.Close() // Close blocks until a pending read returns
}

// attribute records that c now belongs to the given caller, which has sent the latest request on c.
// It also records whether c watches a lock.
func (p *Pool) attribute(c *conn, caller fair.Caller, watchesLock bool) {
	if caller == c.caller && watchesLock == c.watchesLock {
		return // unchanged, so c keeps its position in age order
	}
	if tree := p.treeOf(c); tree.Remove(c.item) {
		c.caller, c.watchesLock, c.item = caller, watchesLock, tree.Add(caller, c)
		p.rank(c)
	}
}

// rank updates p.ordinary, which must contain c exactly if c has a slot and watches no lock.
func (p *Pool) rank(c *conn) {
	if p.ordinary.Remove(c.ordinaryItem); c.release != nil && !c.watchesLock {
		c.ordinaryItem = p.ordinary.Add(c.caller, c)
	}
}

func (p *Pool) setIdle(c *conn, idle bool) {
	if p.idle.Remove(c.idleItem); idle && c.release != nil {
		c.idleItem, c.since = p.idle.Add(c.group, c), time.Now()
	}
}

func (p *Pool) treeOf(c *conn) *fair.Tree[*conn] {
	if c.release == nil {
		return &p.reserve
	}
	return &p.slots
}
