package replica

import (
	"context"
	"slices"
	"time"

	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/kv/etcd"
	"github.com/muster-sd/muster/kv/mvcc"
)

// renewEtcdLease restarts the TTL of a lease, unless it is already expiring.
func (s *Store) renewEtcdLease(ctx context.Context, c *etcd.KeepAlive, _ mvcc.Origin) (state.Result, error) {
	return s.etcdLeaseTime(ctx, c.ID, func(_ *etcd.Table, l etcd.Lease, out *etcd.LeaseTime) {
		if s.EtcdLeases.Renew(l, l.Duration()) {
			out.Granted, out.Remaining = l.TTL, l.TTL
		}
	})
}

// describeEtcdLease returns the remaining TTL of a lease, which only the leader knows.
func (s *Store) describeEtcdLease(ctx context.Context, c *etcd.TimeToLive, _ mvcc.Origin) (state.Result, error) {
	return s.etcdLeaseTime(ctx, c.ID, func(t *etcd.Table, l etcd.Lease, out *etcd.LeaseTime) {
		out.Granted, out.Remaining = l.TTL, int64(s.EtcdLeases.Remaining(l, l.Duration())/time.Second)
		if c.Keys {
			out.Keys = slices.Collect(t.LeaseKeys(l.ID))
		}
	})
}

// etcdLeaseTime calls fill if a lease exists. Like renewSession, it fails if this server is
// no longer the leader afterwards.
func (s *Store) etcdLeaseTime(ctx context.Context, id int64, fill func(*etcd.Table, etcd.Lease, *etcd.LeaseTime)) (state.Result, error) {
	held, cancel := context.WithTimeout(ctx, s.Hold)
	defer cancel()
	view, err := s.leaderView(held, false)
	if err != nil {
		return state.Result{}, err
	}
	out := &etcd.LeaseTime{Revision: view.Etcd.Revision()}
	if l := view.Etcd.Lease(id); l != nil {
		fill(view.Etcd, *l, out)
	}
	if !s.Node.Leading() {
		return state.Result{}, consensus.ErrNotLeader
	}
	return state.ResultWith(out), nil
}
