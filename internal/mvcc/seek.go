package mvcc

import (
	"iter"
	"strings"
)

// From yields the rows whose keys are start or greater, in key order.
func (m Map[V]) From(start string) iter.Seq2[string, V] {
	return func(yield func(string, V) bool) {
		m.tree.root.from(start, func(v *value[leaf]) bool { return yield(v.key, unwrap[V](v)) })
	}
}

// WatchPrefix adds all keys that begin with prefix to w, without reading them.
func (m Map[V]) WatchPrefix(prefix string, w *Watch) {
	m.Prefix(prefix, w)(func(string, V) bool { return false })
}

// Peek returns the transaction's current rows. The map is valid until the next change,
// and must not be watched.
func (t *Txn[V]) Peek() Map[V] {
	if t.edit == nil {
		return Map[V]{tree: t.base}
	}
	return Map[V]{tree: &t.edit.tree}
}

// from yields the values in n's subtree in key order, but skips the keys whose remainder below n is
// less than start.
func (n *node[V]) from(start string, yield func(*value[V]) bool) bool {
	if start == "" {
		return n.each(yield)
	}
	at := n.rank(start[0])
	if _, child := n.find(start[0]); child != nil && child.prefix() < start {
		if rest, ok := strings.CutPrefix(start, child.prefix()); ok && !child.from(rest, yield) {
			return false
		}
		at++
	}
	for _, child := range n.children[at:] {
		if !child.each(yield) {
			return false
		}
	}
	return true
}
