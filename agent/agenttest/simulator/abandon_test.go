package simulator

import (
	"context"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-zookeeper/zk"
)

const (
	// abandonTime is the longest time for which a client waits before it abandons a write.
	abandonTime = time.Second
	// abandonGrace is how long an abandoned write can still take effect: an attempt that was already sent lives for
	// a second and two round trips. Faults that delay a disconnection or a ping extend that without a fixed bound.
	abandonGrace = 1100 * time.Millisecond
	// longSession is a ZooKeeper session timeout that is long enough for a ZooKeeper write to wait
	// for a leader as long as the writes of other protocols do.
	longSession = 15 * time.Second
)

// zooKeeperSocket is a ZooKeeper client of one server, which disconnects for good when the context of a write ends.
type zooKeeperSocket struct {
	zooKeeperStore
	socket net.Conn
}

// dialZooKeeperOnce returns a client that closes with ctx, or nil if the server is unreachable.
func (h *history) dialZooKeeperOnce(ctx context.Context, s *server) store {
	dialing, cancel := context.WithTimeout(ctx, requestTime)
	defer cancel()
	socket, err := h.client.DialTCP(dialing, s.address(zooKeeperPort))
	if err != nil {
		return nil
	}
	var used atomic.Bool
	conn, _, err := zk.Connect([]string{s.address(zooKeeperPort)}, longSession, zk.WithHostProvider(new(rotation)),
		zk.WithLogger(log.New(io.Discard, "", 0)), zk.WithDialer(func(_, _ string, _ time.Duration) (net.Conn, error) {
			if used.Swap(true) {
				return nil, net.ErrClosed
			}
			return socket, nil
		}))
	if err != nil {
		h.t.Fatal(err)
	}
	context.AfterFunc(ctx, func() {
		_ = socket.Close()
		conn.Close()
	})
	return zooKeeperSocket{zooKeeperStore{conn: conn}, socket}
}

func (z zooKeeperSocket) put(ctx context.Context, key, value string) error {
	defer context.AfterFunc(ctx, func() { _ = z.socket.Close() })()
	return z.zooKeeperStore.put(ctx, key, value)
}

// dialAll returns a client of each protocol for a server. The ZooKeeper client closes with ctx.
func (h *history) dialAll(ctx context.Context, s *server, etcd []etcdStore) []store {
	stores := []store{consulStore{h, s}, etcd[slices.Index(h.servers, s)]}
	if z := h.dialZooKeeperOnce(ctx, s); z != nil {
		stores = append(stores, z)
	}
	return stores
}

// startAbandoning adds clients that give up on their writes after a random time, from one round
// trip to the length of an election. During the faults, such writes must take effect at most once,
// and must not disturb other clients.
func (c *clients) startAbandoning(etcd []etcdStore) {
	r := rand.New(rand.NewPCG(c.seed, 0)) // another generator from the history would change the faults of the fixed seeds
	c.running.Go(func() {
		for sleep(c.load, upTo(r, time.Second)) {
			ctx, cancel := context.WithCancel(c.load)
			var writers sync.WaitGroup
			for _, s := range c.dialAll(ctx, pick(r, c.servers...), etcd) {
				limit := upTo(r, pick(r, 20*latency, abandonTime))
				writers.Go(func() { _ = c.writeWithin(ctx, limit, s, "/register", unique()) })
			}
			writers.Wait()
			cancel()
		}
	})
}

// abandonWrites isolates a server while its clients time out, disconnect, and write newer values
// through another server. It reconnects the server within rpc_hold_timeout. [history.checkOrder]
// later verifies that no abandoned write overwrote a newer value.
func (h *history) abandonWrites(r *rand.Rand) {
	h.await("all servers are healthy voters", convergeTime, h.healthy)
	if len(h.present()) < len(h.servers) {
		return
	}
	ctx, cancel := context.WithCancel(h.ctx)
	defer cancel()
	etcd, i := h.dialEtcd(), r.IntN(len(h.servers))
	isolated, other := h.servers[i], h.servers[(i+1)%len(h.servers)]
	var stores, elsewhere []store
	for range 6 { // enough clients that their writes are batched
		stores, elsewhere = append(stores, h.dialAll(ctx, isolated, etcd)...), append(elsewhere, h.dialAll(ctx, other, etcd)...)
	}
	if len(stores) != len(elsewhere) {
		return
	}
	key := func(i int) string { return fmt.Sprint("/abandoned", i) }
	for i, s := range stores {
		h.write(ctx, s, key(i), unique())
	}
	h.trace.add("FAULT isolate until its writes are abandoned: %s", isolated.name)
	h.setIsolated(isolated, h.network.Cut)

	// Writes that start soon after the isolation are sent to the leader at once. Writes that start
	// later first wait for a ping. One etcd client keeps waiting, and its write may share a batch
	// with an abandoned one.
	var staying, writers sync.WaitGroup
	var overtaken atomic.Int64
	late := abandonTime + upTo(r, abandonTime)
	starts := []time.Duration{pick(r, upTo(r, abandonTime), late), late}
	stay := pick(r, starts...)
	staying.Go(func() {
		if sleep(ctx, stay) {
			_ = h.writeWithin(ctx, patientTime, etcd[i], "/staying", unique())
		}
	})
	for i, s := range stores {
		start, limit := starts[2*i/len(stores)], upTo(r, abandonTime)
		writers.Go(func() {
			sleep(ctx, start)
			if h.abandon(ctx, limit, s, key(i)) && sleep(ctx, abandonGrace+time.Millisecond) &&
				h.writeWithin(ctx, patientTime, elsewhere[i], key(i), unique()) == nil {
				overtaken.Add(1)
			}
		})
	}
	writers.Wait()
	if int(overtaken.Load()) == len(stores) {
		h.trace.add("all abandoned writes were overtaken")
	}
	h.setIsolated(isolated, h.network.Mend)
	staying.Wait()
	h.await("all servers are healthy voters", convergeTime, h.healthy)
	sleep(h.ctx, 2*time.Second) // a write that is still held is retried by then
	h.await("all servers have the same state", convergeTime, h.converged)
}

// setIsolated calls change, which cuts or restores a link, for both directions between s and every
// other server.
func (h *history) setIsolated(s *server, change func(from, to string)) {
	for _, other := range h.servers {
		if other != s {
			change(s.name, other.name)
			change(other.name, s.name)
		}
	}
}

// abandon sends a write and gives up after limit, in a way that the server notices at once. It
// reports whether the write failed.
func (h *history) abandon(ctx context.Context, limit time.Duration, s store, key string) bool {
	value := unique()
	err := h.writeWithin(ctx, limit, s, key, value)
	if err != nil && !answered(err) {
		h.writes.markAbandoned(value)
	}
	return err != nil
}
