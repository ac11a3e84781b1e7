package mvcc

import (
	"iter"
	"strings"
)

// Diff yields the rows below a prefix that were created, replaced or deleted since old, as pairs of the
// old and the new row. A missing row is the zero value. If the maps are versions of each other, the cost
// depends only on the number of changes.
func (m Map[V]) Diff[K ~string](old Map[V], prefix K) iter.Seq2[V, V] {
	return func(yield func(before, after V) bool) {
		var none V
		was, is := old.tree.root, m.tree.root
		_ = is.unshared(was, "", string(prefix), func(v *value) bool {
			previous := was.get(v.key)
			before, _ := rowOf[V](previous)
			return previous == v || yield(before, unwrap[V](v))
		}) && was.unshared(is, "", string(prefix), func(v *value) bool {
			return is.get(v.key) != nil || yield(unwrap[V](v), none)
		})
	}
}

// unshared is like [node.each], but skips keys that do not begin with prefix. It also skips
// subtrees that are shared with the tree whose root is other, because they cannot contain a change.
// path is the concatenation of the prefixes of n's ancestors.
func (n *node) unshared(other *node, path, prefix string, yield func(*value) bool) bool {
	path += n.prefix()
	inside := strings.HasPrefix(path, prefix)
	if (!inside && !strings.HasPrefix(prefix, path)) || other.below(path) == n {
		return true
	}
	if inside && n.value != nil && !yield(n.value) {
		return false
	}
	for _, child := range n.children {
		if !child.unshared(other, path, prefix, yield) {
			return false
		}
	}
	return true
}
