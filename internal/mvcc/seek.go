package mvcc

import (
	"iter"
	"strings"
)

// From yields the rows whose keys are start or greater, in key order.
func (m Map[V]) From[K ~string](start K) iter.Seq2[string, V] {
	return func(yield func(string, V) bool) {
		m.tree.root.from(string(start), func(v *value) bool { return yield(v.key, unwrap[V](v)) })
	}
}

// WatchPrefix adds all keys that begin with prefix to w, without reading them.
func (m Map[V]) WatchPrefix[K ~string](prefix K, w *Watch) { m.tree.watchBelow(string(prefix), w) }

// Peek returns the transaction's current rows. The map is valid until the next change,
// and must not be watched.
func (t *Txn[V]) Peek() Map[V] { return Map[V]{t.draft.peek()} }

func (t *draft) peek() *tree {
	if t.edit == nil {
		return t.base
	}
	return &t.edit.tree
}

// from yields the values in n's subtree in key order, but skips the keys whose remainder below n is
// less than start.
func (n *node) from(start string, yield func(*value) bool) bool {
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
