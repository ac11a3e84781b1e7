package simulator

import (
	"context"
	"errors"
	"io"
	"log"
	"net"
	"sync/atomic"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/muster-sd/muster/agent/agenttest/memnet"
	"github.com/muster-sd/muster/agent/state"
)

// zooKeeperTimeout is the session timeout of the clients. It is the shortest timeout that servers
// grant.
const zooKeeperTimeout = 4 * time.Second

// zooKeeperStore is a ZooKeeper client, which moves between servers by itself.
type zooKeeperStore struct {
	conn *zk.Conn
	// close closes the connection without waiting. A second conn.Close would block on a mutex,
	// which would stop the virtual clock.
	close func()
}

// rotation is a [zk.HostProvider] that resolves no names.
type rotation struct {
	servers []string
	next    atomic.Int64
}

func (r *rotation) Init(servers []string) error { r.servers = servers; return nil }
func (r *rotation) Len() int                    { return len(r.servers) }
func (r *rotation) Connected()                  {}

func (r *rotation) Next() (server string, retryStart bool) {
	n := int(r.next.Add(1))
	return r.servers[n%len(r.servers)], n%(len(r.servers)+1) == 0
}

func (h *history) dialZooKeeper(from *memnet.Host) zooKeeperStore {
	var servers []string
	for _, s := range h.servers {
		servers = append(servers, s.address(zooKeeperPort))
	}
	conn, _, err := zk.Connect(servers, zooKeeperTimeout, zk.WithHostProvider(new(rotation)), zk.WithLogger(log.New(io.Discard, "", 0)),
		zk.WithMaxConnBufferSize(1<<10), zk.WithDialer(func(_, address string, timeout time.Duration) (net.Conn, error) {
			ctx, cancel := context.WithTimeout(h.ctx, timeout)
			defer cancel()
			return from.DialTCP(ctx, address)
		}))
	if err != nil {
		h.t.Fatal(err)
	}
	open, cancel := context.WithCancel(h.ctx)
	context.AfterFunc(open, conn.Close)
	return zooKeeperStore{conn, cancel}
}

func (z zooKeeperStore) put(_ context.Context, key, value string) error {
	_, err := z.conn.Set(key, []byte(value), -1)
	if errors.Is(err, zk.ErrNoNode) {
		_, err = z.conn.Create(key, []byte(value), 0, zk.WorldACL(zk.PermAll))
	}
	return err
}

func (z zooKeeperStore) get(_ context.Context, key string) (string, error) {
	if _, err := z.conn.Sync("/"); err != nil {
		return "", err
	}
	value, _, err := z.conn.Get(key)
	if errors.Is(err, zk.ErrNoNode) {
		err = nil
	}
	return string(value), err
}

func (zooKeeperStore) lookUp(v *state.View, key string) string {
	if n := v.Znodes.Node(key); n != nil {
		return string(n.Data)
	}
	return ""
}

// watchZooKeeper reads a znode again only when its watch fires or its session ends.
func (h *history) watchZooKeeper(key string, w *watcher) {
	z := h.dialZooKeeper(h.client)
	for sleep(h.ctx, 10*time.Millisecond) {
		value, _, events, err := z.conn.GetW(key)
		if errors.Is(err, zk.ErrNoNode) {
			var exists bool
			if exists, _, events, err = z.conn.ExistsW(key); exists {
				continue
			}
		}
		if err != nil {
			continue
		}
		w.deliver(string(value))
		select {
		case e := <-events:
			if e.Err == nil {
				h.trace.add("ZooKeeper watch fired")
			}
		case <-h.ctx.Done():
		}
	}
}
