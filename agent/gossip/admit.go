package gossip

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/muster-sd/muster/internal/incident"
)

// refusalMark is the prefix of every error that rejects a member. The log filter recognizes it, and
// lowers memberlist's duplicate message about the rejection to DEBUG.
const refusalMark = "refused a member: "

// candidate is the name, address and tags of an agent that may be admitted to the pool. They come
// from the agent itself, or from gossip about it.
type candidate struct {
	name string
	at   netip.AddrPort
	meta meta
}

func (c candidate) isServer() bool { return c.meta.tags["role"] == RoleServer }

// admission decides which candidates may join the pool, based on the member table. The caller of
// its methods must hold the table's mutex, except for refuse.
type admission struct{ *common }

// admit returns nil if the candidate may join the pool, or else the reason for rejecting it.
func (a *admission) admit(c candidate, now time.Time) error {
	if c.name == "" || len(c.name) > maxName {
		return fmt.Errorf("node name is %d bytes; it must be 1 to %d", len(c.name), maxName)
	}
	if err := a.self.checkMember(c.meta); err != nil {
		return err
	}
	if err := a.admitRelease(c, now); err != nil {
		return err
	}
	if err := a.idConflict(c); err != nil {
		return err
	}
	if r := a.table.records[c.name]; r != nil {
		if err := a.nameConflict(r, c, now); err != nil {
			return err
		}
	} else if len(a.table.records) >= maxMembers {
		return fmt.Errorf("the pool has reached the limit of %d members", maxMembers)
	}
	for _, r := range a.table.byName[foldName(c.name)] {
		if r.name == c.name || !strings.EqualFold(r.name, c.name) {
			continue
		}
		// Node names in the catalog are case-insensitive, so both members would share one node.
		if err := a.nameConflict(r, c, now); err != nil {
			return &heldError{r, fmt.Errorf("node names %q and %q conflict because names are case-insensitive: %w", r.name, c.name, err)}
		}
	}
	return nil
}

// nameConflict returns an error if the candidate c wants the name of r, and r is a different node
// that still holds the name. A node holds its name while it is alive, and for ReclaimTime after it
// fails, because it may return. It loses the name at once if it leaves, is renamed, or c has taken
// over its address.
func (a *admission) nameConflict(r *record, c candidate, now time.Time) error {
	if r.id == c.meta.tags["id"] || r.addrPort() == c.at || r.status == Left || r.renamed {
		return nil
	}
	if r.status == Failed {
		if age := now.Sub(r.since); age < a.timing.ReclaimTime {
			return &heldError{r, reservedName(c, r.candidate(), age, a.timing.ReclaimTime)}
		}
		return nil
	}
	return &heldError{r, sharedName(c.name, r.id, r.addrPort(), c.meta.tags["id"], c.at, a.table.records.freeName(c.name))}
}

// reservedName returns the error for a node that wants the name of a recently failed node. age is
// the time since the failure, and kept is how long the name stays reserved.
func reservedName(wants, holder candidate, age, kept time.Duration) error {
	return incident.SameName.Mark(fmt.Errorf("the name %q belongs to node %s at %s, which failed %s ago; it is reserved for %s, so node %s at %s cannot use it. "+
		"If that node is gone for good, release it now with: muster force-leave %s",
		wants.name, holder.meta.tags["id"], holder.at, age.Round(time.Second), kept, wants.meta.tags["id"], wants.at, holder.name))
}

// sharedName returns the error for two live nodes with the same name. Either node may be the
// newcomer. free is an unused name that the message suggests.
func sharedName(name, id string, at netip.AddrPort, otherID string, otherAt netip.AddrPort, free string) error {
	return incident.SameName.Mark(fmt.Errorf("two nodes have the name %q: %s at %s and %s at %s. "+
		"Restart one of them with a different name: muster agent -node=%s", name, id, at, otherID, otherAt, free))
}

// sharedID returns the error for two live members with the same node ID.
func sharedID(id, name string, at netip.AddrPort, other string, otherAt netip.AddrPort, server bool) error {
	return incident.SameID.Mark(fmt.Errorf("two nodes have the ID %s: %q at %s and %q at %s. "+
		"Restart one of them with a different ID: muster agent %s", id, name, at, other, otherAt, withOtherID(id, other, server)))
}

// withOtherID returns the command-line flags that give a node a different ID, for use in an error
// message. A server also needs an empty data directory, because its data is tied to its node ID.
// With the old data and a new ID, the server would not be admitted, or could never become the
// leader.
func withOtherID(id, name string, server bool) string {
	flags := "-node-id=" + otherID(id, name)
	if server {
		flags += " -data-dir=DIRECTORY, with an empty directory, because a server's data is tied to its node ID; do so only on the copy, and keep the old directory"
	}
	return flags
}

