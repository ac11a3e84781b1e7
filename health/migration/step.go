package migration

import (
	"fmt"
	"slices"
	"strings"

	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv"
)

// Action says what a [Step] does.
type Action string

const (
	// Begin starts the migration. From then on, Muster rejects writes to the objects that Consul
	// owns. Before it logs this step, the leader raises Muster's index above Consul's.
	Begin Action = "begin"
	// Pass records that "muster migrate" has completed one round of comparing and copying.
	Pass Action = "pass"
	// Fence increments [Status.Epoch]. Runs of "muster migrate" that are already in progress can
	// then no longer import the older data that they have read.
	Fence Action = "fence"
	// Handover makes Muster the owner of the keys with a prefix.
	Handover Action = "handover"
	// Undo makes Consul the owner of a handed-over key prefix again.
	Undo Action = "undo"
	// Finish makes Muster the owner of all data, and deletes the nodes that were copied from
	// Consul's agents.
	Finish Action = "finish"
	// ForceFinish makes Muster the owner of all data, like Finish, but keeps the nodes that were
	// copied from Consul's agents.
	ForceFinish Action = "force-finish"
)

// Step is the command that changes the migration's [Status]. Its result is the new status.
type Step struct {
	Action Action `codec:"Action"`
	Epoch  uint64 `codec:"Epoch"`
	// Source identifies the Consul cluster. Only Begin and Pass use it.
	Source Source `codec:"Source"`
	// Prefix is the key prefix whose owner changes. Only Handover and Undo use it.
	Prefix string `codec:"Prefix"`
	// Index depends on the action. For Begin, it is Consul's Raft index. For Handover, it is
	// Consul's KV index. For Undo, it is Muster's KV index at which the caller compared the keys.
	Index uint64 `codec:"Index"`
}

// Heartbeat is a request for the [Status] with the time at which "muster migrate" last compared
// both clusters, even if it copied nothing. The leader keeps that time only in memory, so an idle
// migration does not grow the Raft log.
type Heartbeat struct {
	// Record tells the leader that "muster migrate" has just compared both clusters and found
	// nothing to copy.
	Record bool `codec:"Record"`
}

// Validate validates the step without reading the state.
func (c *Step) Validate() error {
	switch c.Action {
	case Begin, Pass:
		if len(c.Source.Servers) == 0 {
			return fmt.Errorf("the migration step %q requires Source.Servers", c.Action)
		}
		if c.Index > maxSourceIndex {
			return fmt.Errorf("the source's index %d exceeds the limit of %d", c.Index, uint64(maxSourceIndex))
		}
	case Handover, Undo:
		if c.Prefix == "" || len(c.Prefix) > maxPrefixBytes {
			return fmt.Errorf("the prefix has %d bytes, but must have 1 to %d", len(c.Prefix), maxPrefixBytes)
		}
	case Fence, Finish, ForceFinish:
	default:
		return fmt.Errorf("unknown migration step %.64q", c.Action)
	}
	return nil
}

// After returns the status that results from applying the step c at the time at, in Unix
// milliseconds. keys is Muster's current KV table.
func (s Status) After(c *Step, keys kv.Table, at int64) (Status, error) {
	if c.Action == Begin && s.Phase == None {
		if keys.Len() > 0 {
			return s, conflict("muster migrate requires an empty KV store, but it has %d keys", keys.Len())
		}
		return Status{Phase: Copying, Epoch: 1, Floor: c.Index + IndexGap, Source: c.Source}, nil
	}
	if err := s.checkEpoch(c.Epoch); err != nil {
		return s, err
	}
	switch c.Action {
	case Begin:
		return s, conflict("muster migrate has already begun")
	case Pass:
		s.Source, s.LastPass = c.Source, at
		return s, nil
	case Handover:
		if s.Covering(c.Prefix) != nil {
			return s, nil
		}
		if len(s.HandedOver) >= maxPrefixes {
			return s, conflict("cannot hand over %q: the limit is %d prefixes", c.Prefix, maxPrefixes)
		}
		s.HandedOver = append(slices.Clone(s.HandedOver), Prefix{c.Prefix, c.Index})
	case Undo:
		if err := s.CheckUndo(c.Prefix); err != nil {
			return s, err
		}
		if err := checkUnused(keys, c.Prefix, c.Index); err != nil {
			return s, err
		}
		s.HandedOver = slices.DeleteFunc(slices.Clone(s.HandedOver), func(p Prefix) bool { return strings.HasPrefix(p.Name, c.Prefix) })
	case Finish, ForceFinish:
		s.Phase = Finished
	}
	s.Epoch++
	return s, nil
}

// CheckUndo returns an error unless the keys with prefix can be given back to Consul. The prefix
// must have been handed over to Muster, and must not lie within a shorter prefix that was handed
// over too.
func (s *Status) CheckUndo(prefix string) error {
	for _, p := range s.HandedOver {
		if p.Name != prefix && strings.HasPrefix(prefix, p.Name) {
			return conflict("cannot undo the handover of %q: it is part of the handed-over prefix %q", prefix, p.Name)
		}
	}
	if s.Covering(prefix) == nil {
		return conflict("the prefix %q is not handed over; the handed-over prefixes are %q", prefix, s.Prefixes())
	}
	return nil
}

// checkUnused returns an error if a key below prefix is locked or has changed after index.
func checkUnused(keys kv.Table, prefix string, index uint64) error {
	entries, changed := keys.List(&kv.List{Prefix: prefix}, nil)
	for _, e := range entries {
		if e.Session != "" {
			return conflict("cannot undo the handover of %q: the key %q is locked in Muster", prefix, e.Key)
		}
	}
	if changed > index {
		return conflict("cannot undo the handover of %q: keys changed in Muster during the comparison; stop their writers and try again", prefix)
	}
	return nil
}

// checkEpoch returns an error unless a migration is in progress, and no change of ownership has
// begun since the caller read the given value of [Status.Epoch].
func (s *Status) checkEpoch(epoch uint64) error {
	switch {
	case s.Phase == None:
		return conflict("no migration is in progress: muster migrate has not copied anything to this cluster")
	case s.Phase == Finished:
		return conflict("the migration is finished: muster migrate can no longer change this cluster")
	case s.Epoch != epoch:
		return conflict("another run of muster migrate changed the migration (epoch %d, expected %d); try again", s.Epoch, epoch)
	}
	return nil
}

func conflict(format string, args ...any) error {
	return &mvcc.Error{Code: mvcc.Conflict, Text: fmt.Sprintf(format, args...)}
}
