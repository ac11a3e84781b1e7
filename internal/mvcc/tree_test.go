package mvcc

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
)

// A tree must have the same contents as a Go map after random changes, in edits that are either
// committed or discarded. Earlier versions of the tree must not change.
func TestTreeAgainstMap(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	now, model := newTree(), map[string]int{}
	type version struct {
		tree *tree
		want map[string]int
	}
	var kept []version
	for step := range 3000 {
		e, next := now.edit(), map[string]int{}
		maps.Copy(next, model)
		for range 1 + random.IntN(6) {
			key := randomKey(random)
			want, exists := next[key]
			if v := e.root.get(key); exists != (v != nil) || exists && v.row.row != want {
				t.Fatalf("step %d: get(%q) = %v, want %d, %t", step, key, v, want, exists)
			}
			if random.IntN(2) == 0 {
				e.set(key, leaf{row: step})
				next[key] = step
			} else {
				old := e.remove(key)
				if _, there := next[key]; there != (old != nil) {
					t.Fatalf("step %d: removing %q found %v", step, key, old)
				}
				delete(next, key)
			}
		}
		if random.IntN(4) == 0 {
			continue // discard this edit
		}
		now, model = e.commit(), next
		e.notify()
		if step%100 == 0 {
			kept = append(kept, version{now, next})
		}
		checkTree(t, now, model)
	}
	for _, v := range kept {
		checkTree(t, v.tree, v.want)
	}
}

func randomKey(r *rand.Rand) string {
	b := make([]byte, r.IntN(6))
	for i := range b {
		b[i] = "abc\x00/"[r.IntN(5)]
	}
	return string(b)
}

func checkTree(t *testing.T, got *tree, want map[string]int) {
	t.Helper()
	var keys []string
	got.root.each(func(v *value) bool {
		if row, ok := want[v.key]; !ok || row != v.row.row {
			t.Fatalf("%q holds %d, want %d", v.key, v.row.row, row)
		}
		keys = append(keys, v.key)
		return true
	})
	if len(keys) != len(want) || got.size != len(want) || !slices.IsSorted(keys) {
		t.Fatalf("%d keys, size %d, want %d: %q", len(keys), got.size, len(want), keys)
	}
	checkNode(t, got.root, true)
}

// checkNode fails the test if the subtree of n has a node that should have been merged with its
// child or removed.
func checkNode(t *testing.T, n *node, root bool) {
	t.Helper()
	if !root && (n.prefix() == "" || n.value == nil && len(n.children) < 2) {
		t.Fatalf("a node %q has no value and %d edges", n.prefix(), len(n.children))
	}
	labels := n.labels()
	for i, child := range n.children {
		if child.prefix()[0] != labels[i] || i > 0 && labels[i-1] >= labels[i] {
			t.Fatalf("edge %q of %q leads to %q", labels[i], n.prefix(), child.prefix())
		}
		checkNode(t, child, false)
	}
}

// A notifier must wake every listener, whether it starts to listen before, while or after the
// notifier fires.
func TestBellWakesAll(t *testing.T) {
	for range 200 {
		var b notifier
		var listeners sync.WaitGroup
		for range 4 {
			listeners.Go(func() { <-b.listen() })
		}
		listeners.Go(b.fire)
		listeners.Wait()
		<-b.listen()
		b.fire()
	}
}

// A tree must allocate no channels while it has no listeners.
func TestBellsAreFreeUntilHeard(t *testing.T) {
	e := newTree().edit()
	for i := range 100 {
		e.set(fmt.Sprintf("key-%d", i), leaf{row: i})
	}
	tree := e.commit()
	e.notify()
	if tree.root.get("key-7").notifier.channel.Load() != nil {
		t.Error("a bell has a channel that nobody asked for")
	}
}
