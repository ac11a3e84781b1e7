package etcd

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv/etcd"
)

// uncertainStore applies each write, and then calls fail. If fail returns an error, the caller gets
// that error although the write took effect.
type uncertainStore struct {
	*rig
	fail func() error
}

func (uncertainStore) Detach(ctx context.Context) context.Context { return ctx }
func (uncertainStore) Limited() bool                              { return true }

func (u uncertainStore) Apply(_ context.Context, _ mvcc.WriteOptions, cmd any) (result *etcd.Result, err error) {
	write := *cmd.(*etcd.Write)
	write.Quota = 1 << 30
	u.change(func(x *etcd.Txn) (*etcd.Result, error) {
		result, err = x.Write(&write)
		return result, err
	})
	if err := u.fail(); err != nil {
		return nil, err
	}
	return result, nil
}

// lockWith calls Lock with the name "n" and the lease 1, and runs fail after each of its writes.
func (r *rig) lockWith(ctx context.Context, fail func() error) error {
	s := &server{running: r.Context(), Store: uncertainStore{r, fail}, Cluster: r, Port: r, Budget: testBudget(), MaxRequestBytes: 1000}
	s.writes.Send = func(token string, writes []queuedWrite) ([]writeOutcome, error) {
		return s.sendBatch(ctx, token, writes)
	}
	_, err := s.lock(peer.NewContext(ctx, &peer.Peer{Addr: new(client)}), newLockMessage("LockRequest", "n", int64(1)))
	return err
}

func (r *rig) expectContenders(want int) {
	r.t.Helper()
	result, err := r.table.Load().Read(&etcd.Read{Op: etcd.Op{Range: &etcd.Range{Span: etcd.PrefixSpan("n/")}}})
	if err != nil || len(result.Versions) != want {
		r.t.Errorf("got %+v, %v; want %d keys", result, err, want)
	}
}

// failWith returns a function that returns an error with each of the codes in turn, and nil after
// that.
func failWith(codes ...mvcc.Code) func() error {
	return func() error {
		if len(codes) == 0 {
			return nil
		}
		err := &mvcc.Error{Code: codes[0]}
		codes = codes[1:]
		return err
	}
}

func TestLockWithUnknownOutcome(t *testing.T) {
	for name, test := range map[string]func(*rig){
		"succeeds": func(r *rig) {
			if err := r.lockWith(r.Context(), failWith(mvcc.Timeout, mvcc.Timeout, mvcc.NoLeader, mvcc.NotReady)); err != nil {
				r.t.Error(err)
			}
			r.expectContenders(1)
		},
		"leaves the queue when canceled": func(r *rig) {
			r.write(put("n/holder", 0))
			ctx, cancel := context.WithTimeout(r.Context(), time.Minute)
			defer cancel()
			if err := r.lockWith(ctx, failWith(mvcc.Timeout, mvcc.Timeout)); !errors.Is(err, context.DeadlineExceeded) {
				r.t.Errorf("got %v", err)
			}
			r.expectContenders(1)
		},
		"keeps a lock that the client took at another server": func(r *rig) {
			ctx, cancel := context.WithCancel(r.Context())
			defer cancel()
			next := failWith(mvcc.Timeout)
			_ = r.lockWith(ctx, func() error { // the client is gone
				if ctx.Err() == nil {
					cancel()
					if err := r.lockWith(r.Context(), failWith()); err != nil {
						r.t.Error(err)
					}
				}
				return next()
			})
			r.expectContenders(1)
		},
		"ends without a leader if it requires one": func(r *rig) {
			r.leaderless.Store(true)
			if err := r.lockWith(r.Context(), func() error { return &mvcc.Error{Code: mvcc.Timeout} }); !errors.Is(err, rpctypes.ErrGRPCTimeout) {
				r.t.Errorf("got %v", err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := &rig{t: t}
				r.table.Store(etcd.NewTable())
				r.change(func(x *etcd.Txn) (*etcd.Result, error) { return x.Grant(&etcd.Grant{ID: 1, TTL: 600, Quota: 1 << 30}) })
				test(r)
			})
		})
	}
}

// laggingStore simulates a server that lags behind: stale reads still see the keys, but consistent
// reads see that all keys were deleted.
type laggingStore struct{ uncertainStore }

func (l laggingStore) Table(ctx context.Context, mode mvcc.Mode, w *mvcc.Watch) (*etcd.Table, error) {
	if mode == mvcc.Stale {
		return l.uncertainStore.Table(ctx, mode, w)
	}
	return etcd.NewTable(), nil
}

func TestLockIsConfirmedByAQuorum(t *testing.T) {
	withRig(t, func(r *rig) {
		r.write(put("n/own", 0))
		s, lost := &server{running: r.Context(), Store: laggingStore{uncertainStore{rig: r}}, Cluster: r, Port: r, Budget: testBudget()}, errors.New("lost")
		if _, _, err := s.awaitTurn(r.Context(), "n", &etcd.Version{Key: "n/own", CreateRevision: 2}, lost); err != lost {
			t.Errorf("got %v for a key that has expired", err)
		}
	})
}

func TestLockIsConfirmedAfterAWait(t *testing.T) {
	withRig(t, func(r *rig) {
		r.write(put("n/holder", 0))
		r.write(put("n/own", 0))
		time.AfterFunc(time.Second, func() { r.write(deleteKey("n/holder")) })
		s, lost := &server{running: r.Context(), Store: laggingStore{uncertainStore{rig: r}}, Cluster: r, Port: r, Budget: testBudget()}, errors.New("lost")
		if _, waited, err := s.awaitTurn(r.Context(), "n", &etcd.Version{Key: "n/own", CreateRevision: 3}, lost); !waited || err != lost {
			t.Errorf("got %v for a key that has expired; waited: %v", err, waited)
		}
	})
}

// electingStore simulates a leader election. It calls fail before each read, and fails the read if
// fail returns an error.
type electingStore struct {
	*rig
	fail func() error
}

func (e electingStore) Table(context.Context, mvcc.Mode, *mvcc.Watch) (*etcd.Table, error) {
	return e.table.Load(), e.fail()
}

func TestLockConfirmationOutlastsAnElection(t *testing.T) {
	withRig(t, func(r *rig) {
		r.write(put("n/own", 0))
		s := &server{running: r.Context(), Store: electingStore{r, failWith(mvcc.NoLeader, mvcc.NotReady)}, Cluster: r, Port: r, Budget: testBudget()}
		if _, _, err := s.awaitTurn(r.Context(), "n", &etcd.Version{Key: "n/own", CreateRevision: 2}, errSessionExpired); err != nil {
			r.t.Error(err)
		}
	})
}

// Lock must keep the gRPC code of a temporary failure, because clients use the code to decide
// whether to retry.
func TestLockKeepsTheCodeOfTemporaryFailures(t *testing.T) {
	if temporary := (&mvcc.Error{Code: mvcc.NoLeader}); !errors.Is(lockError(temporary), temporary) {
		t.Errorf("got %v without a leader", lockError(temporary))
	}
	if got, want := lockError(etcd.ErrEmptyKey), status.Error(codes.Unknown, rpctypes.ErrEmptyKey.Error()); !errors.Is(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
