package agent

import (
	"context"
	"encoding/binary"
	"io"

	"github.com/muster-sd/muster/agent/state"
	etcdapi "github.com/muster-sd/muster/api/etcd"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/kv/etcd"
	"github.com/muster-sd/muster/kv/imports"
	"github.com/muster-sd/muster/kv/mvcc"
)

// openEtcd prepares the etcd front end, if this server has a listener for it.
func (a *Agent) openEtcd() error {
	p, c := a.etcd, a.config
	if !p.serves() {
		return nil
	}
	p.serve = func(ctx context.Context) error {
		return etcdapi.Serve(ctx, etcdapi.Config{
			Listeners: p.listeners, Store: etcdBackend{a}, Cluster: etcdBackend{a},
			NodeID: a.replica.ID, NodeName: c.NodeName,
			QuotaBytes: c.Etcd.QuotaBytes, MaxRequestBytes: c.Etcd.MaxRequestBytes, MaxTxnOps: c.Etcd.MaxTxnOps,
			ProgressNotifyInterval: c.Etcd.ProgressNotifyInterval,

			ACLEnabled: c.ACL.Enabled, Token: p.token, Denied: p.denied, Measure: p.request, Logger: p.logger,
		})
	}
	return nil
}

// etcdBackend implements [etcdapi.Store] and [etcdapi.Cluster] on a server.
type etcdBackend struct{ agent *Agent }

func (b etcdBackend) Read(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error) {
	return b.agent.store.Read(ctx, o, q)
}

func (b etcdBackend) Apply(ctx context.Context, o mvcc.WriteOptions, cmd any) (*etcd.Result, error) {
	a := b.agent
	result, err := a.store.Apply(ctx, o, cmd)
	if err != nil {
		return nil, err
	}
	// A client's next serializable read or watch on this server must see its write.
	if a.machine.View().Index < result.Index {
		held, cancel := context.WithTimeout(ctx, a.replica.Hold)
		defer cancel()
		if err := a.replica.WaitApplied(held, result.Index); err != nil {
			return nil, err
		}
	}
	return state.Payload[etcd.Result](result)
}

func (b etcdBackend) LeaseTime(ctx context.Context, o mvcc.WriteOptions, cmd any) (*etcd.LeaseTime, error) {
	result, err := b.agent.store.Apply(ctx, o, cmd)
	if err != nil {
		return nil, err
	}
	return state.Payload[etcd.LeaseTime](result)
}

func (b etcdBackend) Table(ctx context.Context, mode mvcc.Mode, w *mvcc.Watch) (*etcd.Table, error) {
	view, _, err := b.agent.replica.View(ctx, mvcc.ReadOptions{Mode: mode})
	if err != nil {
		return nil, err
	}
	if view.Etcd.Importing() {
		return nil, imports.ErrInProgress
	}
	w.Add(view.Gone())
	return view.Etcd, nil
}

func (b etcdBackend) Authorize(token string, q any) error {
	_, err := b.agent.replica.Rights.Read(b.agent.machine.View(), token, q)
	return err
}

func (b etcdBackend) Resolve(token string) (*acl.Asker, error) {
	if b.agent.access.rights == nil {
		return nil, nil
	}
	return b.agent.access.rights.Asker(b.agent.machine.View(), token)
}

func (b etcdBackend) Snapshot(ctx context.Context, token string, w io.Writer) error {
	return b.agent.archives.Save(ctx, mvcc.ReadOptions{Token: token}, func(mvcc.Meta) io.Writer { return w })
}

func (b etcdBackend) ID() uint64 {
	id := b.agent.machine.View().Cluster()
	return binary.BigEndian.Uint64(id[:])
}

func (b etcdBackend) Term() uint64 { return b.agent.node.Term() }

func (b etcdBackend) Leader() (string, bool) { return b.agent.node.Leader() }

func (b etcdBackend) Indexes() (committed, applied uint64) {
	stats := b.agent.node.Stats()
	return stats.CommitIndex, stats.AppliedIndex
}

func (b etcdBackend) Members() (members []etcdapi.Member) {
	for _, s := range b.agent.etcd.servers() {
		m := etcdapi.Member{NodeID: s.ID, Name: s.Name, PeerURL: "http://" + s.PeerAddr}
		if s.ClientAddr != "" && s.TLS {
			m.ClientURL = "https://" + s.ClientAddr
		} else if s.ClientAddr != "" {
			m.ClientURL = "http://" + s.ClientAddr
		}
		members = append(members, m)
	}
	return members
}
