package agent

import (
	"context"
	"crypto/tls"

	"github.com/muster-sd/muster/agent/replica"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/agent/version"
	"github.com/muster-sd/muster/api/zookeeper"
	"github.com/muster-sd/muster/kv/mvcc"
	"github.com/muster-sd/muster/kv/znode"
)

// openZooKeeper creates the ZooKeeper front end of a server that has a listener for it.
func (a *Agent) openZooKeeper() error {
	p, c := a.zookeeper, a.config
	if !p.serves() {
		return nil
	}
	config := zookeeper.Config{
		Store:  zooKeeperStore{a.replica, mvcc.Origin{Node: c.NodeName, Endpoint: "zookeeper"}},
		Denied: p.denied, Measure: p.request, Logger: p.logger,
		Node: c.NodeName, Built: version.Date(),

		MaxRequestBytes:   c.ZooKeeper.MaxRequestBytes,
		MinSessionTimeout: c.ZooKeeper.MinSessionTimeout,
		MaxSessionTimeout: c.ZooKeeper.MaxSessionTimeout,
	}
	if a.access.rights != nil {
		config.Authorize = func(secret string, cs *tls.ConnectionState) (zookeeper.Permissions, error) {
			token, err := p.token(secret, cs)
			if err != nil {
				return nil, err
			}
			return a.access.rights.Znodes(a.machine.View(), token)
		}
	}
	if a.replica.Secondary != nil {
		config.AuthorizeNow = func(secret string, cs *tls.ConnectionState) (zookeeper.Permissions, error) {
			token, err := p.token(secret, cs)
			if err != nil {
				return nil, err
			}
			permissions, err := a.access.rights.ZnodesNow(a.machine.View(), token)
			if mvcc.CodeOf(err) == mvcc.NotReady {
				err = zookeeper.ErrUndecided
			}
			return permissions, err
		}
	}
	server := zookeeper.New(config)
	a.machine.ObserveZnodes(server)
	p.metrics = server.Metrics
	p.serve = func(ctx context.Context) error { return server.Serve(ctx, p.listeners) }
	return nil
}

// zooKeeperStore adapts a server's store to [zookeeper.Store].
type zooKeeperStore struct {
	*replica.Store
	origin mvcc.Origin
}

func (s zooKeeperStore) Write(ctx context.Context, token string, c *znode.Write) (*znode.Written, error) {
	return applyZooKeeper[znode.Written](ctx, s, token, c)
}

func (s zooKeeperStore) Connect(ctx context.Context, c *znode.Connect) (*znode.SessionRef, error) {
	return applyZooKeeper[znode.SessionRef](ctx, s, "", c)
}

func (s zooKeeperStore) Close(ctx context.Context, c *znode.Close) (*znode.Written, error) {
	return applyZooKeeper[znode.Written](ctx, s, "", c)
}

func (s zooKeeperStore) Renew(ctx context.Context, c *znode.Renew) (*znode.Renewed, error) {
	return applyZooKeeper[znode.Renewed](ctx, s, "", c)
}

func applyZooKeeper[R any](ctx context.Context, s zooKeeperStore, token string, cmd any) (*R, error) {
	result, err := s.Apply(ctx, mvcc.WriteOptions{Token: token, Origin: s.origin}, cmd)
	if err != nil {
		return nil, err
	}
	return state.Payload[R](result)
}

func (s zooKeeperStore) Sync(ctx context.Context) (int64, error) {
	view, _, err := s.View(ctx, mvcc.ReadOptions{Mode: mvcc.Consistent})
	if err != nil {
		return 0, err
	}
	return view.Znodes.Zxid(), nil
}

func (s zooKeeperStore) Mode() string {
	switch leader, known := s.Node.Leader(); {
	case !known || s.Trusted() != nil:
		return ""
	case leader != s.ID:
		return "follower"
	case len(s.Node.Peers()) == 1:
		return "standalone"
	}
	return "leader"
}
