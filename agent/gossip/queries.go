package gossip

import (
	"context"
	"errors"
	"net/netip"
	"time"
)

// What a pool tells of itself and its members.

// Addr returns the address that others are told.
func (p *Pool) Addr() netip.AddrPort { return p.self.at }

// Self returns this member.
func (p *Pool) Self() Member {
	p.table.mu.Lock()
	defer p.table.mu.Unlock()
	return p.table.records[p.self.name].member()
}

// Members lists all members that are known, in no promised order. The caller
// may keep the list, but not change the tags.
func (p *Pool) Members() []Member { return p.listed(p.table.records) }

// Servers lists those of [Pool.Members] that are servers: a few of perhaps thousands.
func (p *Pool) Servers() []Member { return p.listed(p.table.servers) }

// Pruned reports whether the server with a node ID was removed with [Pool.ForceLeave] and prune, and
// is listed under no other name.
func (p *Pool) Pruned(id string) bool {
	p.table.mu.Lock()
	defer p.table.mu.Unlock()
	pruned := false
	for _, r := range p.table.servers {
		if r.id != id {
			continue
		}
		if !r.hidden() {
			return false
		}
		pruned = pruned || !r.renamed
	}
	return pruned
}

// Size returns the number of known members, including those that failed or left.
func (p *Pool) Size() int { return int(p.table.size.Load()) }

// Live returns the number of live members, including this one.
func (p *Pool) Live() int { return int(p.table.live.Load()) }

// listed returns the members of one of the table's maps, except for pruned ones.
func (p *Pool) listed(records members) []Member {
	p.table.mu.Lock()
	defer p.table.mu.Unlock()
	out := make([]Member, 0, len(records))
	for _, r := range records {
		if !r.hidden() {
			out = append(out, r.member())
		}
	}
	return out
}

// Subscribe returns a channel that is sent a value after members changed.
// Values may be merged, so the reader looks at all members again.
func (p *Pool) Subscribe() (changed <-chan struct{}, cancel func()) { return p.notifier.subscribe() }

// RTT returns the last measured round trip to a member.
func (p *Pool) RTT(name string) (time.Duration, bool) {
	p.table.mu.Lock()
	defer p.table.mu.Unlock()
	r := p.table.records[name]
	if r == nil || r.rtt <= 0 {
		return 0, false
	}
	return r.rtt, true
}

// HeardLately reports whether anything was heard of any other member since about
// when [Pool.Leave] began, if that ended just now.
func (p *Pool) HeardLately() bool {
	p.table.mu.Lock()
	defer p.table.mu.Unlock()
	return p.departure.heardLately()
}

// ForgetAfter is how long after it failed a member is forgotten by this agent: as
// long as the member's own tag says, or else this agent's configuration.
func (p *Pool) ForgetAfter(m *Member) time.Duration {
	r := record{meta: meta{tags: m.Tags}}
	return r.failedTimeout(p.table.failedTimeout)
}

// DroppedSince says of a member that was dropped since a time, because it belongs to
// another cluster, that two clusters cannot become one. It is nil if there is none.
func (p *Pool) DroppedSince(t time.Time) error {
	p.table.mu.Lock()
	defer p.table.mu.Unlock()
	return p.foreign.droppedSince(t)
}

// Disputes says of which members another agent wanted the name or the ID lately, while
// they were there.
func (p *Pool) Disputes() []string {
	p.table.mu.Lock()
	defer p.table.mu.Unlock()
	return p.disputes.list()
}

// Places counts how often this member took the place of its node anew. What others
// wrote of the node before may be that of its former name.
func (p *Pool) Places() int {
	p.table.mu.Lock()
	defer p.table.mu.Unlock()
	return p.former.takeovers
}

// Refused says why the pool did not let this member in when it tried last, or nil.
// What it knows of the members then is true, but its own name or ID is another's.
func (p *Pool) Refused() error {
	p.table.mu.Lock()
	defer p.table.mu.Unlock()
	if p.joiner.refused == nil && (p.former.pending() || p.joiner.undecided()) {
		return ErrNotYet
	}
	return p.joiner.refused
}

// AwaitPlace waits while it is not clear whether the pool lets this member in, or while the
// pool finds out that this node has another name now. It says why the pool refuses this
// member, or nil.
func (p *Pool) AwaitPlace(ctx context.Context) error {
	err := p.Refused()
	if !errors.Is(err, ErrNotYet) {
		return err
	}
	changed, cancel := p.Subscribe()
	defer cancel()
	for err = p.Refused(); errors.Is(err, ErrNotYet) && ctx.Err() == nil; err = p.Refused() {
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
	return err
}

// Figures are what a pool counts about itself, beside its members.
type Figures struct {
	// Health is how badly this agent hears others: 0 is well, and each step makes
	// it slower to suspect anybody.
	Health int
	// Clock is the time of the pool's clock, and Newest that of the newest event.
	Clock, Newest uint64
	// News are the messages that still go round, and Events the events that wait
	// to be told here.
	News, Events int
	// Joined, Failed and Left are how often other members came, failed and left, Flapped how
	// often one that failed was back at once, and Dropped how many packets were, since the pool
	// was opened.
	Joined, Failed, Left, Flapped, Dropped uint64
}

// Figures returns the figures of this moment.
func (p *Pool) Figures() Figures {
	p.table.mu.Lock()
	f := Figures{Clock: uint64(p.table.clock), Newest: p.events.log.newest, Events: len(p.events.waiting)}
	p.table.mu.Unlock()
	f.Joined, f.Failed, f.Left = p.notifier.joined.Load(), p.notifier.failed.Load(), p.notifier.left.Load()
	f.Flapped, f.Dropped = p.notifier.flapped.Load(), p.transport.dropped.Load()
	f.Health, f.News = p.list.Load().GetHealthScore(), p.queue.NumQueued()
	return f
}
