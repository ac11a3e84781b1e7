package secondary

import (
	"context"
	"errors"
	"maps"
	"math"
	"sync"
	"time"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/incident"
	"github.com/muster-sd/muster/internal/loop"
	"github.com/muster-sd/muster/internal/mvcc"
)

// Replicator copies policies, roles and global tokens from the primary datacenter.
type Replicator struct {
	*Config
	requests chan request

	mu     sync.Mutex
	status acl.ReplicationStatus
	tried  bool  // whether a round has ended during this leadership term
	err    error // error of the last round
}

// request asks for a round of replication that starts after the request was made. If reset is set,
// the round replicates from the current primary even if that deletes this datacenter's ACL objects.
type request struct {
	reset bool
	done  chan error // buffered, so that the replicator never blocks on it
}

// NewReplicator returns a Replicator that is idle until [Replicator.Run] is called.
func NewReplicator(c *Config) *Replicator {
	return &Replicator{Config: c, requests: make(chan request)}
}

// Run replicates during a leadership term, which ends with ctx. One goroutine runs all rounds. If
// rounds ran concurrently, an older export from the primary could overwrite a newer one.
func (r *Replicator) Run(ctx context.Context) {
	defer r.clear()
	changed := make(chan struct{}, 1)
	var watcher sync.WaitGroup
	defer watcher.Wait()
	watcher.Go(func() { r.watch(ctx, changed) })
	retry, expiry := time.Tick(retryInterval), time.Tick(expiryInterval)

	due := r.serve(ctx)
	for {
		select {
		case <-ctx.Done():
			return
		case <-expiry:
			r.deleteExpired(ctx)
		case <-retry:
			if due() {
				due = r.serve(ctx)
			}
		case <-changed:
			due = r.serve(ctx)
		case first := <-r.requests:
			due = r.serve(ctx, r.waiting(first)...)
		}
	}
}

// waiting returns the request first, followed by all requests for replication that are queued. It
// does not block.
func (r *Replicator) waiting(first request) []request {
	for all := []request{first}; ; {
		select {
		case next := <-r.requests:
			all = append(all, next)
		default:
			return all
		}
	}
}

// serve runs one round of replication, and then completes the requests. The returned function
// reports whether another round is needed although the primary has not changed. That is the case if
// this round failed, or if the replication token or the local objects have changed since.
func (r *Replicator) serve(term context.Context, requests ...request) (due func() bool) {
	ctx, cancel := context.WithTimeout(term, roundTimeout)
	defer cancel()
	results := make([]error, len(requests))
	for i, q := range requests {
		if q.reset {
			results[i] = r.reset(ctx)
		}
	}
	table, token := r.Machine.View().ACL, r.Tokens.Replication()
	export, err := r.round(ctx, table, token)
	if term.Err() == nil {
		r.record(export, err)
	}
	for i, q := range requests {
		q.done <- results[i]
	}
	return func() bool {
		now := r.Machine.View().ACL
		modified := now != table && (now.Source() != table.Source() || !maps.Equal(now.Digests(), table.Digests()))
		return modified || r.Tokens.Replication() != token || (err != nil && !errors.Is(err, errSuspended))
	}
}

// watch runs blocking queries for the primary's ACL index until ctx is done. It signals on changed
// after each query, even one that has failed or timed out. The queries have no token, so that they
// also work at a primary that has lost its state, and with it the replication token.
func (r *Replicator) watch(ctx context.Context, changed chan<- struct{}) {
	for o := (mvcc.ReadOptions{Wait: watchWait}); ; {
		_, meta, err := r.resolve(ctx, o, "")
		pause := watchInterval
		o.Index = meta.Index
		if err != nil {
			o.Index, pause = 0, retryInterval // start over: the primary may return with lower indexes
		}
		loop.Wake(changed)
		if !backoff.Sleep(ctx, pause) {
			return
		}
	}
}

// request asks for a new round of replication, and waits for it. If reset is set, it returns the
// error of the reset. It never returns the error of the round itself.
func (r *Replicator) request(ctx context.Context, reset bool) error {
	q := request{reset, make(chan error, 1)}
	select {
	case r.requests <- q:
	case <-ctx.Done():
		return ctx.Err()
	}
	select {
	case err := <-q.done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// sync asks for a round of replication, and waits for it for at most catchUpTimeout. It reports no
// error, because callers continue with the objects that they already have.
func (r *Replicator) sync(ctx context.Context) {
	if r.describe().Running {
		ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
		defer cancel()
		_ = r.request(ctx, false)
	}
}

// record updates the status with the result of a round, and logs changes.
func (r *Replicator) record(applied *acl.Export, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := &r.status
	if applied != nil {
		s.PolicyIndex, s.RoleIndex = applied.PolicyIndex, applied.RoleIndex
		if r.ReplicateTokens {
			s.TokenIndex = applied.TokenIndex
		}
	}
	if err == nil {
		if r.err != nil || !r.tried {
			r.Logger.Info("ACL replication is up to date", "primary", r.Primary, incident.Replication.Ends(""))
		}
		s.LastSuccess = r.Enforcer.Clock.Now().Unix()
	} else {
		if r.err == nil || mvcc.CodeOf(err) != mvcc.CodeOf(r.err) || errors.Is(err, errSuspended) != errors.Is(r.err, errSuspended) {
			r.Logger.Warn("ACL replication failed", "error", err, incident.Replication.Begins(""))
		}
		s.LastError, s.LastErrorMessage = r.Enforcer.Clock.Now().Unix(), err.Error()
	}
	r.tried, r.err = true, err
}

func (r *Replicator) clear() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.err != nil {
		r.Logger.Info("stopped retrying ACL replication, because this server no longer leads", incident.Replication.Ends(""))
	}
	r.status, r.tried, r.err = acl.ReplicationStatus{}, false, nil
}

func (r *Replicator) describe() *acl.ReplicationStatus {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := r.status
	s.Primary, s.Tokens, s.Running = r.Primary, r.ReplicateTokens, !errors.Is(r.err, errSuspended)
	return &s
}

// Healthy returns the value of the replication health gauge: 1 if the last round succeeded, 0 if it
// failed, and NaN if no round has ended in this leadership term, as on a follower.
func (r *Replicator) Healthy() float64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case !r.tried:
		return math.NaN()
	case r.err != nil:
		return 0
	}
	return 1
}
