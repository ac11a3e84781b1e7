package gossip

import (
	"bytes"
	"encoding/binary"
	"errors"
	"net/netip"
	"slices"
	"time"

	"github.com/hashicorp/memberlist"
)

// delegate is what memberlist calls. It calls several of these with its own
// lock held, so none may call memberlist back.
type delegate struct{ *Pool }

var (
	_ memberlist.Delegate         = delegate{}
	_ memberlist.EventDelegate    = delegate{}
	_ memberlist.AliveDelegate    = delegate{}
	_ memberlist.MergeDelegate    = delegate{}
	_ memberlist.ConflictDelegate = delegate{}
	_ memberlist.PingDelegate     = delegate{}
)

// NodeMeta returns the tags of this member.
func (d delegate) NodeMeta(int) []byte { return d.self.published.Load().raw }

// NotifyMsg takes a message of ours.
func (d delegate) NotifyMsg(b []byte) {
	m, err := decodeMessage(b)
	if err != nil {
		if ok, _ := d.limit.allow("message", time.Now()); ok {
			d.logger.Warn("dropped a gossip message", "reason", err)
		}
		return
	}
	d.receive(m)
}

// GetBroadcasts returns messages of ours that wait to be sent.
func (d delegate) GetBroadcasts(overhead, limit int) [][]byte {
	return d.queue.GetBroadcasts(overhead, limit)
}

// LocalState returns what memberlist does not know.
func (d delegate) LocalState(bool) []byte {
	d.table.mu.Lock()
	defer d.table.mu.Unlock()
	return d.table.exchange(time.Now()).encode()
}

// MergeRemoteState takes over what memberlist does not know.
func (d delegate) MergeRemoteState(b []byte, join bool) {
	e, err := decodeExchange(b)
	if err != nil {
		if ok, _ := d.limit.allow("exchange", time.Now()); ok {
			d.logger.Warn("dropped the state of a gossip member", "reason", err)
		}
		return
	}
	key := incarnationKey{e.name, e.incarnation}
	d.table.mu.Lock()
	falseLeaves := d.table.merge(e, time.Now())
	if join {
		d.disputes.findRejection(e)
	}
	d.replaced.revive(key)
	d.table.mu.Unlock()
	for _, leave := range falseLeaves {
		d.refute(leave)
	}
	d.heard(key)
}

// NotifyJoin takes over that a member answers.
func (d delegate) NotifyJoin(n *memberlist.Node) { d.NotifyUpdate(n) }

// NotifyUpdate takes over new tags of a member.
func (d delegate) NotifyUpdate(n *memberlist.Node) {
	c, err := candidateOf(n)
	if err != nil {
		return // NotifyAlive let nobody in of whom that is so
	}
	d.table.mu.Lock()
	defer d.table.mu.Unlock()
	d.foreign.clearDrop(c)
	d.table.joined(c.name, c.at, n.Meta, c.meta, time.Now())
}

// NotifyLeave takes over that a member left or died: which, memberlist does not
// say. A suspicion of memberlist's may run out after the pool was closed: a pool
// that hears nobody any more knows nothing of who died.
func (d delegate) NotifyLeave(n *memberlist.Node) {
	d.coordinates.client.ForgetNode(n.Name)
	d.table.mu.Lock()
	defer d.table.mu.Unlock()
	delete(d.foreign.lingering, n.Name)
	if d.tasks.ctx.Err() == nil {
		d.table.died(n.Name, time.Now())
	}
}

// NotifyAlive decides whether a member is let in.
func (d delegate) NotifyAlive(n *memberlist.Node) error {
	d.table.mu.Lock()
	defer d.table.mu.Unlock()
	if d.isKnown(n) {
		return nil
	}
	c, err := candidateOf(n)
	switch {
	case err != nil:
		return d.admission.refuse(c, err)
	case c.name == d.self.name:
		return nil // memberlist contradicts, or reports a conflict of addresses
	case d.foreign.dropForeign(c):
		return refusal(c, errForeign) // which was said once
	}
	if err := d.admitCandidate(c); err != nil {
		return err
	}
	d.foreign.restoreDropped(c, n.Meta)
	return nil
}

// isKnown reports whether a member that was let in says nothing new, as most messages do.
// The table's mutex is held.
func (d delegate) isKnown(n *memberlist.Node) bool {
	r := d.table.records[n.Name]
	if r == nil || !r.listedAlive || n.Port != r.port || !bytes.Equal(n.Meta, r.raw) {
		return false
	}
	addr, ok := netip.AddrFromSlice(n.Addr)
	return ok && addr.Unmap() == r.addr
}

