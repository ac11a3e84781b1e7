package etcd

import (
	"bytes"
	"cmp"
	"iter"
	"slices"
)

// Read executes a read-only operation. The result shares the table's rows, which include their
// values. For a keys-only range, the caller must therefore leave the values out of its response.
func (t *Table) Read(q *Read) (*Result, error) {
	if q.Op.Writes() {
		return nil, invalid("a query cannot put or delete keys")
	}
	e := executor{base: t}
	result := &Result{Revision: t.Revision()}
	// A plain range skips the limits of a transaction. The size of the store bounds its result.
	if q.Op.Range != nil {
		return result, e.read(q.Op.Range, result)
	}
	return result, e.execute(q.Op, result)
}

// Write executes the operation of c. All of its changes share one new revision.
func (x *Txn) Write(c *Write) (*Result, error) {
	x.next.Quota = c.Quota
	e := executor{base: x.base, txn: x, noSpace: x.checkSpace()}
	result := new(Result)
	if err := e.execute(c.Op, result); err != nil {
		return nil, err
	}
	if x.position > 0 {
		x.save()
	}
	return result, nil
}

// executor executes one request. Comparisons see base, the table as it was before the request.
// Reads also see the request's own earlier writes.
type executor struct {
	base    *Table
	txn     *Txn  // nil for a read-only query
	noSpace error // the error for every put if the store is full, or nil

	scanned int // number of keys visited so far
	bytes   int // bytes returned so far, or copied by Put.KeepValue
}

func (e *executor) execute(o Op, r *Result) (err error) {
	switch {
	case o.Range != nil:
		err = e.read(o.Range, r)
	case o.Put != nil:
		err = e.put(o.Put, r)
	case o.Delete != nil:
		e.delete(o.Delete, r)
	case o.Txn != nil:
		err = e.transact(o.Txn, r)
	}
	if err != nil {
		return err
	}
	for i, v := range r.Versions {
		if o.Range != nil && o.Range.KeysOnly {
			v = new(*v)
			v.Value, r.Versions[i] = nil, v
		}
		e.bytes += v.Size()
	}
	if e.txn != nil {
		r.Revision = e.txn.next.Revision
	} else {
		r.Revision = e.base.Revision()
	}
	return e.checkLimits()
}

// scan yields the newest version of each key in s. It includes the tombstones of deleted keys for a
// read of a past revision, when those keys may still have existed. It also includes them in a write
// that has not called [Txn.SkipDeleted].
func (e *executor) scan(keys keyIndex, s Span, revision int64) iter.Seq[*Version] {
	return func(yield func(*Version) bool) {
		if revision <= 0 && (e.txn == nil || e.txn.skipDeleted) {
			within(keys.live, s)(yield)
		} else {
			keys.scan(s)(yield)
		}
	}
}

func (e *executor) checkLimits() error {
	switch {
	case e.bytes > maxResultBytes:
		return tooLarge("the request reads at least %d bytes, over the limit of %d for a transaction or prev_kv; use separate range requests", e.bytes, maxResultBytes)
	case e.scanned > maxScannedKeys:
		return tooLarge("the transaction visits at least %d keys, over the limit of %d; use fewer or smaller ranges", e.scanned, maxScannedKeys)
	}
	return nil
}

func (e *executor) transact(t *Transaction, r *Result) error {
	r.Succeeded = true
	for i := 0; i < len(t.If) && r.Succeeded; i++ {
		r.Succeeded = e.compare(&t.If[i])
		if err := e.checkLimits(); err != nil {
			return err
		}
	}
	for i, o := range t.Branch(r.Succeeded) {
		r.Results = append(r.Results, Result{})
		if err := e.execute(o, &r.Results[i]); err != nil {
			return err
		}
	}
	return nil
}

// compare reports whether c holds for every key in its span. If the span has no keys, numeric
// fields are compared as zero, and a comparison of the value is false.
func (e *executor) compare(c *Compare) bool {
	found := false
	for v := range e.scan(e.base.keyIndex, c.Span, 0) {
		e.scanned++
		if v.Deleted() {
			continue
		}
		if found = true; !c.holds(v) {
			return false
		}
	}
	return found || (c.Field != FieldValue && c.holds(&Version{}))
}

