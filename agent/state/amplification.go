package state

import (
	"fmt"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv"
)

// repeatBudget limits how often one response may repeat the same rows. Without it, a small request
// that names the same rows many times could produce a response many times larger than the state.
//
// The repeated rows may be as large as the distinct rows, plus [maxRepeatedBytes], so every row can
// always appear twice. A nil budget is unlimited.
type repeatBudget struct {
	seen   map[rowVersion]bool
	excess int // bytes of repeated rows minus bytes of distinct rows
}

// rowVersion identifies a row within a response.
type rowVersion struct {
	row    any // comparable, usually a pointer
	index  uint64
	before bool
}

// newRepeatBudget returns the budget for a request with the given number of reads. It returns nil,
// which is unlimited, for up to two reads, because they cannot return a row more than twice.
func newRepeatBudget(reads int) *repeatBudget {
	if reads <= 2 {
		return nil
	}
	return &repeatBudget{seen: map[rowVersion]bool{}}
}

func (b *repeatBudget) add(id rowVersion, row any) {
	if b.seen[id] {
		b.excess += QueryResultSize(row)
		return
	}
	b.seen[id] = true
	b.excess -= QueryResultSize(row)
}

// addResults charges the results of one transaction operation to the budget, and reports whether
// the response is still within the limit.
func (b *repeatBudget) addResults(results []health.TxnResult) bool {
	if b == nil {
		return true
	}
	for _, r := range results {
		var row any = r
		b.add(rowVersion{row: row}, row)
	}
	return b.excess <= maxRepeatedBytes
}

// addSteps charges the changes of one target of a change stream to the budget, and reports whether
// the response is still within the limit.
func (b *repeatBudget) addSteps(steps []health.Step) bool {
	if b == nil {
		return true
	}
	for i := range steps {
		s := &steps[i]
		b.addRows(&s.Before, s.Index, true)
		b.addRows(&s.After, s.Index, false)
	}
	return b.excess <= maxRepeatedBytes
}

func (b *repeatBudget) addRows(r *health.Rows, index uint64, before bool) {
	for _, e := range r.Keys {
		b.add(rowVersion{e, index, before}, e)
	}
	for _, n := range r.Nodes {
		b.add(rowVersion{n, index, before}, n)
	}
	for _, in := range r.Instances {
		b.add(rowVersion{*in, index, before}, in)
	}
	for i, e := range r.Entries {
		// Identify the instance by node and ID. Its pointer can differ between reads, because
		// applying a traffic policy copies the instance.
		b.add(rowVersion{rowKey{e.Service.Node, e.Service.ID}, index, before}, &r.Entries[i])
	}
	for i, s := range r.Services {
		b.add(rowVersion{s.Name, index, before}, &r.Services[i])
	}
}

// repeatError returns the error for a response that exceeds its [repeatBudget]. The message omits
// the actual size, because that size includes rows that the caller may not be allowed to read.
func repeatError(code mvcc.Code, what string, count int) error {
	return &mvcc.Error{Code: code, Text: fmt.Sprintf(
		"the first %d %s return the same data repeatedly, exceeding the limit of %d repeated bytes; remove duplicates and nested prefixes",
		count, what, maxRepeatedBytes)}
}

// admitTransaction rejects a write transaction that would copy too many service tags into checks,
// or whose results would exceed their [repeatBudget].
func (v *View) admitTransaction(t *health.Transaction) error {
	var services []*catalog.Service
	copied := 0
	for _, o := range t.Ops {
		switch {
		case o.Service != nil && o.Service.Verb.Writes():
			services = append(services, &o.Service.Service)
		case o.Check != nil && o.Check.Verb.Writes():
			copied += v.copiedTagBytes(o.Check.Check.Node, o.Check.Check.ServiceID, services...)
		}
	}
	if err := checkCopiedTags(copied); err != nil {
		return err
	}
	budget := newRepeatBudget(countReads(t))
	if budget == nil {
		return nil
	}
	// Reads see the transaction's own writes, so the size of their results can only be found by
	// executing the transaction and discarding it.
	tx := v.begin(nil, v.Index+1, v.At)
	tx.journal.Encode = func(dst []byte, _ any) []byte { return dst }
	_, err := tx.transact(t, budget)
	return err
}

// countReads counts the operations that return stored values.
func countReads(t *health.Transaction) int {
	n := 0
	for _, o := range t.Ops {
		switch {
		case o.KV != nil && (o.KV.Verb == kv.VerbGet || o.KV.Verb == kv.VerbGetOrEmpty || o.KV.Verb == kv.VerbGetTree),
			o.Node != nil && o.Node.Verb == catalog.VerbGet,
			o.Service != nil && o.Service.Verb == catalog.VerbGet,
			o.Check != nil && o.Check.Verb == catalog.VerbGet:
			n++
		}
	}
	return n
}

// admitRegister rejects a registration that would copy too many service tags into its checks. Each
// check stores a copy of its instance's tags.
func (v *View) admitRegister(c *health.Register) error {
	copied := 0
	for i := range c.Checks {
		if id := c.Checks[i].ServiceID; c.Service != nil && c.Service.ID == id {
			copied += QueryResultSize(c.Service.Tags)
		} else {
			copied += v.copiedTagBytes(c.Node.Name, id)
		}
	}
	return checkCopiedTags(copied)
}

// copiedTagBytes returns an upper bound on the size of the tags that a check copies from the
// instance with the given ID. That instance is either already stored, or is among the instances
// written by the same command.
func (v *View) copiedTagBytes(node, id string, written ...*catalog.Service) int {
	n := 0
	if s := v.Catalog.Instance(node, id); s != nil {
		n = QueryResultSize(s.Tags)
	}
	for _, s := range written {
		if s.ID == id {
			n = max(n, QueryResultSize(s.Tags))
		}
	}
	return n
}

func checkCopiedTags(size int) error {
	if size <= maxCopiedTagBytes {
		return nil
	}
	return &mvcc.Error{Code: mvcc.TooLarge, Text: fmt.Sprintf(
		"the checks would store %d bytes of copied service tags; the limit per request is %d bytes: use fewer checks or tags", size, maxCopiedTagBytes)}
}