// admitCandidate decides whether a candidate becomes a member. The table's mutex is held.
func (d delegate) admitCandidate(c candidate) error {
	err := d.admission.admit(c, time.Now())
	held, isHeld := errors.AsType[*heldError](err)
	if isHeld {
		d.disputes.await(c)
	}
	switch {
	case err == nil:
		d.disputes.findClone(c)
		return nil
	case isHeld && held.by.status != Failed:
		return refusal(c, errUndecided)
	case errors.Is(err, errForeign):
		d.replaced.checkRumor(c)
		if d.foreign.willFollow(c) {
			return refusal(c, err)
		}
	}
	return d.admission.refuse(c, err)
}

// NotifyMerge decides whether the state of a member that joins, or that this
// one joins, may be taken over at all.
func (d delegate) NotifyMerge(nodes []*memberlist.Node) (err error) {
	defer func() { d.joiner.merges.add(err) }()
	nodes = d.withoutKnown(nodes)
	d.replaced.findSuperseded(nodes)
	d.foreign.noteRelatives(nodes)
	for _, n := range nodes {
		if n.State == memberlist.StateLeft || n.State == memberlist.StateDead {
			continue
		}
		if err := d.mayMerge(n); err != nil {
			return err
		}
	}
	return d.checkMerge(nodes)
}

// withoutKnown omits the other members of this cluster that are already admitted and unchanged.
func (d delegate) withoutKnown(nodes []*memberlist.Node) []*memberlist.Node {
	d.table.mu.Lock()
	defer d.table.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(nodes), func(n *memberlist.Node) bool {
		r := d.table.records[n.Name]
		return d.isKnown(n) && r.id != d.self.id && !d.self.foreign(r.meta.tags) && !d.foreign.blocked.has(r.addrPort())
	})
}

// mayMerge says why nobody who holds this node for a member can be in one pool with this
// one, or nil.
func (d delegate) mayMerge(n *memberlist.Node) error {
	c, err := candidateOf(n)
	if err == nil && c.name == d.self.name && c.at == d.self.at {
		// An incarnation of this member's own, even if it was one of another cluster:
		// memberlist contradicts what is over.
		d.table.mu.Lock()
		defer d.table.mu.Unlock()
		d.former.noteListed(c.meta.incarnation)
		return nil
	}
	if err == nil {
		err = d.self.checkMember(c.meta)
	}
	d.table.mu.Lock()
	dropped := (errors.Is(err, errForeign) && d.foreign.dropForeign(c)) || d.foreign.droppedLately(c)
	follows := errors.Is(err, errForeign) && d.foreign.willFollow(c)
	d.table.mu.Unlock()
	switch {
	case dropped:
		return nil // it is known, and is let in by nobody
	case follows:
		return refusal(c, err)
	case err != nil:
		return d.admission.refuse(c, err)
	}
	d.foreign.unblockIfAdmissible(c)
	return d.disputes.checkClaim(c)
}

// NotifyConflict takes over that a member is said to be at two addresses.
func (d delegate) NotifyConflict(existing, other *memberlist.Node) {
	c, err := candidateOf(other)
	if err != nil {
		return
	}
	d.table.mu.Lock()
	defer d.table.mu.Unlock()
	r, id := d.table.records[c.name], c.meta.tags["id"]
	switch {
	case c.name == d.self.name && id == d.self.id:
		// Others still hold a previous incarnation of this member.
		d.rejoiner.reassertSoon()
	case r != nil && r.id == id:
		d.logger.Debug("member announced a new address; it applies once the old address stops responding",
			"member", c.name, "from", r.addrPort(), "to", c.at)
	case r != nil && d.admission.nameConflict(r, c, time.Now()) != nil:
		d.disputes.await(c)
	}
}

// AckPayload tells which incarnation answers, since memberlist asks for a name only, and
// where it stands.
func (d delegate) AckPayload() []byte { return d.coordinates.ackPayload() }

// NotifyPingComplete takes over a round trip. What comes with it from older agents
// is empty.
func (d delegate) NotifyPingComplete(n *memberlist.Node, rtt time.Duration, payload []byte) {
	m, err := decodeMeta(n.Meta)
	if err != nil {
		return
	}
	key := incarnationKey{n.Name, m.incarnation}
	incarnation, ok := incarnationOfAck(payload)
	restarted := ok && incarnation != m.incarnation
	d.table.mu.Lock()
	if r := d.table.records.find(key); r != nil && restarted {
		d.replaced.exchangeWith(r, 0) // nobody has told of it yet
	} else if r != nil {
		r.rtt = rtt
		d.searcher.acked(r)
		d.coordinates.update(r, coordinateOfAck(payload), rtt)
	}
	d.table.mu.Unlock()
	if !restarted {
		d.heard(key)
	}
}

// incarnationOfAck reads what AckPayload wrote, or that of an agent without coordinates.
func incarnationOfAck(b []byte) (incarnation uint64, ok bool) {
	if len(b) != 8 && len(b) != ackSize {
		return 0, false
	}
	return binary.BigEndian.Uint64(b), true
}
