package mvcc

import (
	"slices"
	"strings"
)

// tree is an immutable radix tree. Each edge represents one or more bytes of a key, and the edges
// of siblings differ in their first byte. A change copies the nodes on the path from the root to
// the key, and shares all other nodes with the previous version.
type tree struct {
	root *node
	size int
	// version is higher than the version of every tree that this tree was derived from. A
	// transaction marks the nodes that it creates with its version, so that it knows which nodes it
	// may modify in place.
	version uint64
	// missing tracks the readers that wait for missing keys. All versions of the tree share it.
	missing *missingWatches
}

// node is the subtree of the keys that share a prefix. Once the transaction that created a node has
// committed, only the node's notifier can change.
type node struct {
	// notifier fires when this node, its value or any node below it is replaced.
	notifier notifier
	version  uint64
	// text is the node's prefix, followed by the label (the first byte) of each child. Copies of
	// the node share this string. Storing a label next to each child pointer would instead double
	// the size of children. Copying a node takes 64 bytes, plus 8 bytes for each child.
	text     string
	value    *value  // the key that ends at this node, or nil
	children []*node // ordered by label
}

// prefix returns the bytes that n adds to the key of its parent.
func (n *node) prefix() string { return n.text[:len(n.text)-len(n.children)] }

// labels returns the first byte of each child's prefix.
func (n *node) labels() string { return n.text[len(n.text)-len(n.children):] }

// value is a key together with its row. It is immutable, except for its notifier.
type value struct {
	notifier notifier // fires when the value is replaced or removed
	key      string
	row      leaf
}

// Sizes of a node and an edge on 64-bit platforms.
const (
	nodeBytes = 64
	edgeBytes = 8
)

func newTree() *tree { return &tree{root: &node{}, missing: &missingWatches{}} }

// find returns the child whose prefix begins with the byte label, and its position in n.children.
// It returns a nil child if there is none.
func (n *node) find(label byte) (at int, child *node) {
	if at = strings.IndexByte(n.labels(), label); at < 0 {
		return 0, nil
	}
	return at, n.children[at]
}

// rank returns how many children of n have a prefix whose first byte is less than label.
func (n *node) rank(label byte) (at int) {
	for labels := n.labels(); at < len(labels) && labels[at] < label; {
		at++
	}
	return at
}

// get returns the value of key, or nil if there is none. n must be a root: get follows
// only the labels, and compares the whole key at the end.
func (n *node) get(key string) *value {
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

// below returns the root of the subtree that holds all keys that begin with prefix, or nil if there
// is no such key.
func (n *node) below(prefix string) *node {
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

// each yields the values in n's subtree in key order. It stops and returns false if yield returns
// false.
func (n *node) each(yield func(*value) bool) bool {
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
func (n *node) path(key string, yield func(*value) bool) {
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

// edit builds the next version of a tree.
type edit struct {
	tree
	replaced []*notifier
	copied   int      // bytes of nodes copied since the last journal entry
	created  []string // keys that the edit has added
}

func (t *tree) edit() *edit {
	return &edit{root: t.root, size: t.size, version: t.version + 1, missing: t.missing}
}

// own returns a version of n that the edit may modify: n itself if this edit created it, and
// otherwise a copy. The copy has capacity for the given number of additional children.
func (e *edit) own(n *node, more int) *node {
	if n.version == e.version {
		return n
	}
	e.replaced = append(e.replaced, &n.notifier)
	e.copied += nodeBytes + edgeBytes*cap(n.children)
	owned := &node{version: e.version, text: n.text, value: n.value}
	if len(n.children)+more > 0 {
		owned.children = append(make([]*node, 0, len(n.children)+more), n.children...)
	}
	return owned
}

// set stores row under key, and returns the previous value or nil.
func (e *edit) set(key string, row leaf) (old *value) {
	e.root, old = e.insert(e.root, key, &value{key: key, row: row})
	if old == nil {
		e.size++
		e.created = append(e.created, key)
	}
	return old
}

// insert stores v in the subtree of n, where rest is the part of v's key below n. It returns the
// node that replaces n, and the previous value or nil.
func (e *edit) insert(n *node, rest string, v *value) (now *node, old *value) {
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
		e.add(now, &node{version: e.version, text: rest, value: v})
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

// split inserts v where its remaining key, rest, matches only the first common bytes of n's prefix.
// It splits n at that point, and returns the new upper node.
func (e *edit) split(n *node, common int, rest string, v *value) *node {
	lower := e.own(n, 0)
	// The new upper node has the common prefix, and lower as its only child so far. Its text
	// therefore ends with one more byte, which is the first byte of lower's remaining prefix.
	upper := &node{version: e.version, text: lower.text[:common+1], children: append(make([]*node, 0, 2), lower)}
	lower.text = lower.text[common:]
	if rest = rest[common:]; rest == "" {
		upper.value = v
		return upper
	}
	e.add(upper, &node{version: e.version, text: rest, value: v})
	return upper
}

// add inserts child into n. The edit must own n; see [edit.own].
func (e *edit) add(n, child *node) {
	at := n.rank(child.text[0])
	label := len(n.prefix()) + at
	e.copied += len(n.text)
	n.text = n.text[:label] + child.text[:1] + n.text[label:]
	n.children = slices.Insert(n.children, at, child)
}

// drop removes the child at a position from n. The edit must own n; see [edit.own].
func (e *edit) drop(n *node, at int) {
	label := len(n.prefix()) + at
	e.copied += len(n.text)
	n.text = n.text[:label] + n.text[label+1:]
	n.children = slices.Delete(n.children, at, at+1)
}

// remove removes the row of key and returns its value, or nil.
func (e *edit) remove(key string) *value {
	now, old := e.removeBelow(e.root, key)
	if old == nil {
		return nil
	}
	e.root = now
	e.size--
	return old
}

// removeBelow removes a key from the subtree of n, where rest is the part of the key below n. It
// returns the node that replaces n, and the removed value or nil. If the subtree becomes empty, the
// returned node has neither a value nor children.
func (e *edit) removeBelow(n *node, rest string) (now *node, old *value) {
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

// join merges n with its only child, unless n has a value or is the root. It does nothing if n has
// several children or none. The edit must own n.
func (e *edit) join(n *node) {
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

// commit returns the next version of the tree. The edit remains usable, and later changes do not
// affect the returned tree.
func (e *edit) commit() *tree {
	t := e.tree
	e.version++
	return &t
}

// notify wakes the watchers of the nodes and values that the edit replaced, and the readers that
// wait for a key that it created. Call it after commit.
func (e *edit) notify() {
	for _, b := range e.replaced {
		b.fire()
	}
	e.replaced = nil
	e.missing.notify(e.version-1, e.created) // commit has already incremented e.version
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
