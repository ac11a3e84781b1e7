package fair

// Tree records the items, such as connections, that each caller holds. It stores only callers that
// currently hold an item, so rejected requests cost no memory.
//
// All callers in one tree must have paths of the same length. The zero value is empty. A Tree is
// not safe for concurrent use, and must not be copied.
type Tree[T any] struct {
	root   node[T]
	groups map[uint64]*node[T]
}

// node is an element of a [Tree]: a group of callers or, at the lowest level, an item. A group is
// removed from the tree when it becomes empty.
type node[T any] struct {
	parent         *node[T]
	first          *node[T] // first child; the children form a circular list
	next, previous *node[T]
	key            uint64
	children       int
	items          int // number of items in this node's subtree
	value          T
}

// Item is a handle for [Tree.Remove]. The zero value is in no tree.
type Item[T any] struct{ node *node[T] }

// Add records an item of a caller.
func (t *Tree[T]) Add(c Caller, value T) Item[T] {
	n := &node[T]{value: value}
	t.open(c).link(n)
	n.increment()
	return Item[T]{n}
}

// Remove removes an item, and reports whether it was still in the tree.
func (t *Tree[T]) Remove(i Item[T]) bool {
	if i.node == nil || i.node.items == 0 {
		return false
	}
	t.decrement(i.node)
	return true
}

// Count returns the number of items in a group.
func (t *Tree[T]) Count(group Caller) int { return t.find(group).count() }

// Heaviest returns the oldest item of the group's heaviest caller, which it finds by descending
// into the subgroup with the most items at each level. It returns the zero value if the group is
// empty.
func (t *Tree[T]) Heaviest(group Caller) (value T) {
	if n := t.find(group); n != nil {
		value = n.heaviestItem()
	}
	return value
}

// Newest is like [Tree.Heaviest], but returns that caller's newest item.
func (t *Tree[T]) Newest(group Caller) (value T) {
	if n := t.find(group); n.count() > 0 {
		for n.first.first != nil {
			n = n.heaviestChild()
		}
		value = n.first.previous.value
	}
	return value
}

// Displaced returns the item that should be evicted from a full group to make room for a new item
// of c, which must be a member of that group. It returns the zero value if c already holds its fair
// share.
func (t *Tree[T]) Displaced(group, c Caller) (value T) {
	n := t.find(group)
	for _, key := range c.keys[group.depth:c.depth] {
		if n.count() == 0 {
			break
		}
		heaviest, own := n.heaviestChild(), t.groups[key]
		// Require a difference of at least two items. Otherwise, two clients that reconnect
		// immediately would displace each other endlessly.
		if heaviest.items > own.count()+1 {
			return heaviest.heaviestItem()
		}
		n = own
	}
	return value
}

// find returns the node of a group, or nil.
func (t *Tree[T]) find(group Caller) *node[T] {
	if group.depth == 0 {
		return &t.root
	}
	return t.groups[group.keys[group.depth-1]]
}

// open returns the node of a caller, and creates it if necessary.
func (t *Tree[T]) open(c Caller) *node[T] {
	if t.groups == nil {
		t.groups = map[uint64]*node[T]{}
	}
	n := &t.root
	for _, key := range c.keys[:c.depth] {
		child := t.groups[key]
		if child == nil {
			child = &node[T]{key: key}
			t.groups[key] = child
			n.link(child)
		}
		n = child
	}
	return n
}

func (t *Tree[T]) decrement(n *node[T]) {
	for ; n != nil; n = n.parent {
		n.items--
		if n.items == 0 && n.parent != nil {
			n.parent.unlink(n)
			delete(t.groups, n.key)
		}
	}
}

func (n *node[T]) increment() {
	for ; n != nil; n = n.parent {
		n.items++
	}
}

func (n *node[T]) count() int {
	if n == nil {
		return 0
	}
	return n.items
}

// link adds child to n as its last child.
func (n *node[T]) link(child *node[T]) {
	n.children++
	if n.first == nil {
		n.first, child.previous = child, child
	}
	child.parent, child.next, child.previous = n, n.first, n.first.previous
	child.previous.next, n.first.previous = child, child
}

func (n *node[T]) unlink(child *node[T]) {
	child.previous.next, child.next.previous = child.next, child.previous
	n.children--
	if n.children == 0 {
		n.first = nil
	} else if n.first == child {
		n.first = child.next
	}
	child.next, child.previous = nil, nil // so that a stale Item does not keep other nodes alive
}

// heaviestChild returns the first child with the most items. n must have children.
func (n *node[T]) heaviestChild() *node[T] {
	heaviest := n.first
	if n.items == n.children {
		return heaviest
	}
	for child := n.first.next; child != n.first; child = child.next {
		if child.items > heaviest.items {
			heaviest = child
		}
	}
	return heaviest
}

func (n *node[T]) heaviestItem() T {
	for n.first != nil {
		n = n.heaviestChild()
	}
	return n.value
}
