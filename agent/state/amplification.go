package state

import (
	"fmt"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/kv"
	"github.com/muster-sd/muster/kv/mvcc"
)

// repeatBudget limits how often one response repeats rows. Without it, a small request
// that names the same rows many times multiplies the state in memory. Every row may
// appear twice; further copies share [maxRepeatedBytes]. A nil budget is unlimited.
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

// newRepeatBudget returns the budget of a request with a number of reads.
func newRepeatBudget(reads int) *repeatBudget {
	if reads <= 2 {
		return nil
	}
	return &repeatBudget{seen: map[rowVersion]bool{}}
}

func (b *repeatBudget) add(id rowVersion, row any) {
	if b.seen[id] {
		b.excess += AnswerSize(row)
		return
	}
	b.seen[id] = true
	b.excess -= AnswerSize(row)
}

// addResults charges the results of one operation and reports whether they fit.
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

// addSteps charges the steps of one watch target and reports whether they fit.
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
		// The pointer would not identify the row: a traffic policy copies it.
		b.add(rowVersion{rowKey{e.Service.Node, e.Service.ID}, index, before}, &r.Entries[i])
	}
	for i, s := range r.Services {
		b.add(rowVersion{s.Name, index, before}, &r.Services[i])
	}
}

// repeatError omits the actual size, which includes rows that the caller cannot read.
func repeatError(code mvcc.Code, what string, count int) error {
	return &mvcc.Error{Code: code, Text: fmt.Sprintf(
		"the first %d %s return the same data repeatedly, exceeding the limit of %d repeated bytes; remove duplicates and nested prefixes",
		count, what, maxRepeatedBytes)}
}

// admitTransaction limits the copied tags and repeated results of a write transaction.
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
	// Reads see the transaction's own writes, so only a dry run finds their size.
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

// admitRegister limits the copied tags of a registration.
func (v *View) admitRegister(c *health.Register) error {
	copied := 0
	for i := range c.Checks {
		if id := c.Checks[i].ServiceID; c.Service != nil && c.Service.ID == id {
			copied += AnswerSize(c.Service.Tags)
		} else {
			copied += v.copiedTagBytes(c.Node.Name, id)
		}
	}
	return checkCopiedTags(copied)
}

// copiedTagBytes returns an upper bound on the tags that a check copies from its
// instance, which is either stored or written by the same command.
func (v *View) copiedTagBytes(node, id string, written ...*catalog.Service) int {
	n := 0
	if s := v.Catalog.Instance(node, id); s != nil {
		n = AnswerSize(s.Tags)
	}
	for _, s := range written {
		if s.ID == id {
			n = max(n, AnswerSize(s.Tags))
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
