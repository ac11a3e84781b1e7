package gossip

import (
	"net/netip"
	"time"
)

// incarnationKey names one incarnation of a member, which is one run of its agent.
type incarnationKey struct {
	name        string
	incarnation uint64
}

// record is what is known of a member. What was said of it holds for one incarnation.
type record struct {
	name string
	addr netip.Addr
	port uint16
	raw  []byte // meta as it came
	meta meta
	id   string // of the tags

	// listedAlive is memberlist's opinion: not dead. over is that it is not asked,
	// because another incarnation answers there that belongs to another cluster.
	listedAlive, superseded bool
	// leaveAt and aliveAt are the times of the last leave, and of the member's
	// last refutation. The later holds. flags are those of the leave.
	leaveAt, aliveAt uint64
	flags            byte
	// reports are the servers that found its port closed, and when. down is that
	// enough of them did, until it is heard again.
	reports      map[string]uint64
	crashed      bool
	lastReportAt uint64
	// heardAt is the time of the last direct contact.
	heardAt time.Time
	// listedAt is when memberlist first listed any incarnation of the member as alive.
	listedAt time.Time
	// verifyStartedAt is the time of the first call of [Pool.Verify] for this incarnation.
	verifyStartedAt time.Time
	// renamed is that its node is there by another name, so that it will not come
	// back by this one.
	renamed bool
	// stopping is set once it has announced a clean stop.
	stopping bool

	status     Status
	since      time.Time
	rtt        time.Duration
	coordinate *Coordinate // nil until it said where it stands
}

func (r *record) key() incarnationKey      { return incarnationKey{r.name, r.meta.incarnation} }
func (r *record) addrPort() netip.AddrPort { return netip.AddrPortFrom(r.addr, r.port) }
func (r *record) isServer() bool           { return r.meta.tags["role"] == RoleServer }

// hasLeave reports whether a leave holds: the member did not refute it.
func (r *record) hasLeave() bool { return r.leaveAt > r.aliveAt }

// gone reports whether nothing is to be expected of the member.
func (r *record) gone() bool {
	return !r.listedAlive || r.crashed || (r.hasLeave() && r.flags&leaveOwn != 0 && r.flags&leaveFinal != 0)
}

// hidden reports whether it is not listed.
func (r *record) hidden() bool { return r.gone() && r.hasLeave() && r.flags&leavePrune != 0 }

// deriveStatus computes the status from all that is known, and never from the status before.
func (r *record) deriveStatus() Status {
	switch {
	case r.gone() && r.hasLeave():
		return Left
	case r.gone():
		return Failed
	case r.hasLeave() && r.flags&leaveOwn != 0:
		return Leaving
	default:
		return Alive
	}
}

func (r *record) member() Member {
	return Member{Name: r.name, ID: r.id, Addr: r.addr, Port: r.port, Tags: r.meta.tags, Status: r.status, Since: r.since, Stopping: r.stopping}
}

// candidate is the member as one that wants in.
func (r *record) candidate() candidate {
	return candidate{name: r.name, at: r.addrPort(), meta: r.meta}
}

// resetIncarnation makes the record that of another incarnation.
func (r *record) resetIncarnation(m meta) {
	r.leaveAt, r.aliveAt, r.flags = 0, 0, 0
	r.reports, r.crashed, r.lastReportAt = nil, false, 0
	r.heardAt, r.verifyStartedAt = time.Time{}, time.Time{}
	r.renamed, r.stopping = false, false
	r.meta = m
}

// failedTimeout is the time after which a failed member is forgotten: its own
// word counts before this agent's.
func (r *record) failedTimeout(own time.Duration) time.Duration {
	if word, ok := r.meta.tags["rc_tm"]; ok {
		if d, err := time.ParseDuration(word); err == nil && d > 0 {
			return d
		}
	}
	return own
}
