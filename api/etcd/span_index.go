package etcd

import "iter"

// spanIndex finds the watches whose span contains a key, without visiting the others. Its zero value is
// empty.
type spanIndex struct {
	// byKey holds the watches on single keys. byPrefix holds the watches on ranges, each under a
	// prefix that all keys of its range share.
	byKey, byPrefix map[string]map[*watch]struct{}
	// lengths maps a length to the number of prefixes in byPrefix with that length. A lookup tries
	// only these lengths.
	lengths map[int]int
}

func (x *spanIndex) empty() bool { return len(x.byKey)+len(x.byPrefix) == 0 }

func (x *spanIndex) place(w *watch) (map[string]map[*watch]struct{}, string) {
	if w.span.Single() {
		return x.byKey, w.span.Key
	}
	return x.byPrefix, w.span.Prefix()
}

func (x *spanIndex) add(w *watch) {
	if x.byKey == nil {
		*x = spanIndex{map[string]map[*watch]struct{}{}, map[string]map[*watch]struct{}{}, map[int]int{}}
	}
	sets, name := x.place(w)
	if sets[name] == nil {
		sets[name] = map[*watch]struct{}{}
		if !w.span.Single() {
			x.lengths[len(name)]++
		}
	}
	sets[name][w] = struct{}{}
}

// remove removes w, which must be in the index.
func (x *spanIndex) remove(w *watch) {
	sets, name := x.place(w)
	if delete(sets[name], w); len(sets[name]) > 0 {
		return
	}
	if delete(sets, name); !w.span.Single() {
		x.lengths[len(name)]--
		if x.lengths[len(name)] == 0 {
			delete(x.lengths, len(name))
		}
	}
}

// matching yields the watches whose span contains key.
func (x *spanIndex) matching(key string) iter.Seq[*watch] {
	return func(yield func(*watch) bool) {
		for w := range x.byKey[key] {
			if !yield(w) {
				return
			}
		}
		for n := range x.lengths {
			if n > len(key) {
				continue
			}
			for w := range x.byPrefix[key[:n]] {
				if w.span.Contains(key) && !yield(w) {
					return
				}
			}
		}
	}
}
