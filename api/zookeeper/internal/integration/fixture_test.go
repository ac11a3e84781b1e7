package integration_test

import (
	"context"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/api/zookeeper"
	"github.com/muster-sd/muster/internal/limit/memory"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv/znode"
)

const sessionTimeout = 12 * time.Second

// fixture serves as both the store and the listener of a server under test. The store is a table
// without Raft, and the connections are in-memory pipes.
type fixture struct {
	t       *testing.T
	server  *zookeeper.Server
	sockets chan net.Conn
	log     agenttest.Buffer

	// While partitioned is set, commands hang, as on a server that is cut off from the leader.
	partitioned                atomic.Bool
	entries, renewals, writing atomic.Int64

	mu   sync.Mutex
	tree *znode.Table
}

// withServer runs a test with a fake clock.
func withServer(t *testing.T, test func(*testing.T, *fixture), options ...func(*zookeeper.Config)) {
	synctest.Test(t, func(t *testing.T) {
		f := &fixture{t: t, sockets: make(chan net.Conn), tree: znode.NewTable()}
		config := zookeeper.Config{
			Store: f, Users: f, Port: f, Budget: memory.NewAgentBudget(func() memory.Limit { return memory.None }),
			Logger:          slog.New(slog.NewTextHandler(&f.log, nil)),
			MaxRequestBytes: 1 << 20, MinSessionTimeout: time.Second, MaxSessionTimeout: sessionTimeout,
		}
		for _, option := range options {
			option(&config)
		}
		f.server = zookeeper.New(config)
		go f.server.Serve(t.Context(), []net.Listener{pipeListener(f.sockets)})
		test(t, f)
	})
}

func (*fixture) Followers() int                  { return 0 }
func (*fixture) SASLPassword(string) string      { return "" }
func (*fixture) Denied(string, error)            {}
func (*fixture) Failed(string, error)            {}
func (*fixture) Measure(string, time.Time, bool) {}

type pipeListener chan net.Conn

func (l pipeListener) Accept() (net.Conn, error) {
	if socket, ok := <-l; ok {
		return socket, nil
	}
	return nil, net.ErrClosed
}

func (l pipeListener) Close() error   { close(l); return nil }
func (l pipeListener) Addr() net.Addr { return nil }

func (f *fixture) dial() *client {
	near, far := net.Pipe()
	f.sockets <- far
	return &client{t: f.t, Conn: near}
}

func (f *fixture) connect() *client         { return f.resume(nil) }
func (f *fixture) resume(c *client) *client { return handshake(f.t, f.dial().Conn, c) }

func (f *fixture) apply(ctx context.Context, command func(*znode.Txn)) error {
	delay := time.Millisecond
	if f.partitioned.Load() {
		delay = time.Hour
	}
	select {
	case <-time.After(delay):
	case <-ctx.Done():
		return ctx.Err()
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	x := f.tree.Txn(nil, 1, time.Now().UnixMilli())
	command(x)
	f.tree = x.Commit()
	f.server.Changed(f.tree, x.Events())
	return nil
}

func (f *fixture) Write(ctx context.Context, _ string, c *znode.Write) (w *znode.Written, err error) {
	f.entries.Add(1)
	f.writing.Add(1)
	defer f.writing.Add(-1)
	c.Quota = 1 << 30
	entry, err := state.Encode(c, 0, mvcc.Origin{}) // the command refers to the connection's buffer
	if err != nil {
		return nil, err
	}
	_, logged, err := state.Decode(entry)
	if err == nil {
		err = f.apply(ctx, func(x *znode.Txn) { w = x.Write(logged.(*znode.Write)) })
	}
	if deadline, _ := ctx.Deadline(); err != nil {
		time.Sleep(min(time.Second, time.Until(deadline))) // until the attempt has expired
	}
	return w, err
}

func (f *fixture) Connect(ctx context.Context, c *znode.Connect) (ref *znode.SessionRef, err error) {
	err = f.apply(ctx, func(x *znode.Txn) { ref, _ = x.Connect(c) })
	return ref, err
}

func (f *fixture) Close(ctx context.Context, c *znode.Close) (w *znode.Written, err error) {
	err = f.apply(ctx, func(x *znode.Txn) { w = x.Close(c) })
	return w, err
}

func (f *fixture) Renew(ctx context.Context, c *znode.Renew) (*znode.Renewed, error) {
	return &znode.Renewed{}, f.apply(ctx, func(*znode.Txn) { f.renewals.Add(int64(len(c.Sessions))) })
}

func (f *fixture) Sync(ctx context.Context) (zxid int64, err error) {
	err = f.apply(ctx, func(*znode.Txn) { zxid = f.tree.Zxid() })
	return zxid, err
}

func (f *fixture) Trusted() error { return nil }
func (f *fixture) Mode() string   { return "leader" }

func (*fixture) Limited() bool { return false }
