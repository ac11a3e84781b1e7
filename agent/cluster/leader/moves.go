package leader

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"sync"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/kv/session"
)

// whereabouts is what the leader remembers of a member's address from one pass to the next.
type whereabouts struct {
	// settled is the member's address from before a move: the last one on which gossip and the
	// catalog agreed, or the first one that gossip reported in this term.
	settled netip.Addr
	// movedTo is set while gossip lists the former address of an agent that runs at the catalog's
	// address. movedAt is the index at which the catalog got that address.
	movedTo netip.Addr
	movedAt uint64
}

// hasMoved reports whether a member's gossip entry describes a former process of its agent.
func (d *Deps) hasMoved(m *gossip.Member) bool { return d.whereabouts[m.Name].movedTo.IsValid() }

// settleAddresses decides each disagreement between gossip and the catalog about a member's
// address, and ends the sessions from before a move. It returns the number of moves that gossip has
// not reported yet, for which the caller must call it again soon.
func (d *Deps) settleAddresses(ctx context.Context) (pending int, err error) {
	all := d.Pool.Members()
	states, errs := make([]whereabouts, len(all)), make([]error, len(all))
	var disputes sync.WaitGroup
	for i := range all {
		m, w := &all[i], &states[i]
		if *w = d.whereabouts[m.Name]; !w.settled.IsValid() {
			w.settled = m.Addr
		}
		switch n := d.nodeOfAgent(m); {
		case n == nil:
			*w = whereabouts{settled: m.Addr}
		case n.Address == m.Addr.String():
			errs[i] = d.completeMove(ctx, m, n, w)
		case m.Status == gossip.Failed, m.Status == gossip.Alive && !d.awaitsSync(m):
			disputes.Go(func() { errs[i] = d.settleAddress(ctx, m, n, w) })
		default: // the member has left, or its node is failed until its agent has synced
			w.movedTo = netip.Addr{}
		}
	}
	disputes.Wait()
	d.whereabouts = make(map[string]whereabouts, len(all))
	for i, w := range states {
		d.whereabouts[all[i].Name] = w
		if w.movedTo.IsValid() {
			pending++
		}
	}
	return pending, errors.Join(errs...)
}

// nodeOfAgent returns the catalog node that has a member's name and ID, or nil. It also returns nil
// for a shared node, and for the leader's own node, which the leader writes with all its fields.
func (d *Deps) nodeOfAgent(m *gossip.Member) *catalog.Node {
	view := d.Machine.View()
	n, _ := view.Catalog.Node(&catalog.NodeQuery{Name: m.Name}, nil)
	if n == nil || n.ID != m.ID || catalog.SameName(m.Name, d.Self.Load().Name) || view.Shared.Has(m.Name) {
		return nil
	}
	return n
}

// settleAddress decides whether a member's address or the different address of its node n is right.
// The catalog cannot simply win, because an agent may lack the permission to write its node, and a
// clone, a user or a restore may have written the address.
func (d *Deps) settleAddress(ctx context.Context, m *gossip.Member, n *catalog.Node, w *whereabouts) error {
	found := gossip.AtListedAddress
	inCatalog, err := netip.ParseAddr(n.Address)
	if err == nil {
		found = d.Pool.Locate(m, inCatalog)
	}
	isKnownMove := w.movedTo == inCatalog
	// Lost pings do not undo a move that earlier pings have shown. If the agent has really stopped,
	// gossip reports its failure, because the former address is silent too.
	if found == gossip.AtOtherAddress || (found == gossip.Nowhere && isKnownMove && m.Status == gossip.Alive) {
		if !isKnownMove {
			w.movedTo, w.movedAt = inCatalog, n.ModifyIndex
		}
		// Wait until gossip has given up the former address. Otherwise a clone could end the
		// sessions of an original that was only silent for a moment.
		if m.Status == gossip.Failed {
			return d.endSessionsBefore(ctx, m.Name, w.movedAt)
		}
		return nil
	}
	w.movedTo = netip.Addr{}
	isSilent := found == gossip.Nowhere && !d.Pool.Listens(m.Name)
	switch now := d.nodeOfAgent(m); {
	case now == nil || now.ModifyIndex != n.ModifyIndex:
		return nil // the node has changed during the pings
	case m.Status == gossip.Failed:
		return nil // the address of a failed member is written together with its failure
	case m.Tags[gossip.UnsyncedTag] != "":
		// The catalog still has the check results of the former host. The node must not return with
		// those results at the new address.
		return d.memberFailed(ctx, m)
	case isSilent:
		// Nothing shows that the address from gossip is the better one. The agent may have moved, and
		// may only be stalled at its new address.
		return nil
	}
	r := &health.Register{Node: d.nodeOf(m)}
	if err := r.Normalize(); err != nil {
		return err
	}
	if err := d.Apply(ctx, r); err != nil {
		return err
	}
	if n = d.nodeOfAgent(m); n == nil {
		return nil
	}
	return d.completeMove(ctx, m, n, w)
}

// completeMove is called when a member and its node n have the same address. If that address is
// new, it ends the sessions from before the move. Gossip can report a move so quickly that the
// leader never sees the member as failed.
func (d *Deps) completeMove(ctx context.Context, m *gossip.Member, n *catalog.Node, w *whereabouts) error {
	if w.settled != m.Addr {
		movedAt := n.ModifyIndex
		if w.movedTo == m.Addr {
			movedAt = w.movedAt // the node may have changed again since
		}
		if err := d.endSessionsBefore(ctx, m.Name, movedAt); err != nil {
			return err // w stays as it is, so that the next pass tries again
		}
	}
	*w = whereabouts{settled: m.Addr}
	return nil
}

// endSessionsBefore ends the sessions that a failure of the node would end, if they were created
// before the given index. Their holders may have died with the former host.
func (d *Deps) endSessionsBefore(ctx context.Context, node string, index uint64) error {
	sessions, _ := d.Machine.View().Sessions.List(&session.List{Node: node}, nil)
	var errs []error
	for _, s := range sessions {
		if s.CreateIndex < index && slices.Contains(slices.Collect(s.Linked()), health.SerfHealth) {
			errs = append(errs, d.Apply(ctx, &session.Destroy{ID: s.ID}))
		}
	}
	return errors.Join(errs...)
}
