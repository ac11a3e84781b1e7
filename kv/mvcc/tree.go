package mvcc

import (
	"slices"
	"strings"
)

// tree is an immutable radix tree: each edge stands for one or more bytes of a
// key, and siblings differ in their first byte. A change copies the nodes from
// the root to the key and shares all others with the tree before.
type tree[V any] struct {
	root *node[V]
	size int
	// version is above that of each tree that it was made of, so that a transaction
	// can tell its own nodes from theirs.
	version uint64
	// missing is shared with all trees that it was made of.
	missing *missingWatches
}

// node is what keys with a common beginning have in common. It is not changed
// any more once the transaction of its age has committed, but for its bell.
type node[V any] struct {
	// notifier rings when the node, its value or anything below is replaced.
	notifier notifier
	version  uint64
	// text is the prefix, followed by one label per child. Copies of the node share it,
	// whereas a label beside each pointer would double the size of children.
	text     string
	value    *value[V]  // of the key that ends here, or nil
	children []*node[V] // ordered by label
}

// prefix returns the part of the key between the parent and the children.
func (n *node[V]) prefix() string { return n.text[:len(n.text)-len(n.children)] }

// labels returns the first byte of each child's prefix.
func (n *node[V]) labels() string { return n.text[len(n.text)-len(n.children):] }

// value is a key with what is stored there. It is never changed.
type value[V any] struct {
	notifier notifier // rings when the value is replaced or removed
	key      string
	row      V
}

// Sizes of a node and an edge on 64-bit platforms.
const (
	nodeBytes = 64
	edgeBytes = 8
)

func newTree[V any]() *tree[V] { return &tree[V]{root: &node[V]{}, missing: &missingWatches{}} }

// find returns the child with a label and its position. The child is nil if there is none.
func (n *node[V]) find(label byte) (at int, child *node[V]) {
	if at = strings.IndexByte(n.labels(), label); at < 0 {
		return 0, nil
	}
	return at, n.children[at]
}

// rank returns the number of children with a smaller label.
func (n *node[V]) rank(label byte) (at int) {
	for labels := n.labels(); at < len(labels) && labels[at] < label; {
		at++
	}
	return at
}

// get returns the value of key, or nil if there is none. n must be a root: get follows
// only the labels, and compares the whole key at the end.
func (n *node[V]) get(key string) *value[V] {
	for i := 0; i < len(key); i += len(n.prefix()) {
		if _, n = n.find(key[i]); n == nil {
			return nil
		}
	}
	if n.value == nil || n.value.key != key {
		return nil
	}
	return n.value
}

// below returns the node above all keys that begin with prefix, or nil if there
// are none.
func (n *node[V]) below(prefix string) *node[V] {
	for prefix != "" {
		if _, n = n.find(prefix[0]); n == nil || strings.HasPrefix(n.prefix(), prefix) {
			return n
		}
		if !strings.HasPrefix(prefix, n.prefix()) {
			return nil
		}
		prefix = prefix[len(n.prefix()):]
	}
	return n
}

// each yields the values at and below the node in the order of their keys until
// yield returns false, and reports whether all were taken.
func (n *node[V]) each(yield func(*value[V]) bool) bool {
	if n.value != nil && !yield(n.value) {
		return false
	}
	for i := range n.children {
		if !n.children[i].each(yield) {
			return false
		}
	}
	return true
}

// path yields the values whose keys are prefixes of key, shortest first.
func (n *node[V]) path(key string, yield func(*value[V]) bool) {
	for {
		if (n.value != nil && !yield(n.value)) || key == "" {
			return
		}
		if _, n = n.find(key[0]); n == nil || !strings.HasPrefix(key, n.prefix()) {
			return
		}
		key = key[len(n.prefix()):]
	}
}

// edit makes the next version of a tree.
type edit[V any] struct {
	tree[V]
	replaced []*notifier
	copied   int      // bytes of nodes copied since the last journal entry
	created  []string // keys that were not there before
}

func (t *tree[V]) edit() *edit[V] {
	return &edit[V]{tree: tree[V]{root: t.root, size: t.size, version: t.version + 1, missing: t.missing}}
}

// own returns n as a node that the edit may change, with space for some edges
// more.
func (e *edit[V]) own(n *node[V], more int) *node[V] {
	if n.version == e.version {
		return n
	}
	e.replaced = append(e.replaced, &n.notifier)
	e.copied += nodeBytes + edgeBytes*cap(n.children)
	owned := &node[V]{version: e.version, text: n.text, value: n.value}
	if len(n.children)+more > 0 {
		owned.children = append(make([]*node[V], 0, len(n.children)+more), n.children...)
	}
	return owned
}

