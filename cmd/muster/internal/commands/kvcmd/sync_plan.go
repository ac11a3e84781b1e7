package kvcmd

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/api/client"
)

// action is what a sync does with a key. The values appear in the command's output.
type action string

const (
	actionAdd    action = "add"
	actionChange action = "change"
	actionDelete action = "delete"
	// actionKeep is for a key that has no file and is not deleted.
	actionKeep action = "keep"
)

// step is the part of a plan that concerns one key.
type step struct {
	action action
	key    string
	stored *api.KVPair // nil for actionAdd
	value  []byte      // the file's content
	reason string      // for actionKeep
}

// plan is the difference between a directory and the keys under a prefix.
type plan struct {
	steps     []step        // ordered by key
	unchanged []*api.KVPair // the keys that equal their files
}

// newPlan compares files with the keys under prefix. If remove is set, it deletes the keys that have
// no file, except for those that an export could not have written.
func newPlan(prefix string, files map[string][]byte, stored storedKeys, remove bool) *plan {
	p := &plan{}
	for path, value := range files {
		switch old := stored[path]; {
		case old == nil:
			p.steps = append(p.steps, step{action: actionAdd, key: prefix + path, value: value})
		case bytes.Equal(old.Value, value):
			p.unchanged = append(p.unchanged, old)
		default:
			p.steps = append(p.steps, step{action: actionChange, key: old.Key, stored: old, value: value})
		}
	}
	var obstacle func(path string) string // built on first use, because most syncs do not need it
	for path, old := range stored {
		if _, ok := files[path]; ok {
			continue
		}
		if obstacle == nil {
			obstacle = obstacles(files, stored)
		}
		s := step{action: actionKeep, key: old.Key, stored: old}
		switch fault := obstacle(path); {
		case fault != "":
			s.reason = "cannot be a file: " + fault
		case remove:
			s.action = actionDelete
		default:
			s.reason = "no file"
		}
		p.steps = append(p.steps, s)
	}
	slices.SortFunc(p.steps, func(a, b step) int { return strings.Compare(a.key, b.key) })
	slices.SortFunc(p.unchanged, func(a, b *api.KVPair) int { return strings.Compare(a.Key, b.Key) })
	return p
}

// obstacles returns a function that gives the reason why an export may have been unable to write a
// stored path, or "" if there is no such reason.
//
// A collision counts only if both names are stored. If the user replaces the file "a" with "a/b" or
// with "A", the new name is not stored yet, so the sync deletes the key "a".
func obstacles(files map[string][]byte, stored storedKeys) func(path string) string {
	inStore, onDisk := newLayout(maps.Keys(stored)), newLayout(maps.Keys(files))
	exported := map[string]bool{}
	for path := range onDisk {
		if inStore.has(path) {
			exported[folded(path)] = true
		}
	}
	displaced := func(path string) bool { return !onDisk.has(path) && exported[folded(path)] }
	return func(path string) string {
		if fault := inStore.fault(path); fault != "" {
			return fault
		}
		if displaced(path) || slices.ContainsFunc(slices.Collect(parents(path)), displaced) {
			return textSameSpelling
		}
		return ""
	}
}

// count returns the number of steps with an action.
func (p *plan) count(a action) (n int) {
	for _, s := range p.steps {
		if s.action == a {
			n++
		}
	}
	return n
}

// operations returns the operations of the batch that carries out the plan, or nil if the plan
// changes nothing. It fails if the plan would change a locked key, or exceeds the limits.
//
// Each operation requires that its key is still as it was read. Acquiring a lock changes a key's
// index, so the batch also fails if a key has been locked in the meantime.
func (p *plan) operations(limits *client.KVBatchLimits) ([]client.KVBatchOp, error) {
	var ops []client.KVBatchOp
	var size int64
	for _, s := range p.steps {
		if s.action == actionKeep {
			continue
		}
		op := client.KVBatchOp{Verb: api.KVCAS, Key: s.key, Value: s.value}
		if s.stored != nil {
			if s.stored.Session != "" {
				return nil, fmt.Errorf("it would %s the key %q, which the session %s has locked", s.action, s.key, s.stored.Session)
			}
			op.Flags, op.Index = s.stored.Flags, s.stored.ModifyIndex
		}
		if s.action == actionDelete {
			op.Verb = api.KVDeleteCAS
		}
		ops, size = append(ops, op), size+int64(len(op.Key)+len(op.Value))
	}
	switch {
	case len(ops) == 0:
		return nil, nil
	case int64(len(ops)) > limits.MaxOperations:
		return nil, fmt.Errorf("it would change %d keys, and the limit is %d; sync the subdirectories separately", len(ops), limits.MaxOperations)
	case size > limits.MaxBytes:
		return nil, fmt.Errorf("it would write %d bytes of keys and values, and the limit is %d; sync the subdirectories separately", size, limits.MaxBytes)
	}
	// Check the unchanged keys too. Otherwise two concurrent syncs that change different keys would
	// both succeed, and leave a mixture of their directories. The checks use only the room that the
	// changes leave, so that the limits do not restrict the size of the directory.
	for _, old := range p.unchanged {
		size += int64(len(old.Key))
		if int64(len(ops)) == limits.MaxOperations || size > limits.MaxBytes {
			break
		}
		ops = append(ops, client.KVBatchOp{Verb: api.KVCheckIndex, Key: old.Key, Index: old.ModifyIndex})
	}
	return ops, nil
}

// isApplied reports whether stored, a later read of the keys under prefix, has all of the plan's
// changes.
func (p *plan) isApplied(prefix string, stored storedKeys) bool {
	return !slices.ContainsFunc(p.steps, func(s step) bool {
		now := stored[s.key[len(prefix):]]
		switch s.action {
		case actionKeep:
			return false
		case actionDelete:
			return now != nil
		}
		return now == nil || !bytes.Equal(now.Value, s.value)
	})
}