// idConflict returns an error if a live member with a different name has the candidate's node ID.
// If that member has failed, the candidate is the same node under a new name, and idConflict marks
// the old record as renamed. The old name is not reserved, so two nodes can swap names once
// memberlist has declared their old entries dead.
func (a *admission) idConflict(c candidate) error {
	id := c.meta.tags["id"]
	for _, r := range a.table.byID[id] {
		if r.name == c.name || r.status == Left || r.renamed {
			continue
		}
		if r.status != Failed {
			return &heldError{r, sharedID(id, r.name, r.addrPort(), c.name, c.at, c.isServer() || r.candidate().isServer())}
		}
		r.renamed = true
	}
	return nil
}

// otherID derives a new node ID to suggest in an error message. The result is deterministic, so
// both sides of a conflict suggest the same ID.
func otherID(id, name string) string {
	sum := sha256.Sum256([]byte(id + "\x00" + name))
	sum[6] = sum[6]&0x0f | 0x80
	sum[8] = sum[8]&0x3f | 0x80
	return formatUUID(sum[:16])
}

// candidateOf converts a memberlist node to a candidate. It returns an error if the node's address
// or tags are malformed, or if its protocol versions are incompatible.
func candidateOf(n *memberlist.Node) (candidate, error) {
	addr, ok := netip.AddrFromSlice(n.Addr)
	if !ok || n.Port == 0 {
		return candidate{}, fmt.Errorf("its address is malformed: %d bytes and port %d", len(n.Addr), n.Port)
	}
	c := candidate{name: n.Name, at: netip.AddrPortFrom(addr.Unmap(), n.Port)}
	if n.PMin > ProtocolCur || n.PMax < ProtocolCur || n.PCur < ProtocolMin || n.PCur > ProtocolMax ||
		n.DMin > DelegateCur || n.DMax < DelegateCur || n.DCur < DelegateMin || n.DCur > DelegateMax {
		return c, fmt.Errorf("incompatible gossip versions: the member uses protocol %d (supports %d to %d) and delegate %d (%d to %d); this agent uses %d (%d to %d) and %d (%d to %d)",
			n.PCur, n.PMin, n.PMax, n.DCur, n.DMin, n.DMax,
			ProtocolCur, ProtocolMin, ProtocolMax, DelegateCur, DelegateMin, DelegateMax)
	}
	var err error
	c.meta, err = decodeMeta(n.Meta)
	return c, err
}

// refuse logs a rate-limited warning that the candidate was rejected, and returns the error for
// memberlist.
func (a *admission) refuse(c candidate, reason error) error {
	if ok, suppressed := a.limit.allow("refused "+c.name, time.Now()); ok {
		args := []any{"member", c.name, "address", c.at, "reason", reason, incident.Refusal.Attr()}
		if suppressed > 0 {
			args = append(args, "suppressed", suppressed)
		}
		a.logger.Warn("refused a gossip member", args...)
	}
	return refusal(c, reason)
}

// refusal returns the error with which the pool rejects the joining agent c. Unlike
// [admission.refuse], it logs nothing.
func refusal(c candidate, reason error) error {
	return fmt.Errorf("%s%q at %s: %w", refusalMark, c.name, c.at, reason)
}

// errSelf marks a rejection of this member itself, because another node has its name or node ID.
var errSelf = errors.New("refused by the pool")

// IsRefusal reports whether a join error means that the pool rejected this member because another
// node has its name or node ID. If the join had several addresses, one such rejection is enough.
func IsRefusal(err error) bool {
	return err != nil && strings.Contains(err.Error(), errSelf.Error()) // memberlist keeps only the error's text
}

// conflictWithSelf returns an error if c has this member's name or node ID. The error applies only
// if c is still running, which the caller must find out. ours reports whether c has this node's ID,
// in which case c may be an earlier run of this agent.
func (a *admission) conflictWithSelf(c candidate) (err error, ours bool) {
	id := c.meta.tags["id"]
	sameID := id == a.self.id
	sameName := c.name == a.self.name || (!sameID && strings.EqualFold(c.name, a.self.name))
	switch {
	case sameName && c.at == a.self.at, !sameName && !sameID:
		return nil, false
	case sameName && sameID:
		afterMove := ""
		if a.self.server {
			afterMove = "If the server was moved, stop the old host, and keep the new one; see docs/operations/recovery.md#copying-or-moving-a-server. "
		}
		err = incident.SameID.Mark(fmt.Errorf("another agent with the name %q and the node ID %s is running at %s; this agent is at %s. "+
			"If both addresses belong to this agent, stop it until \"muster members\" lists it as failed. %s"+
			"The rest applies only to a clone. Restart this agent with a unique name and ID: muster agent -node=%s %s",
			c.name, id, c.at, a.self.at, afterMove, c.name+"-2", withOtherID(id, c.name, a.self.server)))
	case sameName:
		err = sharedName(a.self.name, id, c.at, a.self.id, a.self.at, a.table.records.freeName(a.self.name))
	default:
		err = sharedID(id, c.name, c.at, a.self.name, a.self.at, c.isServer() || a.self.server)
	}
	return fmt.Errorf("%w: %w", errSelf, err), sameID
}
