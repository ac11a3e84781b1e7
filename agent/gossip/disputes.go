package gossip

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/muster-sd/muster/agent/backoff"
	"github.com/muster-sd/muster/agent/incident"
)

// heldError says that a candidate wants the name or the ID of a member that may be
// there still.
type heldError struct {
	by     *record
	reason error
}

func (e *heldError) Error() string { return e.reason.Error() }

// errUndecided is why a candidate is kept out until that is clear. Only then it is said
// that two are there.
var errUndecided = errors.New("its name or ID belongs to another member that may have failed")

// disputes settles who gets a name or an ID that two agents want: whoever is there keeps
// it, and the other one waits until that is clear.
type disputes struct {
	*common
	admission *admission
	crashes   *crashDetector
	joiner    *joiner
	rejoiner  *rejoiner
	former    *formerNames
	waiting   *keyedTasks        // candidates of which it is not clear yet whether they are let in
	open      map[string]dispute // by the name of who was refused; the table's mutex guards it
	sharedID  time.Time          // when a live agent with this one's node ID was last met; the table's mutex guards it
	twins     map[string]twin    // by server address; the table's mutex guards it
}

// twin is another live server with this server's node ID.
type twin struct{ met, contacted time.Time }

// dispute is that two agents were there that want one place.
type dispute struct {
	text string
	at   time.Time
}

// await waits with a candidate until it is clear who is there of two that want one
// place, and lets it in if the other one is gone. The table's mutex is held.
func (d *disputes) await(c candidate) {
	if d.table.leaving {
		return
	}
	d.waiting.run(incarnationKey{c.name, c.meta.incarnation}, func() {
		ctx, cancel := context.WithTimeout(d.tasks.ctx, awaitLimit)
		defer cancel()
		for ctx.Err() == nil && d.tryResolve(c) {
			backoff.Sleep(ctx, d.timing.ProbeInterval)
		}
	})
}

// tryResolve looks once who is there, and reports whether it is to be done again.
func (d *disputes) tryResolve(c candidate) bool {
	d.table.mu.Lock()
	err := d.admission.admit(c, time.Now())
	held, isHeld := errors.AsType[*heldError](err)
	spread := exchangeSpread * time.Duration(d.table.living()) / maxDirect
	var holder candidate
	gone := false
	if isHeld {
		holder, gone = held.by.candidate(), held.by.status == Failed
	}
	d.table.mu.Unlock()
	switch {
	case err == nil:
		backoff.Sleep(d.tasks.ctx, rand.N(spread)) // all who refused it come now
		if err := d.joiner.joinOne(d.tasks.ctx, c.at); err != nil {
			d.logger.Debug("cannot admit a previously rejected member", "member", c.name, "address", c.at, "error", err)
		}
		return false
	case !isHeld:
		return false
	case gone:
		return true // it keeps its name for a while
	case !d.respondsToPing(c):
		return false // whoever told of it is behind
	case holder.at == c.at:
		d.table.mu.Lock()
		held.by.renamed = held.by.meta.incarnation == holder.meta.incarnation
		d.table.mu.Unlock()
		return true
	case holder.name != d.self.name && !d.respondsToPing(holder):
		d.table.mu.Lock()
		d.crashes.begin(incarnationKey{holder.name, holder.meta.incarnation}, true)
		d.table.mu.Unlock()
		return true // until the pool gives it up
	}
	_ = d.admission.refuse(c, err)
	d.table.mu.Lock()
	defer d.table.mu.Unlock()
	d.recordConflict(c, err)
	if holder.name == d.self.name {
		d.rejoiner.catchUpAt(time.Now()) // the others know which of both is a member
	}
	return false
}

// findClone logs a refusal on a server if a member runs at its old address and at a new one. memberlist
// keeps the old one. The table's mutex is held.
func (d *disputes) findClone(c candidate) {
	r := d.table.records[c.name]
	if !d.self.server || r == nil || r.status != Alive || r.addrPort() == c.at {
		return
	}
	holder := r.candidate()
	d.waiting.run(incarnationKey{c.at.String(), c.meta.incarnation}, func() {
		if d.respondsToPing(holder) && d.respondsToPing(c) {
			_ = d.admission.refuse(c, incident.SameID.Mark(fmt.Errorf("another agent with the name %q and the node ID %s is running at %s", c.name, c.meta.tags["id"], holder.at)))
		}
	})
}

