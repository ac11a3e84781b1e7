package etcd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv/etcd"
)

// Each client that competes for a lock or an election creates the key NAME/LEASE, and the oldest
// key wins. The lock recipes in etcd's client libraries use the same keys, so a lock taken through
// this service and a lock taken by such a recipe exclude each other.

// Clients recognize these errors by their exact message.
var (
	errSessionExpired = status.Error(codes.Unknown, "mutex: session is expired")
	errNotLeader      = status.Error(codes.Unknown, "election: not leader")
	errNoLeader       = status.Error(codes.Unknown, "election: no leader")
	errNoLeaderKey    = status.Error(codes.Unknown, `"leader" field must be provided`)
)

// lockError changes the gRPC code of the table's errors to Unknown, as etcd's Lock and Election
// services do. Temporary failures and denials keep their codes, because clients use those codes to
// decide whether to retry or authenticate.
func lockError(err error) error {
	if coded, ok := errors.AsType[*mvcc.Error](err); ok && etcdErrors[*coded] != nil {
		err = etcdErrors[*coded]
	} else if !errors.Is(err, rpctypes.ErrGRPCRequestTooLarge) {
		return err
	}
	return status.Error(codes.Unknown, status.Convert(err).Message())
}

func (s *server) lock(ctx context.Context, r lockMessage) (lockMessage, error) {
	own, revision, err := s.contend(ctx, r.text("name"), r.field("lease").Int(), nil, errSessionExpired)
	if err != nil {
		return lockMessage{}, err
	}
	return newLockMessage("LockResponse", s.header(revision), own.Key), nil
}

func (s *server) unlock(ctx context.Context, r lockMessage) (lockMessage, error) {
	response, err := s.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: r.field("key").Bytes()})
	if err != nil {
		return lockMessage{}, err
	}
	return newLockMessage("HeaderResponse", response.Header), nil
}

func (s *server) campaign(ctx context.Context, r lockMessage) (lockMessage, error) {
	value := append([]byte{}, r.field("value").Bytes()...)
	own, _, err := s.contend(ctx, r.text("name"), r.field("lease").Int(), value, errNotLeader)
	if err != nil {
		return lockMessage{}, err
	}
	return newLockMessage("CampaignResponse", s.header(own.ModRevision), newLockMessage("LeaderKey", r.text("name"), own.Key, own.CreateRevision, own.Lease).Interface()), nil
}

func (s *server) proclaim(ctx context.Context, r lockMessage) (lockMessage, error) {
	return s.asLeader(ctx, r, errNotLeader, func(key string, lease int64) (etcd.Op, error) {
		lease, err := s.leaseOrNew(ctx, lease)
		return etcd.Op{Put: &etcd.Put{Key: key, Value: r.field("value").Bytes(), Lease: lease}}, err
	})
}

func (s *server) resign(ctx context.Context, r lockMessage) (lockMessage, error) {
	return s.asLeader(ctx, r, nil, func(key string, _ int64) (etcd.Op, error) { return deleteKey(key), nil })
}

// asLeader executes the operation that build returns, provided that the election leader's key in
// the request still exists. Otherwise it returns the error lost, or succeeds without a change if
// lost is nil. Unlike etcd, it grants no lease for a Resign request that has none, because nothing
// would refer to that lease.
func (s *server) asLeader(ctx context.Context, r lockMessage, lost error, build func(key string, lease int64) (etcd.Op, error)) (lockMessage, error) {
	leader := lockMessage{r.field("leader").Message()}
	if !leader.IsValid() {
		return lockMessage{}, errNoLeaderKey
	}
	key := leader.text("key")
	op, err := build(key, leader.field("lease").Int())
	if err != nil {
		return lockMessage{}, err
	}
	result, err := s.writeOp(ctx, ifCreated(key, leader.field("rev").Int(), op), r.Interface())
	if err != nil {
		return lockMessage{}, err
	}
	if !result.Succeeded && lost != nil {
		return lockMessage{}, lost
	}
	return newLockMessage("HeaderResponse", s.header(result.Revision)), nil
}

// leaseOrNew returns lease, or grants a new lease if lease is zero. Without a lease, the key of a
// lock or an election could remain forever.
func (s *server) leaseOrNew(ctx context.Context, lease int64) (int64, error) {
	if lease != 0 {
		return lease, nil
	}
	granted, err := s.LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: defaultLockTTL})
	return granted.GetID(), err
}

func (s *server) leader(ctx context.Context, r lockMessage) (lockMessage, error) {
	result, err := s.readOp(ctx, oldest(r.text("name")), false)
	if err != nil {
		return lockMessage{}, err
	}
	if len(result.Versions) == 0 {
		return lockMessage{}, errNoLeader
	}
	return newLockMessage("LeaderResponse", s.header(result.Revision), keyValue(result.Versions[0])), nil
}

