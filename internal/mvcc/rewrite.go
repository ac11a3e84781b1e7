package mvcc

import (
	"slices"
	"strings"
)

// Rewrite replaces the row of one key, or the rows of all keys with a prefix, in many versions of a
// map. Tree nodes that the versions shared before are still shared afterwards.
//
// A Rewrite wakes no watchers, so use it only on old versions that are no longer watched.
type Rewrite[V any] struct {
	key    string
	below  bool
	change func(V) V
	done   map[*node]*node
}

// NewRewrite returns a Rewrite that applies change to the row of key. If below is true, it applies
// change to the rows of all keys that begin with key.
func NewRewrite[V any](key string, below bool, change func(V) V) *Rewrite[V] {
	return &Rewrite[V]{key, below, change, map[*node]*node{}}
}

// Map returns a copy of m in which the selected rows have been replaced.
func (r *Rewrite[V]) Map(m Map[V]) Map[V] {
	root := r.node(m.tree.root, r.key)
	if root == m.tree.root {
		return m
	}
	t := *m.tree
	t.root = root
	return Map[V]{&t}
}

// node returns the rewritten version of n, or n itself if nothing below it changes. rest is the
// part of r.key that remains to be matched below n.
func (r *Rewrite[V]) node(n *node, rest string) *node {
	if now, ok := r.done[n]; ok {
		return now
	}
	now := &node{version: n.version, text: n.text, value: n.value, children: slices.Clone(n.children)}
	changed := false
	if rest == "" && n.value != nil {
		changed = true
		now.value = &value{key: n.value.key, row: leaf{r.change(unwrap[V](n.value)), n.value.row.stamp}}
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