// checkClaim looks at a member of a pool that this one joins, or that joins this one, for
// a claim on this member's own name or ID.
func (d *disputes) checkClaim(c candidate) error {
	d.table.mu.Lock()
	err, ours := d.admission.conflictWithSelf(c)
	d.table.mu.Unlock()
	if err == nil {
		return nil
	}
	there := c.at != d.self.at && d.respondsToPing(c)
	d.table.mu.Lock()
	defer d.table.mu.Unlock()
	if there {
		d.recordConflict(c, err)
		return d.admission.refuse(c, err)
	}
	// It is gone, and whoever told of it does not know yet.
	d.rejoiner.reassertSoon()
	if ours && c.name != d.self.name {
		d.former.remember(c)
	}
	return nil
}

// findRejection looks in another member's state for members that are gone and yet keep
// this one out. The table's mutex is held.
func (d *disputes) findRejection(e exchange) {
	for i := range e.members {
		s := &e.members[i]
		m, err := decodeMeta(s.meta)
		if err != nil || s.status != Failed {
			continue
		}
		c := candidate{name: s.name, at: netip.AddrPortFrom(s.addr, s.port), meta: m}
		id := m.tags["id"]
		if id == d.self.id && c.name != d.self.name {
			d.rejoiner.reassertSoon()
			d.former.remember(c)
			continue
		}
		if c.name == d.self.name && id != d.self.id && c.at != d.self.at && s.age < d.timing.ReclaimTime {
			self := d.self.candidate()
			d.joiner.rejection = d.admission.refuse(self, fmt.Errorf("%w: %w", errSelf, reservedName(self, c, s.age, d.timing.ReclaimTime)))
			return
		}
	}
}

// recordConflict remembers that a candidate and a member were both there. The table's mutex is held.
func (d *disputes) recordConflict(c candidate, reason error) {
	if c.meta.tags["id"] == d.self.id {
		d.sharedID = time.Now()
		if d.self.server && c.isServer() {
			d.noteTwin(c)
		}
	}
	if _, known := d.open[c.name]; known || len(d.open) < maxDisputes {
		d.open[c.name] = dispute{strings.TrimPrefix(reason.Error(), errSelf.Error()+": "), time.Now()}
	}
}

// noteTwin records another server with this one's node ID, and contacts it. Other members drop the claim of the second
// server, so the first would not learn of it otherwise. Both sides refuse the exchange. The table's mutex is held.
func (d *disputes) noteTwin(c candidate) {
	maps.DeleteFunc(d.twins, func(_ string, t twin) bool { return time.Since(t.met) > awaitLimit })
	address := serverAddress(c.at, c.meta.tags)
	t, known := d.twins[address]
	if !known && len(d.twins) >= maxTwins {
		return
	}
	t.met = time.Now()
	if time.Since(t.contacted) >= twinInterval {
		t.contacted = t.met
		d.tasks.run(func() { _ = d.joiner.joinOne(d.tasks.ctx, c.at) })
	}
	d.twins[address] = t
}

// list returns what was noted lately. Who is refused tries again more often than that is
// forgotten. The table's mutex is held.
func (d *disputes) list() []string {
	var out []string
	for name, open := range d.open {
		if time.Since(open.at) > awaitLimit {
			delete(d.open, name)
		} else if !slices.Contains(out, open.text) {
			out = append(out, open.text)
		}
	}
	slices.Sort(out)
	return out
}

// SharesID reports whether this agent has recently met a live agent with its own node ID.
func (p *Pool) SharesID() bool {
	p.table.mu.Lock()
	defer p.table.mu.Unlock()
	return time.Since(p.disputes.sharedID) <= awaitLimit
}

// Twins returns the server addresses of the live servers with this server's node ID that it has recently met.
func (p *Pool) Twins() (addresses []string) {
	p.table.mu.Lock()
	defer p.table.mu.Unlock()
	for address, t := range p.disputes.twins {
		if time.Since(t.met) <= awaitLimit {
			addresses = append(addresses, address)
		}
	}
	return addresses
}