// observe implements the Observe call of the Election service. It sends the key of the election's
// leader whenever the leader or its value changes.
//
// observe reads the key that is now the oldest, instead of replaying the history. Unlike etcd, it
// can therefore skip the last values of a leader that was replaced before they were read.
func (s *server) observe(stream grpc.ServerStream) error {
	ctx, r := stream.Context(), newLockMessage("LeaderRequest")
	if err := stream.RecvMsg(r.Interface()); err != nil {
		return err
	}
	var changes mvcc.Watch
	defer changes.Reset()
	query, sent := oldest(r.text("name")), new(etcd.Version)
	// step sends the changes since the last step, and waits for the next.
	step := func(mode mvcc.Mode) error {
		m, release := s.monitor(ctx)
		defer release()
		changes.Reset()
		t, err := s.tableFor(ctx, mode, query, &changes)
		if err != nil {
			return err
		}
		result, err := t.Read(&etcd.Read{Op: query})
		if err != nil {
			return err
		}
		t.Watch(query.Range.Span, &changes)
		var unsent []*etcd.Version
		for _, v := range result.Versions {
			for ; v != nil && (v.CreateRevision != sent.CreateRevision || v.ModRevision > sent.ModRevision); v = t.Previous(v) {
				if unsent = append(unsent, v); v.CreateRevision != sent.CreateRevision {
					// For a new leader, send only the current value. Its earlier values may date
					// from before it led.
					break
				}
			}
		}
		for _, sent = range slices.Backward(unsent) {
			if err := stream.SendMsg(newLockMessage("LeaderResponse", s.header(result.Revision), keyValue(sent)).Interface()); err != nil {
				return err
			}
		}
		return s.await(ctx, m, &changes)
	}
	err := step(mvcc.Consistent)
	for err == nil {
		err = step(mvcc.Stale)
	}
	return err
}

// contend enters the caller into the queue for a lock or an election, and waits until the caller's
// key is the oldest. It creates the key if necessary. For an existing key, it updates the value
// unless value is nil.
//
// If the key is deleted during the wait, contend returns the error lost at once, because a
// candidate without a key cannot be the leader. etcd instead keeps such a call waiting, and later
// reports that it has won.
//
// Two calls with the same name and lease use the same key. A failed call therefore deletes the key
// only if it cannot be a lock that the other call holds. Otherwise the key stays until the client
// repeats the call and unlocks, or until its lease expires, as in etcd.
func (s *server) contend(ctx context.Context, name string, lease int64, value []byte, lost error) (own *etcd.Version, revision int64, err error) {
	release, err := s.admitOpenCall(ctx)
	if err != nil {
		return nil, 0, err
	}
	defer release()
	if lease, err = s.leaseOrNew(ctx, lease); err != nil {
		return nil, 0, err
	}
	key := fmt.Sprintf("%s/%x", name, lease)
	put, get := etcd.Op{Put: &etcd.Put{Key: key, Value: value, Lease: lease}}, etcd.Op{Range: &etcd.Range{Span: etcd.Span{Key: key}}}
	enter := ifCreated(key, 0, put, get)
	// Write the key even if it exists, to change its mod revision. The client keeps its place in
	// the queue. An earlier call with the same lease that gives up deletes the key only if it is
	// unmodified, and so cannot release this call's lock. etcd writes the key only if its value has
	// changed.
	enter.Txn.Else = []etcd.Op{{Put: &etcd.Put{Key: key, Value: value, Lease: lease, KeepValue: value == nil}}, get}
	result, err := s.writeWithRetry(ctx, enter, &pb.PutRequest{Key: []byte(key), Value: value})
	if err != nil {
		return nil, 0, err
	}
	own = result.Results[1].Versions[0]
	revision, waited, err := s.awaitTurn(ctx, name, own, lost)
	// Delete the key only if this call created it, or saw it wait behind another key. Any other key
	// may be a lock that the client already holds through another call.
	if err != nil && (result.Succeeded || waited) {
		s.abandon(context.WithoutCancel(ctx), own)
	}
	return own, revision, err
}

// abandon deletes the key of a call that has stopped waiting. If the deletion fails, the key
// remains until its lease expires.
//
// If the client's ACL token has been deleted meanwhile, the deletion with that token is denied.
// abandon then uses [etcd.Abandon], which needs no permission.
func (s *server) abandon(ctx context.Context, own *etcd.Version) {
	c := &etcd.Abandon{Key: own.Key, CreateRevision: own.CreateRevision, ModRevision: own.ModRevision}
	if _, err := s.apply(ctx, c.Write()); mvcc.CodeOf(err) == mvcc.Denied {
		_, _ = s.Store.Apply(ctx, mvcc.WriteOptions{Origin: s.origin(ctx)}, c)
	}
}

