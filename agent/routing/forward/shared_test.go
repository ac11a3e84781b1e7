package forward

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv"
)

// countingCaller is a fake Caller that responds to each query with the count of queries so far.
type countingCaller struct {
	deafCaller
	asked *atomic.Uint64
}

func (c countingCaller) Query(ctx context.Context, _ string, _ *rpc.QueryRequest, each func(rpc.Reply) error) error {
	n := c.asked.Add(1)
	time.Sleep(100 * time.Microsecond) // in virtual time
	if err := ctx.Err(); err != nil {
		return err
	}
	body, err := state.EncodeQueryResult(&kv.Entry{Key: "k", ModifyIndex: n})
	if err != nil {
		return err
	}
	return each(rpc.Reply{Meta: mvcc.Meta{Index: n}, Body: body})
}

// TestClientAgentSharesQuestions has many clients of one agent read the same key. Their reads must
// share RPCs, and no client may get a result from before its request. Reads of different keys, and
// blocking queries, share nothing.
func TestClientAgentSharesQuestions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		asked := new(atomic.Uint64)
		r := newStore(twoServers{}, time.Second)
		r.Calls = countingCaller{asked: asked}
		const who, times = 16, 20
		together := func(o func(i int) mvcc.ReadOptions, key func(i int) string) int {
			began := asked.Load()
			var group sync.WaitGroup
			for i := range who {
				group.Go(func() {
					for range times {
						before := asked.Load()
						value, meta, err := r.Read(t.Context(), o(i), &kv.Get{Key: key(i)})
						if err != nil || value.(*kv.Entry).ModifyIndex <= before || meta.Index != value.(*kv.Entry).ModifyIndex {
							t.Errorf("an answer of %v, %+v to a question of %d, %v", value, meta, before, err)
						}
					}
				})
			}
			group.Wait()
			synctest.Wait()
			return int(asked.Load() - began)
		}
		plain := func(int) mvcc.ReadOptions { return mvcc.ReadOptions{} }
		one := func(int) string { return "k" }
		own := func(i int) string { return fmt.Sprint("k", i) }
		if n := together(plain, one); n > times+3 {
			t.Errorf("%d who read one key %d times asked the servers %d times", who, times, n)
		}
		for name, n := range map[string]int{
			"other keys":         together(plain, own),
			"other consistency":  together(func(i int) mvcc.ReadOptions { return mvcc.ReadOptions{Mode: mvcc.Stale, MaxStale: time.Duration(i)} }, one),
			"other tokens":       together(func(i int) mvcc.ReadOptions { return mvcc.ReadOptions{Token: fmt.Sprint(i)} }, one),
			"an oversized token": together(func(int) mvcc.ReadOptions { return mvcc.ReadOptions{Token: strings.Repeat("x", maxSharedQuery)} }, one),
			"waits for a change": together(func(int) mvcc.ReadOptions { return mvcc.ReadOptions{Index: 1, Wait: time.Second} }, one),
		} {
			if n != who*times {
				t.Errorf("%s: the servers were asked %d times, want %d", name, n, who*times)
			}
		}
	})
}
