package membership

import (
	"context"
	"log/slog"
	"time"

	"github.com/muster-sd/muster/agent/consensus"
)

const (
	// departLimit bounds how long an agent that leaves tells the others so, with
	// the hand-over of leadership: one that is cut off from them ends after that.
	departLimit = 3 * time.Second
	// leaveLimit bounds how long the others may take, once they know, to take a
	// server out of Raft, and leaveLook is between two looks whether they did.
	leaveLimit = 5 * time.Second
	leaveLook  = 50 * time.Millisecond
)

// Departure takes an agent out of its cluster: for a while, as when it is started anew, or
// for good.
type Departure struct {
	Members *Members
	// Node is this server's part of Raft; nil on a client agent.
	Node *consensus.Node
	// HandOver makes another server the leader: the one with an ID, or any.
	HandOver func(ctx context.Context, id string) error
	Logger   *slog.Logger
}

// Pause hands leadership over, if this server leads others: they go on at once, and need
// not find out that it is silent. It reports whether they are without this leader.
func (d *Departure) Pause(ctx context.Context) bool {
	if d.Node == nil || !d.Node.Leading() || len(d.Node.Peers()) < 2 {
		return true
	}
	if err := d.HandOver(ctx, ""); err != nil {
		d.Logger.Warn("cannot transfer leadership", "error", err)
		return false
	}
	return true
}

// Run says goodbye: leadership is handed over, the pool is left, and a server waits until
// the others have taken it out of Raft.
//
// A leader never removes itself. If that entry reached no other server, it could not campaign
// after a restart, and would deny its vote to the others, whose logs are shorter.
func (d *Departure) Run(ctx context.Context) {
	log := d.Logger
	goodbye, cancel := context.WithTimeout(ctx, departLimit)
	defer cancel()
	several := d.Node != nil && len(d.Node.Peers()) > 1
	d.Pause(goodbye)
	if err := d.Members.Leave(goodbye); err != nil {
		log.Warn("cannot announce that this agent is leaving", "error", err)
		if !d.Members.HeardLately() {
			// Nobody hears it, so nobody will take this server out either.
			return
		}
		// Agents of older versions take a leave over without a word.
	}
	if several {
		limited, cancel := context.WithTimeout(ctx, leaveLimit)
		defer cancel()
		d.Pause(limited) // the transfer may have failed, or another leaving server may have chosen this one
		d.awaitRemoval(limited)
	}
}

// awaitRemoval waits until this server is no part of Raft any more, as far as it
// can learn of it.
func (d *Departure) awaitRemoval(ctx context.Context) {
	look := time.NewTicker(leaveLook)
	defer look.Stop()
	for {
		in := false
		for _, p := range d.Node.Peers() {
			in = in || p.ID == d.Members.ID
		}
		if !in {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-look.C:
		}
	}
}