// writeWithRetry executes an idempotent write, and retries it while its outcome is unknown. It
// gives up when ctx is done, or when the call requires a leader and the cluster has had none for
// too long.
func (s *server) writeWithRetry(ctx context.Context, op etcd.Op, request *pb.PutRequest) (*etcd.Result, error) {
	// Wait for the result even if the call is canceled. If the write has created a key, the caller
	// must know, so that it can delete the key.
	writing := s.Store.Detach(ctx)
	for unknown, checkLeader := false, s.leaderCheck(ctx); ; {
		pause := time.After(pollInterval)
		result, err := s.writeOp(writing, op, request)
		switch code := mvcc.CodeOf(err); {
		case code == mvcc.Timeout:
			unknown = true
		case !unknown || (code != mvcc.NoLeader && code != mvcc.NotReady):
			return result, err
		}
		select {
		case <-pause:
		case <-ctx.Done():
		}
		if ctx.Err() != nil || checkLeader() != nil {
			return nil, rpctypes.ErrGRPCTimeout
		}
	}
}

// awaitTurn waits until own, the caller's key, is the oldest key of the lock or election. It then
// confirms with a linearizable read that own still exists. It keeps waiting across changes of the
// Raft leader. waited reports whether an older key was ever seen ahead of own.
//
// It watches only own and the key directly ahead of it, so the release of a lock does not wake the
// whole queue.
func (s *server) awaitTurn(ctx context.Context, name string, own *etcd.Version, lost error) (revision int64, waited bool, err error) {
	var changes mvcc.Watch
	defer changes.Reset()
	previous := oldest(name)
	previous.Range.Order, previous.Range.MaxCreate = etcd.Descending, own.CreateRevision-1
	var ahead *etcd.Version // the key directly ahead of own in the queue
	exists := func(t *etcd.Table, v *etcd.Version) bool {
		now, _, _ := t.Key(&etcd.KeyQuery{Key: v.Key}, &changes)
		return now != nil && now.CreateRevision == v.CreateRevision
	}
	mode, checkLeader := mvcc.Stale, s.leaderCheck(ctx)
	// step examines the queue once, and reports whether the caller has won. If an older key is
	// ahead, step waits for a change before it returns.
	step := func() (turn bool, err error) {
		m, release := s.monitor(ctx)
		defer release()
		changes.Reset()
		t, err := s.tableFor(ctx, mode, previous, &changes)
		switch code := mvcc.CodeOf(err); {
		case code == mvcc.NoLeader || code == mvcc.NotReady:
			backoff.Sleep(ctx, pollInterval)
			return false, cmp.Or(ctx.Err(), checkLeader())
		case err != nil:
			return false, err
		case !exists(t, own):
			return false, lost
		case ahead == nil || !exists(t, ahead):
			// Look for the key directly ahead of the caller's key. That scans the queue, so do it
			// only at the start, and whenever the key ahead has disappeared.
			result, err := t.Read(&etcd.Read{Op: previous})
			if err != nil {
				return false, err
			}
			if len(result.Versions) == 0 {
				turn, mode, revision = mode == mvcc.Consistent, mvcc.Consistent, result.Revision
				return turn, nil
			}
			ahead = result.Versions[0]
			t.Watch(etcd.Span{Key: ahead.Key}, &changes)
		}
		waited = true
		err = s.await(ctx, m, &changes)
		checkLeader = s.leaderCheck(ctx)
		return false, err
	}
	for turn := false; !turn && err == nil; {
		turn, err = step()
	}
	return revision, waited, err
}

// tableFor checks that the caller may execute the read op. It returns the table, on which the
// caller can then execute op and watch for changes.
func (s *server) tableFor(ctx context.Context, mode mvcc.Mode, op etcd.Op, w *mvcc.Watch) (*etcd.Table, error) {
	token, err := s.token(ctx)
	if err == nil {
		err = s.Store.Authorize(token, &etcd.Read{Op: op})
	}
	if err != nil {
		return nil, err
	}
	return s.Store.Table(ctx, mode, w)
}

func oldest(name string) etcd.Op {
	return etcd.Op{Range: &etcd.Range{Span: etcd.PrefixSpan(name + "/"), SortBy: etcd.FieldCreate, Order: etcd.Ascending, Limit: 1}}
}

func deleteKey(key string) etcd.Op { return etcd.Op{Delete: &etcd.Delete{Span: etcd.Span{Key: key}}} }

func ifCreated(key string, revision int64, then ...etcd.Op) etcd.Op {
	return etcd.Op{Txn: &etcd.Transaction{If: []etcd.Compare{{Span: etcd.Span{Key: key}, Field: etcd.FieldCreate, Number: revision}}, Then: then}}
}
