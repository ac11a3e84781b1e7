package e2e

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"
)

const (
	etcdLeaseTTL    = 2 * time.Second
	etcdCallTimeout = 5 * time.Second
	// etcdFaultPace is the interval between the requests of each client in the fault tests.
	etcdFaultPace = 25 * time.Millisecond
)

// etcdWorkload runs transactions, watches, leases and compactions at every agent, and records the results.
// Any request may fail.
type etcdWorkload struct {
	t                 *testing.T
	conns             []*grpc.ClientConn
	began             time.Time
	writers, watchers loopGroup

	mu sync.Mutex
	etcdHistory
	logged, compacting      int64   // the last revision in the log, and the highest requested compaction
	writes, watched         []int64 // by agent: acknowledged writes, and the revision that its watcher has reached
	expiries, cancellations int
}

// loopGroup repeats functions until it is stopped.
type loopGroup struct {
	cancels []context.CancelFunc
	running sync.WaitGroup
}

func (g *loopGroup) every(interval time.Duration, step func(context.Context)) {
	ctx, cancel := context.WithCancel(context.Background())
	g.cancels = append(g.cancels, cancel)
	g.running.Go(func() {
		for tick := time.Tick(interval); ctx.Err() == nil; <-tick {
			step(ctx)
		}
	})
}

func (g *loopGroup) stop() {
	for _, cancel := range g.cancels {
		cancel()
	}
	g.running.Wait()
}

// startEtcdWorkload starts clients that each send a request once per pace.
func startEtcdWorkload(t *testing.T, addresses []string, pace time.Duration) *etcdWorkload {
	w := &etcdWorkload{t: t, began: time.Now(), logged: 1, writes: make([]int64, len(addresses)), watched: make([]int64, len(addresses))}
	w.leases = map[string]time.Duration{}
	redial := grpc.ConnectParams{Backoff: backoff.Config{BaseDelay: time.Second / 10, Multiplier: 1, MaxDelay: time.Second}, MinConnectTimeout: etcdCallTimeout}
	for _, address := range addresses {
		conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithConnectParams(redial))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })
		w.conns = append(w.conns, conn)
	}
	t.Cleanup(w.watchers.stop)
	t.Cleanup(w.writers.stop)
	for agent := range w.conns {
		w.writers.every(pace, func(ctx context.Context) { w.update(ctx, agent) })
		// Read in a separate loop, so that a server is still tested with reads while its writes
		// hang.
		w.writers.every(pace, func(ctx context.Context) { w.transact(ctx, agent, etcdTxn{}, 0) })
		w.writers.every(pace, func(ctx context.Context) { w.holdLease(ctx, agent) })
		w.watchers.every(pace, func(ctx context.Context) { w.watch(ctx, agent, &w.watched[agent]) })
	}
	w.writers.every(time.Second/2, w.compact)
	w.watchers.every(pace, func(ctx context.Context) { // the watcher that writes the log keeps changing agents
		ctx, cancel := context.WithTimeout(ctx, rand.N(time.Second))
		defer cancel()
		w.watch(ctx, rand.N(len(w.conns)), &w.logged)
	})
	return w
}

func (w *etcdWorkload) locked(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

// update reads the keys at the current or a past revision, then puts two keys and deletes a third
// in one transaction. The transaction is often conditional on a key being unchanged since the read.
func (w *etcdWorkload) update(ctx context.Context, agent int) {
	var read etcdTxn
	if rand.N(4) == 0 {
		w.locked(func() { read.readAt = w.compacting + rand.N(w.logged-w.compacting+1) })
	}
	seen, keys := w.transact(ctx, agent, read, 0).read, rand.Perm(6)
	x := etcdTxn{puts: []string{fmt.Sprint(keys[0]), fmt.Sprint(keys[1])}, delete: fmt.Sprint(keys[2])}
	if len(seen) > 0 && rand.N(3) > 0 {
		x.guard = seen[rand.N(len(seen))]
	}
	w.transact(ctx, agent, x, 0)
}

func (w *etcdWorkload) transact(ctx context.Context, agent int, x etcdTxn, lease int64) etcdTxn {
	ctx, cancel := context.WithTimeout(ctx, etcdCallTimeout)
	defer cancel()
	x.value, x.sent = fmt.Sprint(rand.Uint64()), time.Since(w.began)
	if r, err := sendEtcdTxn(ctx, pb.NewKVClient(w.conns[agent]), x.request(lease)); err == nil {
		x.returned, x.revision, x.wrote = time.Since(w.began), r.Header.Revision, r.Succeeded && len(x.puts) > 0
		for _, kv := range r.Responses[len(r.Responses)-1].GetResponseRange().Kvs {
			x.read = append(x.read, newEtcdEvent(kv))
		}
	}
	w.locked(func() {
		w.txns = append(w.txns, x)
		if x.wrote {
			w.writes[agent]++
		}
	})
	return x
}

// sendEtcdTxn sends a transaction. If the transaction only reads, it is sent as a plain range
// request half of the time, so that both calls are tested.
func sendEtcdTxn(ctx context.Context, kv pb.KVClient, r *pb.TxnRequest) (*pb.TxnResponse, error) {
	if len(r.Success) > 1 || rand.N(2) == 0 {
		return kv.Txn(ctx, r)
	}
	got, err := kv.Range(ctx, r.Success[0].GetRequestRange())
	return &pb.TxnResponse{Header: got.GetHeader(), Responses: []*pb.ResponseOp{{Response: &pb.ResponseOp_ResponseRange{ResponseRange: got}}}}, err
}

func (x *etcdTxn) request(lease int64) *pb.TxnRequest {
	read := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, Revision: x.readAt}}}
	r := &pb.TxnRequest{Failure: []*pb.RequestOp{read}}
	if x.guard.key != "" {
		r.Compare = []*pb.Compare{{Key: []byte(x.guard.key), Target: pb.Compare_MOD, TargetUnion: &pb.Compare_ModRevision{ModRevision: x.guard.revision}}}
	}
	for _, key := range x.puts {
		r.Success = append(r.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte(key), Value: []byte(x.value), Lease: lease}}})
	}
	if x.delete != "" {
		r.Success = append(r.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: []byte(x.delete)}}})
	}
	r.Success = append(r.Success, read)
	return r
}

