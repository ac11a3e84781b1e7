package gossip

import "errors"

// ErrNotYet says that this node has its place within seconds: this member is just joining,
// or the place is still taken by itself, which the others find out.
var ErrNotYet = errors.New("the gossip pool has not yet accepted this node under its name")

// formerNames are the names that this node had before, and that others still hold for
// members. The table's mutex guards the fields, and is held where nothing else is said.
type formerNames struct {
	*common
	leaves    map[incarnationKey]message // to the incarnations by those names
	listed    bool                       // others have this incarnation for a member
	takeovers int                        // how often this member took the place of its node anew
}

// remember notes an incarnation by another name.
func (f *formerNames) remember(c candidate) {
	key := incarnationKey{c.name, c.meta.incarnation}
	if _, known := f.leaves[key]; known || len(f.leaves) >= maxFormer {
		return
	}
	f.leaves[key] = message{kind: kindLeave, name: c.name, incarnation: c.meta.incarnation, flags: leavePrune}
	f.logger.Info("this node was renamed; replacing its previous membership", "before", c.name, "address", c.at)
}

// noteListed takes over that others hold an incarnation of this member for one.
func (f *formerNames) noteListed(incarnation uint64) {
	if f.listed || incarnation != f.self.incarnation {
		return
	}
	f.listed = true
	if len(f.leaves) > 0 {
		f.countTakeover()
	}
}

// forget ends that, once nobody who was asked holds the former names for members.
func (f *formerNames) forget() {
	if len(f.leaves) > 0 {
		clear(f.leaves)
		f.countTakeover()
	}
}

func (f *formerNames) countTakeover() {
	f.takeovers++
	f.table.markChanged()
}

// pending reports whether this member still waits for its node's place.
func (f *formerNames) pending() bool { return len(f.leaves) > 0 && !f.listed }

// announceLeaves declares that the incarnations by other names have left. Members that know
// what became of them need no such word, but older ones keep a node's ID for its name. It
// takes the mutex.
func (f *formerNames) announceLeaves() {
	f.table.mu.Lock()
	var all []message
	for key, m := range f.leaves {
		if m.time == 0 {
			m.time = f.table.clock.tick()
			f.leaves[key] = m
		}
		all = append(all, m)
	}
	f.table.mu.Unlock()
	for _, m := range all {
		f.sendToAll(m)
	}
}