// set stores a row and returns the value that stood there, or nil.
func (e *edit[V]) set(key string, row V) (old *value[V]) {
	e.root, old = e.insert(e.root, key, &value[V]{key: key, row: row})
	if old == nil {
		e.size++
		e.created = append(e.created, key)
	}
	return old
}

// insert puts v at the rest of its key under n, and returns what n becomes.
func (e *edit[V]) insert(n *node[V], rest string, v *value[V]) (now *node[V], old *value[V]) {
	if rest == "" {
		if old = n.value; old != nil {
			e.replaced = append(e.replaced, &old.notifier)
		}
		now = e.own(n, 0)
		now.value = v
		return now, old
	}
	at, child := n.find(rest[0])
	if child == nil {
		now = e.own(n, 1)
		e.add(now, &node[V]{version: e.version, text: rest, value: v})
		return now, nil
	}
	common := commonPrefix(rest, child.prefix())
	if common == len(child.prefix()) {
		child, old = e.insert(child, rest[common:], v)
	} else {
		child = e.split(child, common, rest, v)
	}
	now = e.own(n, 0)
	now.children[at] = child
	return now, old
}

// split parts a node after some bytes of its prefix, where another key goes its
// own way or ends.
func (e *edit[V]) split(n *node[V], common int, rest string, v *value[V]) *node[V] {
	lower := e.own(n, 0)
	// The byte after the common prefix is the label of lower.
	upper := &node[V]{version: e.version, text: lower.text[:common+1], children: append(make([]*node[V], 0, 2), lower)}
	lower.text = lower.text[common:]
	if rest = rest[common:]; rest == "" {
		upper.value = v
		return upper
	}
	e.add(upper, &node[V]{version: e.version, text: rest, value: v})
	return upper
}

// add inserts a child into n, which the edit owns.
func (e *edit[V]) add(n, child *node[V]) {
	at := n.rank(child.text[0])
	label := len(n.prefix()) + at
	e.copied += len(n.text)
	n.text = n.text[:label] + child.text[:1] + n.text[label:]
	n.children = slices.Insert(n.children, at, child)
}

// drop removes the child at a position from n, which the edit owns.
func (e *edit[V]) drop(n *node[V], at int) {
	label := len(n.prefix()) + at
	e.copied += len(n.text)
	n.text = n.text[:label] + n.text[label+1:]
	n.children = slices.Delete(n.children, at, at+1)
}

// remove removes the row of key and returns its value, or nil.
func (e *edit[V]) remove(key string) *value[V] {
	now, old := e.removeBelow(e.root, key)
	if old == nil {
		return nil
	}
	e.root = now
	e.size--
	return old
}

// removeBelow removes the value at the rest of its key under n, and returns what n
// becomes: a node without value and edges, if nothing is left.
func (e *edit[V]) removeBelow(n *node[V], rest string) (now *node[V], old *value[V]) {
	if rest == "" {
		if n.value == nil {
			return n, nil
		}
		e.replaced = append(e.replaced, &n.value.notifier)
		now, old = e.own(n, 0), n.value
		now.value = nil
		e.join(now)
		return now, old
	}
	at, child := n.find(rest[0])
	if child == nil || !strings.HasPrefix(rest, child.prefix()) {
		return n, nil
	}
	child, old = e.removeBelow(child, rest[len(child.prefix()):])
	if old == nil {
		return n, nil
	}
	now = e.own(n, 0)
	if child.value != nil || len(child.children) > 0 {
		now.children[at] = child
		return now, old
	}
	e.drop(now, at)
	e.join(now)
	return now, old
}

// join makes one node of n, which the edit owns, and its child, if there is but
// one and no key ends between them. The root stays what it is.
func (e *edit[V]) join(n *node[V]) {
	if n.value != nil || len(n.children) != 1 || n.prefix() == "" {
		return
	}
	child := n.children[0]
	if child.version != e.version {
		e.replaced = append(e.replaced, &child.notifier)
	}
	n.text = n.prefix() + child.text
	n.value = child.value
	n.children = slices.Clone(child.children)
}

// commit returns the next version. The edit can go on from there.
func (e *edit[V]) commit() *tree[V] {
	t := e.tree
	e.version++
	return &t
}

// notify rings the bells of all that the committed edit replaced, and tells of what
// came.
func (e *edit[V]) notify() {
	for _, b := range e.replaced {
		b.fire()
	}
	e.replaced = nil
	e.missing.notify(e.version-1, e.created) // commit went on to the next age
	e.created = nil
}

func commonPrefix(a, b string) int {
	n := min(len(a), len(b))
	for i := range n {
		if a[i] != b[i] {
			return i
		}
	}
	return n
}
