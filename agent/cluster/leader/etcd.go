package leader

import (
	"context"
	"errors"
	"iter"
	"time"

	"github.com/muster-sd/muster/agent/replica/deadline"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv/etcd"
)

const (
	// etcdCompactInterval is how often the leader checks whether to compact the etcd store, or to
	// delete compacted revisions.
	etcdCompactInterval = time.Second
	// etcdTrimDelay is the delay between a compaction and the deletion of the compacted revisions.
	// It lets running watches advance past those revisions.
	etcdTrimDelay = 5 * time.Second
	// Once the etcd store has reached etcdQuotaPercent of its quota, compaction keeps only
	// etcdQuotaRetention of history.
	etcdQuotaPercent   = 80
	etcdQuotaRetention = 5 * time.Minute
	// etcdCompactSteps is the number of automatic compactions per retention period.
	etcdCompactSteps = 10
)

// Etcd configures the leader tasks of the etcd store.
type Etcd struct {
	// Leases tracks lease TTLs.
	Leases *deadline.Tracker[etcd.Lease]
	// Retention, if positive, is how much history is kept.
	Retention time.Duration
	// CompactAtQuota compacts the store when it nears QuotaBytes.
	CompactAtQuota bool
	QuotaBytes     int64
}

// expireEtcdLeases revokes the leases that were not renewed within their TTL.
func (d *Deps) expireEtcdLeases(ctx context.Context) {
	expire(ctx, d, d.Etcd.Leases, "etcd leases",
		func(v *state.View, w *mvcc.Watch) iter.Seq2[etcd.Lease, time.Duration] { return v.Etcd.LeaseTTLs(w) },
		func(leases []etcd.Lease) error { return d.Apply(ctx, &etcd.Expire{Leases: leases}) })
}

// compactEtcd compacts the etcd store as configured. It also deletes the revisions that any
// compaction has made obsolete, including a client's. It sleeps while the store is unused.
func (d *Deps) compactEtcd(ctx context.Context) {
	var (
		w    mvcc.Watch
		last time.Time // time of the last automatic compaction
	)
	for ; ctx.Err() == nil; w.Reset() {
		if view := d.Machine.View(); !view.Etcd.InUse() {
			view.Etcd.Meta(&w)
			w.Add(view.Gone())
			w.Wait(ctx, nil)
			continue
		}
		if err := errors.Join(d.autoCompactEtcd(ctx, &last), d.trimEtcd(ctx)); err != nil && ctx.Err() == nil {
			d.Logger.Warn("cannot compact the etcd store, will retry", "error", err)
		}
		w.Wait(ctx, time.After(etcdCompactInterval))
	}
}

func (d *Deps) autoCompactEtcd(ctx context.Context, last *time.Time) error {
	t, retention := d.Machine.View().Etcd, d.Etcd.Retention
	room := d.Replica.Ceiling() - d.Machine.View().Bytes()
	quota := min(d.Etcd.QuotaBytes, t.Bytes()+min(room, d.Etcd.QuotaBytes))
	if d.Etcd.CompactAtQuota && t.Bytes()*100 >= quota*etcdQuotaPercent {
		retention = etcdQuotaRetention
	}
	if retention <= 0 || time.Since(*last) < retention/etcdCompactSteps {
		return nil
	}
	revision := t.RevisionAt(d.Clock.Now().Add(-retention).UnixMilli())
	if revision <= t.Meta(nil).Floor {
		return nil
	}
	if err := d.Apply(ctx, &etcd.Compact{Revision: revision}); err != nil {
		return err
	}
	*last = time.Now()
	d.Logger.Info("compacted the etcd store according to etcd.auto_compaction",
		"revision", revision, "retention", retention, "bytes", t.Bytes(), "quota_bytes", d.Etcd.QuotaBytes)
	return nil
}

func (d *Deps) trimEtcd(ctx context.Context) error {
	floor := d.Machine.View().Etcd.Meta(nil).Floor
	pending := func() bool { return d.Machine.View().Etcd.Meta(nil).Trimmed < floor }
	if !pending() {
		return nil
	}
	backoff.Sleep(ctx, etcdTrimDelay)
	for ctx.Err() == nil && pending() {
		if err := d.Apply(ctx, &etcd.Trim{Floor: floor}); err != nil {
			return err
		}
	}
	return nil
}
