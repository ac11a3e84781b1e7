package store

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/agent/forward"
	"github.com/muster-sd/muster/agent/replica"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/kv/mvcc"
)

// detour is the backend of a server. It serves requests from the server's own replica, except while
// the server lags behind the leader. It then sends stale reads of services, nodes and permissions
// to another server, because this server's HTTP and DNS clients cannot switch servers as client
// agents do.
//
// Other stale reads stay local, so that their results never go back in time. Another server still
// checks their token.
type detour struct {
	*replica.Store
	others forward.Reader
	acls   bool
	failed atomic.Pointer[time.Time] // when the other servers last timed out
}

// readResult holds the return values of a read.
type readResult struct {
	value any
	meta  mvcc.Meta
	err   error
}

// Read evaluates a query.
func (d *detour) Read(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error) {
	if o.Index == 0 {
		if r := d.elsewhere(ctx, o, q); r != nil {
			return r.value, r.meta, r.err
		}
		return d.Store.Read(ctx, o, q)
	}
	value, meta, err := d.Store.Read(ctx, o, q) // returns early if this server lags
	if err == nil || mvcc.CodeOf(err) == mvcc.NotReady {
		if r := d.elsewhere(ctx, o, q); r != nil {
			return r.value, r.meta, r.err
		}
	}
	return value, meta, err
}

// elsewhere returns another server's result or denial for a stale read while this server lags. It
// returns nil if the read must be served from the local state.
func (d *detour) elsewhere(ctx context.Context, o mvcc.ReadOptions, q any) *readResult {
	if o.Mode != mvcc.Stale || d.Behind() == nil || d.Trusted() != nil {
		return nil
	}
	if state.Subscribable(q) && !o.Past.Asked() {
		o.Index, o.Wait = 0, 0
		return d.ask(ctx, o, q)
	}
	if d.acls {
		if r := d.ask(ctx, mvcc.ReadOptions{Token: o.Token, Mode: mvcc.Stale}, &acl.GrantsQuery{}); r != nil && r.err != nil {
			return r
		}
	}
	return nil
}

// ask sends a query to another server. It returns the response if that is a denial, or is more
// recent than this server's state. Otherwise it returns nil.
func (d *detour) ask(ctx context.Context, o mvcc.ReadOptions, q any) *readResult {
	if failed := d.failed.Load(); ctx.Err() != nil || (failed != nil && time.Since(*failed) < detourPause) {
		return nil
	}
	limited, cancel := context.WithTimeout(ctx, detourTimeout)
	defer cancel()
	value, meta, err := d.others.Read(limited, o, q)
	if mvcc.CodeOf(err) == mvcc.Denied || (err == nil && meta.LastContact < d.Lag()) {
		return &readResult{value, meta, err}
	}
	if limited.Err() != nil && ctx.Err() == nil {
		d.failed.Store(new(time.Now()))
	}
	return nil
}
