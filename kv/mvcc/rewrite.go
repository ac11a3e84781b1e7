package mvcc

import (
	"slices"
	"strings"
)

// Rewrite puts other rows in place of those of a key, or of all keys that begin with it, in many
// versions of a map. What the versions shared, they go on sharing. Nobody who waits is woken:
// it is for versions that nobody waits on any more.
type Rewrite[V any] struct {
	key    string
	below  bool
	change func(V) V
	done   map[*node[leaf]]*node[leaf]
}

// NewRewrite returns a Rewrite of a key or, with below, of all keys that begin with it.
func NewRewrite[V any](key string, below bool, change func(V) V) *Rewrite[V] {
	return &Rewrite[V]{key, below, change, map[*node[leaf]]*node[leaf]{}}
}

// Map returns a version with the other rows.
func (r *Rewrite[V]) Map(m Map[V]) Map[V] {
	root := r.node(m.tree.root, r.key)
	if root == m.tree.root {
		return m
	}
	t := *m.tree
	t.root = root
	return Map[V]{tree: &t}
}

// node returns what a node becomes, where rest is left of the key.
func (r *Rewrite[V]) node(n *node[leaf], rest string) *node[leaf] {
	if now, ok := r.done[n]; ok {
		return now
	}
	now := &node[leaf]{version: n.version, text: n.text, value: n.value, children: slices.Clone(n.children)}
	changed := false
	if rest == "" && n.value != nil {
		changed = true
		now.value = &value[leaf]{key: n.value.key, row: leaf{r.change(unwrap[V](n.value)), n.value.row.stamp}}
	}
	for i, old := range n.children {
		left, further := "", r.below
		if rest != "" {
			left, further = strings.CutPrefix(rest, old.prefix())
			if !further && r.below && strings.HasPrefix(old.prefix(), rest) {
				left, further = "", true
			}
		}
		if !further {
			continue
		}
		if child := r.node(old, left); child != old {
			now.children[i] = child
			changed = true
		}
	}
	if !changed {
		now = n
	}
	r.done[n] = now
	return now
}
