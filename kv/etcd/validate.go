package etcd

import "slices"

// Validate validates o without reading the store.
func (o Op) Validate() error {
	if err := o.checkFields(0); err != nil || o.Txn == nil {
		return err
	}
	_, err := o.Txn.writeSet()
	return err
}

func (o Op) checkFields(depth int) error {
	switch o {
	case Op{}:
	case Op{Range: o.Range}:
		return o.Range.check()
	case Op{Put: o.Put}:
		return o.Put.check()
	case Op{Delete: o.Delete}:
		return checkKey(o.Delete.Span.Key)
	case Op{Txn: o.Txn}:
		return o.Txn.check(depth)
	}
	return ErrEmptyOp
}

func checkKey(key string) error {
	if key == "" {
		return ErrEmptyKey
	}
	return nil
}

func (r *Range) check() error {
	if err := checkKey(r.Span.Key); err != nil {
		return err
	}
	if r.Order < Unordered || r.Order > Descending || r.SortBy < FieldKey || r.SortBy > FieldValue {
		return ErrInvalidSort
	}
	return nil
}

func (p *Put) check() error {
	switch {
	case p.Key == "":
		return ErrEmptyKey
	case p.KeepValue && len(p.Value) > 0:
		return ErrValueProvided
	case p.KeepLease && p.Lease != 0:
		return ErrLeaseProvided
	}
	return nil
}

func (t *Transaction) check(depth int) error {
	if depth > maxDepth {
		return ErrTooManyOps
	}
	for _, c := range t.If {
		if err := checkKey(c.Span.Key); err != nil {
			return err
		}
	}
	for _, o := range slices.Concat(t.Then, t.Else) {
		if err := o.checkFields(depth + 1); err != nil {
			return err
		}
	}
	return nil
}

// writeSet holds the keys that some operations may write.
type writeSet struct {
	puts    []string // sorted
	deletes []Span
}

// writeSet returns the union of both branches, which may write the same keys because only
// one of them runs. It returns ErrDuplicateKey for a conflict within a branch.
func (t *Transaction) writeSet() (all writeSet, err error) {
	for _, ops := range [][]Op{t.Then, t.Else} {
		set, err := branchWriteSet(ops)
		if err != nil {
			return all, err
		}
		all = writeSet{append(all.puts, set.puts...), append(all.deletes, set.deletes...)}
	}
	slices.Sort(all.puts)
	all.puts = slices.Compact(all.puts)
	return all, nil
}

// branchWriteSet returns the keys that one branch of a transaction may write, or ErrDuplicateKey if
// the branch writes a key twice. It rejects exactly the branches that etcd rejects, and so has the
// same two exceptions. It accepts a put followed by a deletion if both are in nested transactions,
// and it ignores deletions without an upper bound.
func branchWriteSet(ops []Op) (set writeSet, err error) {
	var direct []string
	for _, o := range ops {
		if o.Put != nil {
			direct = append(direct, o.Put.Key)
		} else if o.Delete != nil && o.Delete.Span.End != Unbounded {
			set.deletes = append(set.deletes, o.Delete.Span)
		}
	}
	for _, o := range ops {
		if o.Txn == nil {
			continue
		}
		nested, err := o.Txn.writeSet()
		if err != nil {
			return set, err
		}
		if set.deletesAny(nested.puts) {
			return set, ErrDuplicateKey
		}
		set = writeSet{append(set.puts, nested.puts...), append(set.deletes, nested.deletes...)}
	}
	slices.Sort(direct)
	set.puts = append(set.puts, direct...)
	slices.Sort(set.puts)
	if set.deletesAny(direct) || len(slices.Compact(set.puts)) < len(set.puts) {
		return set, ErrDuplicateKey
	}
	return set, nil
}

func (w writeSet) deletesAny(sorted []string) bool {
	return slices.ContainsFunc(w.deletes, func(s Span) bool {
		at, _ := slices.BinarySearch(sorted, s.Key)
		return at < len(sorted) && s.Contains(sorted[at])
	})
}
