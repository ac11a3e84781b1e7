package etcd

import (
	"slices"

	"github.com/muster-sd/muster/internal/mvcc"
)

// Batch is the command that executes the operations of several clients in one Raft log entry. Each
// operation is executed like a separate [Write], and must satisfy [Op.Batchable]. The command
// returns a [Batched].
type Batch struct {
	Ops []Op `codec:"Ops"`
	// Quota is the size limit of the store in bytes, which the leader copies from its
	// configuration.
	Quota int64 `codec:"Quota"`
}

// Batched holds the outcomes of a [Batch], in the order of its operations. If the results grow too
// large, the remaining operations are not executed, and Outcomes is shorter than [Batch.Ops].
type Batched struct {
	Outcomes []Outcome `codec:"Outcomes"`
}

// Outcome is the result or the error of an operation.
type Outcome struct {
	Result Result      `codec:"Result"`
	Err    *mvcc.Error `codec:"Err,omitempty"`
}

// Batchable reports whether o may be part of a [Batch]: it must read only single keys, and write at
// most one key. Such an operation cannot fail after it has changed something, so its failure needs
// no rollback.
func (o Op) Batchable() bool {
	t := o.Txn
	if t == nil {
		return o.onOneKey()
	}
	single := func(branch []Op) bool { return len(branch) == 0 || (len(branch) == 1 && branch[0].onOneKey()) }
	return single(t.Then) && single(t.Else) && !slices.ContainsFunc(t.If, func(c Compare) bool { return !c.Span.Single() })
}

func (o Op) onOneKey() bool {
	return o.Put != nil || (o.Delete != nil && o.Delete.Span.Single()) || (o.Range != nil && o.Range.Span.Single() && o.Range.Revision <= 0)
}

// Puts reports whether any branch of o has a put.
func (o Op) Puts() bool {
	return o.Put != nil || (o.Txn != nil && (slices.ContainsFunc(o.Txn.Then, Op.Puts) || slices.ContainsFunc(o.Txn.Else, Op.Puts)))
}

// Validate validates c without reading the store.
func (c *Batch) Validate() error {
	for _, o := range c.Ops {
		if err := o.Validate(); err != nil {
			return err
		}
		if !o.Batchable() {
			return invalid("an operation of the batch has a range or several writes")
		}
	}
	return nil
}

// Batch executes the operations of c in order. Each operation that writes gets its own revision.
func (x *Txn) Batch(c *Batch) (*Batched, error) {
	x.next.Quota = c.Quota
	out, base := &Batched{Outcomes: make([]Outcome, 0, len(c.Ops))}, *x.base
	revision, bytes := x.next.Revision, 0
	for i := 0; i < len(c.Ops) && bytes < maxBatchedBytes; i++ {
		base.keyIndex, x.position = x.keys(), 0
		e := executor{base: &base, txn: x, noSpace: x.checkSpace()}
		var o Outcome
		if err := e.execute(c.Ops[i], &o.Result); err != nil {
			coded, ok := err.(*mvcc.Error)
			// Abort the whole batch if the operation has failed after it wrote something, because
			// that write cannot be undone alone. The limit on the size of requests should make this
			// impossible.
			if !ok || x.position > 0 {
				return nil, err
			}
			o = Outcome{Err: coded}
		}
		out.Outcomes, bytes = append(out.Outcomes, o), bytes+e.bytes
	}
	if x.next.Revision > revision {
		x.save()
	}
	return out, nil
}