func (c *Compare) holds(v *Version) bool {
	n := c.Number
	order := c.Field.compare(v, &Version{Value: c.Value, Version: n, CreateRevision: n, ModRevision: n, Lease: n})
	switch c.Relation {
	case Equal:
		return order == 0
	case Greater:
		return order > 0
	case Less:
		return order < 0
	case NotEqual:
		return order != 0
	}
	return true
}

func (f Field) compare(a, b *Version) int {
	switch f {
	case FieldKey:
		return cmp.Compare(a.Key, b.Key)
	case FieldVersion:
		return cmp.Compare(a.Version, b.Version)
	case FieldCreate:
		return cmp.Compare(a.CreateRevision, b.CreateRevision)
	case FieldMod:
		return cmp.Compare(a.ModRevision, b.ModRevision)
	case FieldValue:
		return bytes.Compare(a.Value, b.Value)
	case FieldLease:
		return cmp.Compare(a.Lease, b.Lease)
	}
	return 0
}

func (e *executor) read(q *Range, r *Result) error {
	if err := e.base.checkRevision(q.Revision); err != nil {
		return err
	}
	keys := e.base.keyIndex
	if e.txn != nil {
		keys = e.txn.keys()
	}
	sorted, filtered := q.Sorted(), q.Filtered()
	// Decide whether all keys in the range must be collected. If a request has a sort target but no
	// sort order, etcd sorts only the first Limit+1 keys, and so does Muster.
	needsAll := q.Limit <= 0 || (sorted && (q.Order != Unordered || filtered))
	for v := range e.scan(keys, q.Span, q.Revision) {
		e.scanned++
		if v = keys.asOf(v, q.Revision); v == nil {
			continue
		}
		r.Count++
		if !q.CountOnly && (needsAll || int64(len(r.Versions)) <= q.Limit) && (!filtered || q.matches(v)) {
			r.Versions = append(r.Versions, v)
		}
	}
	if sorted {
		slices.SortFunc(r.Versions, q.order)
	}
	r.More = q.Limit > 0 && int64(len(r.Versions)) > q.Limit
	if r.More {
		r.Versions = slices.Clone(r.Versions[:q.Limit])
	}
	return nil
}

// Sorted reports whether r asks for an order other than ascending keys.
func (r *Range) Sorted() bool { return r.SortBy != FieldKey || r.Order == Descending }

// Filtered reports whether r restricts the create or mod revisions of the keys that it returns.
func (r *Range) Filtered() bool { return r.MinMod|r.MaxMod|r.MinCreate|r.MaxCreate != 0 }

func (r *Range) matches(v *Version) bool {
	return v.ModRevision >= r.MinMod && (r.MaxMod == 0 || v.ModRevision <= r.MaxMod) &&
		v.CreateRevision >= r.MinCreate && (r.MaxCreate == 0 || v.CreateRevision <= r.MaxCreate)
}

func (r *Range) order(a, b *Version) int {
	if r.Order == Descending {
		a, b = b, a
	}
	return r.SortBy.compare(a, b)
}

func (e *executor) put(p *Put, r *Result) error {
	if e.noSpace != nil {
		return e.noSpace
	}
	if p.Lease != 0 && e.base.Lease(p.Lease) == nil {
		return ErrLeaseNotFound
	}
	v := &Version{Key: p.Key, Value: p.Value, Lease: p.Lease, Version: 1}
	if old := e.txn.keys().get(p.Key, 0); old != nil {
		v.Key, v.CreateRevision, v.Version = old.Key, old.CreateRevision, old.Version+1
		if p.KeepValue {
			v.Value = old.Value
			e.bytes += len(old.Value)
		}
		if p.KeepLease {
			v.Lease = old.Lease
		}
		if p.Previous {
			r.Versions = []*Version{old}
		}
	} else if p.KeepValue || p.KeepLease {
		return ErrKeyNotFound
	}
	e.txn.write(v)
	return nil
}

func (e *executor) delete(d *Delete, r *Result) {
	found := slices.Collect(e.scan(e.txn.keys(), d.Span, 0))
	e.scanned += len(found)
	found = slices.DeleteFunc(found, (*Version).Deleted)
	for _, v := range found {
		e.txn.write(&Version{Key: v.Key})
	}
	r.Count = int64(len(found))
	if d.Previous {
		r.Versions = found
	}
}