func newEtcdEvent(kv *mvccpb.KeyValue) etcdEvent {
	return etcdEvent{kv.ModRevision, string(kv.Key), string(kv.Value)}
}

// holdLease creates a leased key, renews the lease for a random time and abandons it.
func (w *etcdWorkload) holdLease(ctx context.Context, agent int) {
	ctx, cancel := context.WithTimeout(ctx, rand.N(3*etcdLeaseTTL))
	defer cancel()
	client, sent := pb.NewLeaseClient(w.conns[agent]), time.Since(w.began)
	lease, err := client.LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: int64(etcdLeaseTTL.Seconds())})
	if err != nil {
		return
	}
	key := fmt.Sprint("lease/", lease.ID)
	promise := func() { w.leases[key] = sent + etcdLeaseTTL }
	w.locked(promise)
	w.transact(ctx, agent, etcdTxn{puts: []string{key}}, lease.ID)
	for tick := time.Tick(etcdLeaseTTL / 8); ctx.Err() == nil; <-tick {
		sent = time.Since(w.began)
		stream, err := client.LeaseKeepAlive(ctx)
		if err != nil || stream.Send(&pb.LeaseKeepAliveRequest{ID: lease.ID}) != nil {
			continue
		}
		if r, err := stream.Recv(); err == nil && r.TTL > 0 {
			w.locked(promise)
		}
	}
}

// compact compacts the store up to the last revision in w.log. The watcher that fills w.log
// therefore loses no event, but watchers at unavailable agents can fall behind the compaction.
func (w *etcdWorkload) compact(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	var r pb.CompactionRequest
	w.locked(func() { w.compacting, r.Revision = w.logged, w.logged })
	_, _ = pb.NewKVClient(w.conns[rand.N(len(w.conns))]).Compact(ctx, &r)
}

// watch resumes a watch of all keys after the revision *seen, which only this goroutine changes.
func (w *etcdWorkload) watch(ctx context.Context, agent int, seen *int64) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	create := &pb.WatchCreateRequest{Key: []byte{0}, RangeEnd: []byte{0}, StartRevision: *seen + 1}
	stream, err := pb.NewWatchClient(w.conns[agent]).Watch(ctx)
	if err != nil || stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}) != nil {
		return
	}
	for {
		r, err := stream.Recv()
		if err != nil {
			return
		}
		w.locked(func() { w.record(r, seen) })
		if r.Canceled {
			return
		}
		if r.Created || rand.N(8) == 0 {
			_ = stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}}) // Recv returns the error
		}
	}
}

func (w *etcdWorkload) record(r *pb.WatchResponse, seen *int64) {
	if r.Canceled {
		if r.CompactRevision <= *seen+1 || r.CompactRevision > w.compacting {
			w.t.Errorf("a watch at revision %d was canceled after compactions up to %d: %v", *seen, w.compacting, r)
		}
		*seen = max(*seen, r.CompactRevision-1)
		w.cancellations++
	}
	if r.Canceled || r.Created {
		return
	}
	b := etcdBatch{from: *seen + 1, through: r.Header.Revision, received: time.Since(w.began)}
	for _, event := range r.Events {
		e := newEtcdEvent(event.Kv)
		b.events, b.through = append(b.events, e), e.revision
		if seen == &w.logged {
			w.log = append(w.log, e)
			if _, leased := w.leases[e.key]; leased && e.value == "" {
				w.expiries++
			}
		}
	}
	w.batches, *seen = append(w.batches, b), max(*seen, b.through)
}
