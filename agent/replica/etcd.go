package replica

import (
	"context"
	"slices"
	"time"

	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/kv/etcd"
)

// renewEtcdLease restarts the TTL of a lease, unless it is already expiring.
func (s *Store) renewEtcdLease(ctx context.Context, c *etcd.KeepAlive, _ request) (state.Result, error) {
	l, err := renew(ctx, s, func(v *state.View) *etcd.Lease { return v.Etcd.Lease(c.ID) },
		func(l *etcd.Lease) bool { return s.EtcdLeases.Renew(*l, l.Duration()) })
	if err != nil {
		return state.Result{}, err
	}
	out := &etcd.LeaseTime{Revision: s.Machine.View().Etcd.Revision()}
	if l != nil {
		out.Granted, out.Remaining = l.TTL, l.TTL
	}
	return state.ResultWith(out), nil
}

// describeEtcdLease returns the remaining TTL of a lease, which only the leader knows.
func (s *Store) describeEtcdLease(ctx context.Context, c *etcd.TimeToLive, _ request) (state.Result, error) {
	held, cancel := context.WithTimeout(ctx, s.Hold)
	defer cancel()
	view, err := s.leaderView(held, false)
	if err != nil {
		return state.Result{}, err
	}
	out := &etcd.LeaseTime{Revision: view.Etcd.Revision()}
	if l := view.Etcd.Lease(c.ID); l != nil {
		out.Granted, out.Remaining = l.TTL, int64(s.EtcdLeases.Remaining(*l, l.Duration())/time.Second)
		if c.Keys {
			out.Keys = slices.Collect(view.Etcd.LeaseKeys(l.ID))
		}
	}
	if !s.Node.Leading() {
		return state.Result{}, consensus.ErrNotLeader
	}
	return state.ResultWith(out), nil
}
