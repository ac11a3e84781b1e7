package simulator

import (
	"bytes"
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/kv/znode"
)

// reference records the committed Raft log, and the state after each entry. It takes each entry
// from the first server that applies it. All servers' states and all clients' results are compared
// with the reference.
type reference struct {
	fail    func(format string, args ...any)
	machine *state.Machine

	mu      sync.Mutex
	entries []*raft.Log
	steps   []step // the empty state, and the state after each entry
	votes   map[ballot]string
}

// step is a state, and the time at which its last entry was known to be committed.
type step struct {
	*state.View
	at       time.Time
	restores int // the number of snapshot restores up to this state
	// znodeOps are the successful ZooKeeper operations of the entry. They are recorded because the
	// znode store keeps no earlier versions.
	znodeOps []znode.Op
}

type ballot struct {
	voter string
	term  uint64
}

func newReference(fail func(string, ...any)) *reference {
	r := &reference{fail: fail, machine: state.NewMachine(), votes: map[ballot]string{}}
	r.steps = []step{{View: r.machine.View(), at: time.Now()}}
	return r
}

// applied checks that a server applies the same entries as all others.
func (r *reference) applied(server string, entries []*raft.Log) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, e := range entries {
		i, found := slices.BinarySearchFunc(r.entries, e.Index, func(have *raft.Log, index uint64) int { return cmp.Compare(have.Index, index) })
		switch {
		case i == len(r.entries):
			r.append(&raft.Log{Index: e.Index, Term: e.Term, Type: e.Type, Data: bytes.Clone(e.Data)})
		case !found:
			r.fail("%s applies entry %d of term %d, where other servers have no command", server, e.Index, e.Term)
		case r.entries[i].Term != e.Term || !bytes.Equal(r.entries[i].Data, e.Data):
			r.fail("%s applies entry %d of term %d, where other servers have one of term %d", server, e.Index, e.Term, r.entries[i].Term)
		}
	}
}

func (r *reference) append(e *raft.Log) {
	before := r.machine.View()
	result := r.machine.Apply(e).(state.Result)
	after, restores := r.machine.View(), r.steps[len(r.entries)].restores
	_, cmd, _ := state.Decode(e.Data)
	if result.OK && e.Type == raft.LogCommand {
		if _, ok := cmd.(*state.Restore); ok {
			restores++
		}
	}
	r.entries, r.steps = append(r.entries, e), append(r.steps, step{after, time.Now(), restores, successfulOps(cmd, result)})
	for name, n := range map[string][2]int64{
		"index":    {int64(before.Index), int64(after.Index)},
		"revision": {before.Etcd.Revision(), after.Etcd.Revision()},
		"zxid":     {before.Znodes.Zxid(), after.Znodes.Zxid()},
	} {
		if n[1] < n[0] || n[1] >= 1<<53 {
			r.fail("entry %d moves the %s from %d to %d", e.Index, name, n[0], n[1])
		}
	}
	if after.Protocol() > oldProtocol { // entries of the old protocol keep their old, faulty effect
		r.checkNodeIDs(after)
	}
}

func successfulOps(cmd any, result state.Result) (ops []znode.Op) {
	w, ok := cmd.(*znode.Write)
	written, err := state.Payload[znode.Written](result)
	if !ok || err != nil {
		return nil
	}
	outcomes := written.Outcomes
	for _, b := range w.Batches {
		for i, request := range b.Requests {
			if outcomes[i].Code == 0 {
				ops = append(ops, request...)
			}
		}
		outcomes = outcomes[len(b.Requests):]
	}
	return ops
}

// checkNodeIDs checks that each node's ID finds that node.
func (r *reference) checkNodeIDs(v *state.View) {
	nodes, _ := v.Catalog.Nodes(&catalog.Nodes{}, nil)
	for _, n := range nodes {
		if found := v.Catalog.NodeByID(n.ID); n.ID != "" && (found == nil || found.Name != n.Name) {
			r.fail("at index %d, the ID of node %s finds %+v", v.Index, n.Name, found)
		}
	}
}

// voted checks that no server votes twice in a term.
func (r *reference) voted(voter string, term uint64, candidate string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if earlier, ok := r.votes[ballot{voter, term}]; ok && earlier != candidate {
		r.fail("%s votes for %s and for %s in term %d", voter, earlier, candidate, term)
	}
	r.votes[ballot{voter, term}] = candidate
}

func (r *reference) forgetVotes(voter string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for b := range r.votes {
		if b.voter == voter {
			delete(r.votes, b)
		}
	}
}

// position returns the number of the current state, for use with since.
func (r *reference) position() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.steps) - 1
}

// since returns the state at a position and all later states. An operation is linearizable if its
// result agrees with one of the states since the operation began.
func (r *reference) since(position int) []step {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clip(r.steps[position:])
}

func (r *reference) last() step { return r.since(r.position())[0] }

func (r *reference) current() *state.View { return r.last().View }

// at returns the newest state whose index is not above the given one.
func (r *reference) at(index uint64) *state.View {
	steps := r.since(0)
	i, _ := slices.BinarySearchFunc(steps, index+1, func(s step, index uint64) int { return cmp.Compare(s.Index, index) })
	return steps[i-1].View
}

// checkReplay verifies that replaying the log as a restarted server does, in batches whose entries
// share a transaction, leads to the same states.
func (r *reference) checkReplay() {
	r.mu.Lock()
	defer r.mu.Unlock()
	replayed, done := state.NewMachine(), 0
	replayed.Expect(1 << 62)
	for batch := range slices.Chunk(r.entries, 64) {
		replayed.ApplyBatch(batch)
		done += len(batch)
		if got, want := replayed.View(), r.steps[done]; got.Hash() != want.Hash() || got.Index != want.Index || got.Recount() != got.Hash() {
			r.fail("replaying the log up to entry %d gives another state than applying it", batch[len(batch)-1].Index)
			return
		}
	}
}
