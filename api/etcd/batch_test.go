package etcd

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/peer"

	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv/etcd"
)

// batchFailingStore fails each batch, and counts the operations that it receives.
type batchFailingStore struct {
	*rig
	code           mvcc.Code
	alone, batched atomic.Int64
}

func (b *batchFailingStore) Limited() bool { return false }

func (b *batchFailingStore) ApplyBatch(_ context.Context, o mvcc.WriteOptions, c *etcd.Batch) (*etcd.Batched, error) {
	if o.Origin.Address == "" {
		b.t.Error("the batch has no client address")
	}
	b.batched.Add(int64(len(c.Ops)))
	return nil, &mvcc.Error{Code: b.code}
}

func (b *batchFailingStore) Apply(context.Context, mvcc.WriteOptions, any) (*etcd.Result, error) {
	b.alone.Add(1)
	time.Sleep(time.Millisecond) // so that the next writes share a batch
	return new(etcd.Result), nil
}

func TestBatchIsRepeatedOnlyIfItHadNoEffect(t *testing.T) {
	const writes = 50
	for code, repeated := range map[mvcc.Code]bool{mvcc.Timeout: false, mvcc.Internal: false, mvcc.Denied: true, mvcc.DiskFull: true, mvcc.Expired: true, mvcc.RetryLater: true} {
		withRig(t, func(r *rig) {
			store, ctx := &batchFailingStore{rig: r, code: code}, peer.NewContext(r.Context(), &peer.Peer{Addr: &client{address: "192.0.2.1:1"}})
			s := &server{Store: store, Cluster: r, Port: r, Budget: testBudget()}
			s.writes.Send = func(token string, writes []queuedWrite) ([]writeOutcome, error) {
				return s.sendBatch(ctx, token, writes)
			}
			var failed atomic.Int64
			var calls sync.WaitGroup
			for range writes {
				calls.Go(func() {
					if _, err := s.write(ctx, put("key", 1), 1); mvcc.CodeOf(err) == code {
						failed.Add(1)
					}
				})
			}
			calls.Wait()
			want := store.batched.Load()
			if repeated {
				want = 0
			}
			if store.batched.Load() == 0 || failed.Load() != want || store.alone.Load() != writes-want {
				r.t.Errorf("code %v: of %d writes, %d were batched, %d were sent alone, and %d failed", code, writes, store.batched.Load(), store.alone.Load(), failed.Load())
			}
		})
	}
}
