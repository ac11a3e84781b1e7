// Package imports implements the logic that is common to importing data into Muster's etcd store
// and into its ZooKeeper store. It defines the steps of an import, and the digests with which the
// importing client finds the items that differ from the source. See DESIGN.md.
package imports

import (
	"errors"
	"fmt"
	"slices"

	"github.com/muster-sd/muster/internal/mvcc"
)

// Errors that both the etcd store and the ZooKeeper store return.
var (
	ErrDenied     = &mvcc.Error{Code: mvcc.Denied, Text: "Permission denied: an import requires a token with the global-management policy"}
	ErrInProgress = &mvcc.Error{Code: mvcc.NotReady, Text: "the store rejects clients during an import; run the import command with -finish or -abort"}
)

// Action is the kind of a [Step].
type Action string

// Values of [Action].
const (
	// Begin starts an import into an empty store, which then rejects ordinary clients. It can also
	// take over an unfinished import, unless the source's cluster ID has changed or its revision or
	// zxid has decreased.
	Begin Action = "begin"
	// Copy writes and deletes items. The client sends one batch at a time, so that the store
	// applies them in order. The store keeps its own invariants: it counts the children of each
	// znode itself, and rejects a znode without its parent and a key without its lease. It produces
	// no watch events or tombstones, because it has no clients meanwhile.
	Copy Action = "copy"
	// Finish completes the import, and opens the store to clients. Only this step advances the
	// store's revision or zxid to the source's, so an aborted import does not affect the next one.
	Finish Action = "finish"
	// Abort cancels the import, and opens the store to clients. All imported items must have been
	// deleted first.
	Abort Action = "abort"
)

// State describes an unfinished import.
type State struct {
	// Source identifies the source cluster, if it has an ID.
	Source string `codec:"Source"`
	// Run identifies the run of the import command that last sent [Begin]. Steps from other runs
	// are rejected, so a delayed batch from a killed run cannot change data that a later run has
	// verified.
	Run string `codec:"Run"`
	// Position is the source's highest known revision or zxid.
	Position int64 `codec:"Position"`
	// Root is the znode whose subtree is imported, or empty for the whole store.
	Root string `codec:"Root,omitempty" json:",omitempty"`
}

// Step holds the fields that the import commands of the etcd and ZooKeeper stores have in common.
type Step struct {
	Action Action `codec:"Action"`
	State  `codec:"State"`
	// Delete names the items to delete, in order.
	Delete [][]byte `codec:"Delete"`
	// Quota is the size limit of the store in bytes, from the leader's configuration.
	Quota int64 `codec:"Quota" json:"-"`
}

// CheckBatch validates a step. items and size are the number and the total size in bytes of the
// items that the same command writes.
func (s *Step) CheckBatch(items, size int) error {
	for _, name := range s.Delete {
		items, size = items+1, size+len(name)
	}
	switch {
	case !slices.Contains([]Action{Begin, Copy, Finish, Abort}, s.Action):
		return fmt.Errorf("invalid import action %.32q: use begin, copy, finish or abort", s.Action)
	case s.Run == "" || len(s.Run) > maxID || len(s.Source) > maxID:
		return fmt.Errorf("an import needs a Run of 1 to %d bytes and a Source of at most %[1]d; they have %d and %d", maxID, len(s.Run), len(s.Source))
	case s.Position < 0 || s.Position > MaxPosition:
		return fmt.Errorf("the import position %d is not between 0 and %d", s.Position, int64(MaxPosition))
	case s.Action != Copy && items > 0:
		return fmt.Errorf("the import action %s takes no items", s.Action)
	case items > MaxBatchItems || size > MaxBatchBytes:
		return &mvcc.Error{Code: mvcc.TooLarge, Text: fmt.Sprintf(
			"the import batch has %d items and %d bytes; the limits are %d and %d", items, size, MaxBatchItems, MaxBatchBytes)}
	}
	return nil
}

// Next returns the state of the import after step s, or an error if the step is not allowed.
// current is nil if no import is in progress, and empty tells whether the store has no items.
func (s *Step) Next(current *State, empty bool) (*State, error) {
	switch {
	case current != nil && current.Root != s.Root && current.Root == "":
		return nil, errors.New("an import of the whole store is in progress; finish or abort it first")
	case current != nil && current.Root != s.Root:
		return nil, fmt.Errorf("an import of the subtree %q is in progress; finish or abort it first", current.Root)
	case s.Action == Begin && empty:
		return new(s.State), nil
	case s.Action == Begin && current == nil:
		return nil, errors.New("the store is not empty and no import is in progress; an import needs an empty store")
	case current == nil:
		return nil, errors.New("no import is in progress")
	case s.Action != Begin && s.Run != current.Run:
		return nil, errors.New("another run of the import command has taken over")
	case s.Action == Abort && !empty:
		return nil, errors.New("the imported items must be deleted before the import is aborted")
	case s.Action == Begin && s.Source != current.Source:
		return nil, fmt.Errorf("the import began with a different source: cluster %s, not %s; to start over, use -abort", current.Source, s.Source)
	case s.Action == Begin && s.Position < current.Position:
		return nil, fmt.Errorf("the source is a different cluster or was restored: its revision or zxid is %d, but the import has reached %d; to start over, use -abort", s.Position, current.Position)
	}
	return &State{Source: current.Source, Run: s.Run, Root: s.Root, Position: max(current.Position, s.Position)}, nil
}

// CheckQuota rejects a step that grows a store beyond its quota.
func (s *Step) CheckQuota(store string, before, after int64) error {
	if after > max(before, s.Quota) {
		return &mvcc.Error{Code: mvcc.TooLarge, Text: fmt.Sprintf(
			"the import needs at least %d bytes, but %s.quota_bytes is %d; raise it on every server and repeat the command; "+
				"copies of data that the source has deleted are removed last, so if the source has shrunk, start over with -abort", after, store, s.Quota)}
	}
	return nil
}
