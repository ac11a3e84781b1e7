package agent

import (
	"context"
	"encoding/binary"
	"io"

	"github.com/muster-sd/muster/agent/cluster/snapshots"
	"github.com/muster-sd/muster/agent/replica"
	"github.com/muster-sd/muster/agent/routing/store"
	"github.com/muster-sd/muster/agent/state"
	etcdapi "github.com/muster-sd/muster/api/etcd"
	"github.com/muster-sd/muster/internal/attempt"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv/etcd"
	"github.com/muster-sd/muster/kv/imports"
)

// serveEtcd sets up the etcd front end of a server. It does nothing if the etcd port is disabled.
func serveEtcd(p protocol, local *replica.Store, archives *snapshots.Manager) {
	c, port := p.config, p.port
	if len(port.listeners) == 0 {
		return
	}
	backend := etcdBackend{p.store, local, archives, p}
	front := etcdapi.Config{
		Listeners: port.listeners, Budget: p.budget, Store: backend, Cluster: backend, NodeID: p.members.ID, NodeName: c.NodeName,
		QuotaBytes: c.Etcd.QuotaBytes, MaxRequestBytes: c.Etcd.MaxRequestBytes, MaxTxnOps: c.Etcd.MaxTxnOps,
		ProgressNotifyInterval: c.Etcd.ProgressNotifyInterval,
		ACLEnabled:             c.ACL.Enabled, Tokens: p, Port: port, Audit: p.audit, Logger: port.logger,
	}
	port.serve = func(ctx context.Context) error { return etcdapi.Serve(ctx, front) }
}

// etcdBackend implements [etcdapi.Store] and [etcdapi.Cluster].
type etcdBackend struct {
	*store.Store
	replica  *replica.Store
	archives *snapshots.Manager
	protocol protocol
}

func (b etcdBackend) Apply(ctx context.Context, o mvcc.WriteOptions, cmd any) (*etcd.Result, error) {
	// Wait until this server has applied the write, because the client's next serializable read or
	// watch on this server must see it.
	result, err := b.ApplyHere(ctx, o, cmd)
	if err != nil {
		return nil, err
	}
	return state.Payload[etcd.Result](result)
}

// Detach returns a context in which a write that was already sent continues after the client's call
// has ended, so that the front end still learns the write's result.
func (etcdBackend) Detach(ctx context.Context) context.Context { return attempt.Detach(ctx) }

func (b etcdBackend) ApplyBatch(ctx context.Context, o mvcc.WriteOptions, c *etcd.Batch) (*etcd.Batched, error) {
	result, err := b.ApplyHere(ctx, o, c)
	if err != nil {
		return nil, err
	}
	return state.Payload[etcd.Batched](result)
}

func (b etcdBackend) LeaseTime(ctx context.Context, o mvcc.WriteOptions, cmd any) (*etcd.LeaseTime, error) {
	result, err := b.Store.Apply(ctx, o, cmd)
	if err != nil {
		return nil, err
	}
	return state.Payload[etcd.LeaseTime](result)
}

func (b etcdBackend) Table(ctx context.Context, mode mvcc.Mode, w *mvcc.Watch) (*etcd.Table, error) {
	view, err := b.View(ctx, mode)
	if err != nil {
		return nil, err
	}
	if view.Etcd.Importing() {
		return nil, imports.ErrInProgress
	}
	w.Add(view.Gone())
	return view.Etcd, nil
}

func (b etcdBackend) Full() bool { return b.replica.Machine.View().Bytes() >= b.replica.Ceiling() }

func (b etcdBackend) LocalTable() (*etcd.Table, error) {
	table := b.Latest().Etcd
	if table.Importing() {
		return nil, imports.ErrInProgress
	}
	return table, b.Trusted()
}

func (b etcdBackend) Snapshot(ctx context.Context, token string, w io.Writer) error {
	return b.archives.Save(ctx, mvcc.ReadOptions{Token: token}, func(mvcc.Meta) io.Writer { return w })
}

func (b etcdBackend) ID() uint64 {
	id := b.Latest().Cluster()
	return binary.BigEndian.Uint64(id[:])
}

func (b etcdBackend) Term() uint64 { return b.replica.Node.Term() }

// Leader returns the node ID of the leader. It reports no leader while this server lags behind the
// leader's log, so that clients that require a leader move to another server.
func (b etcdBackend) Leader() (string, bool) {
	if b.Behind() != nil {
		return "", false
	}
	return b.replica.Node.Leader()
}

func (b etcdBackend) Indexes() (committed, applied uint64) {
	stats := b.replica.Node.Stats()
	return stats.CommitIndex, stats.AppliedIndex
}

func (b etcdBackend) Members() (members []etcdapi.Member) {
	for _, s := range b.protocol.servers() {
		m := etcdapi.Member{NodeID: s.ID, Name: s.Name, PeerURL: "http://" + s.PeerAddr, Advertised: s.EtcdURLs}
		if s.ClientAddr != "" && s.TLS {
			m.ClientURL = "https://" + s.ClientAddr
		} else if s.ClientAddr != "" {
			m.ClientURL = "http://" + s.ClientAddr
		}
		members = append(members, m)
	}
	return members
}
