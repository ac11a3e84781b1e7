package etcd

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
)

func TestBatchMatchesSingleWrites(t *testing.T) {
	random, batched, single := rand.New(rand.NewPCG(1, 2)), newStore(), newStore()
	key := func() Span { return Span{Key: fmt.Sprint(random.IntN(4))} }
	simple := func() Op {
		return []Op{
			put(key().Key, "v"), del(key()), {Range: &Range{Span: key()}}, {Put: &Put{Key: key().Key, Lease: 9}},
			{Put: &Put{Key: key().Key, KeepValue: true, Previous: true}},
		}[random.IntN(5)]
	}
	for range 300 {
		c := &Batch{Quota: single.quota}
		for range 8 {
			c.Ops = append(c.Ops, simple(), Op{Txn: &Transaction{
				If: []Compare{{Span: key(), Field: FieldVersion, Number: random.Int64N(2)}}, Then: []Op{simple()}, Else: []Op{simple()},
			}})
		}
		equal(t, "check", c.Validate(), nil)
		x := batched.Txn(nil, 0, 0)
		out := must(x.Batch(c))
		batched.Table = x.Commit()
		for i, op := range c.Ops {
			x := single.Txn(nil, 0, 0)
			want, err := x.Write(&Write{Op: op, Quota: c.Quota})
			if err == nil {
				single.Table = x.Commit()
			}
			if got := out.Outcomes[i]; err == nil && (got.Err != nil || !reflect.DeepEqual(&got.Result, want)) || err != nil && (got.Err == nil || !errors.Is(got.Err, err)) {
				t.Fatalf("operation %d: got %+v, want %+v, %v", i, got, want, err)
			}
		}
	}
	equal(t, "history", slices.Collect(batched.Changes(0)), slices.Collect(single.Changes(0)))
}

func TestBatchStopsAtLargeResults(t *testing.T) {
	s := newStore()
	must(s.write(put("a", strings.Repeat("v", maxBatchedBytes/2))))
	out := must(s.Txn(nil, 0, 0).Batch(&Batch{Ops: slices.Repeat([]Op{{Range: &Range{Span: Span{Key: "a"}}}}, 5)}))
	equal(t, "outcomes", len(out.Outcomes), 2)
	if (&Batch{Ops: []Op{then(put("a", ""), put("b", ""))}}).Validate() == nil {
		t.Error("a batch took a transaction with two writes")
	}
}
