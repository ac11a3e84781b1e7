package leader

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/health"
)

const (
	// isolationGrace is how long the leader keeps unresponsive client agents healthy while the
	// servers reach fewer than half of all client agents.
	isolationGrace = 30 * time.Second
	// blackoutLimit is how long the leader keeps client agents healthy during a blackout, in which
	// at least blackoutPercent of them are unresponsive. The time is limited because the agents may
	// really be dead, and their locks stay held until they are marked as failed.
	blackoutLimit   = 5 * time.Minute
	blackoutPercent = 90
	// MaxReach is the largest number of members in one call of [Inspector].Reach.
	MaxReach = maxSuspects + sampleSize

	// maxSuspects is the maximum number of failed members that the servers ping in one round, to
	// confirm their failures. confirmInterval is the pause before the next round, while unconfirmed
	// members remain.
	maxSuspects     = 512
	confirmInterval = 250 * time.Millisecond
	// sampleSize is the number of client agents that each round pings to estimate how many the
	// servers can reach. At least minLost of them must be unresponsive before the servers assume
	// that their own network is at fault.
	sampleSize = 128
	minLost    = 3
)

// isSuspect reports whether a member's failure must be confirmed before it is written to the
// catalog. That is the case if gossip reports the member as failed, no server has seen it crash,
// and its node is still healthy.
//
// Gossip alone is not enough. A host that loses its network suspects healthy members, and a failure
// in the catalog ends the node's sessions permanently.
func (d *Deps) isSuspect(m *gossip.Member) bool {
	return m.Status == gossip.Failed && !d.Pool.Crashed(m.Name) && d.isPassing(m.Name)
}

func (d *Deps) isPassing(node string) bool {
	checks, _ := d.Machine.View().Health.NodeChecks(&health.NodeChecks{Node: node}, nil)
	return slices.ContainsFunc(checks, func(c *health.Check) bool { return c.ID == health.SerfHealth && c.Status == health.Passing })
}

// confirm has all servers ping the suspects, which are the members that gossip reports as failed.
// It returns catalog updates for the suspects that do not respond. While the servers themselves
// seem to be cut off, it holds back the failures of client agents. That does not apply to an agent
// that has announced its stop, because its silence is expected. A suspect that responds stays
// healthy, and is pinged again until gossip reports it as alive or it stops responding.
func (d *Deps) confirm(ctx context.Context, suspects, all []gossip.Member) (failed []memberUpdate) {
	if len(suspects) == 0 {
		if time.Since(d.isolation.began) < isolationGrace {
			d.isolation = isolation{} // the members are back; the next outage starts afresh
		}
		return nil
	}
	rand.Shuffle(len(suspects), func(i, j int) { suspects[i], suspects[j] = suspects[j], suspects[i] })
	suspects = suspects[:min(len(suspects), maxSuspects)]
	sample := d.sampleClients(all)
	reached, lost := d.ping(ctx, suspects, sample)
	waiting := d.noteIsolation(lost, len(sample))
	for _, m := range suspects {
		if !reached[m.Name] && (!waiting || m.IsServer() || m.Stopping) {
			failed = append(failed, memberUpdate{member: m, known: true})
		}
	}
	return d.withoutRejoined(ctx, failed)
}

// ping has all servers ping the suspects and the sample. It returns the members that respond, and how
// many of the sample do not.
//
// A ping of a far member takes seconds, which would delay the failure of a near host. The far members of
// the sample are therefore pinged only if the responses of the others do not rule out an isolation.
func (d *Deps) ping(ctx context.Context, suspects, sample []gossip.Member) (reached map[string]bool, lost int) {
	var names, far []string
	for _, m := range suspects {
		names = append(names, m.Name)
	}
	isFar := func(m gossip.Member) bool { return d.Pool.IsFar(&m) }
	waitsAnyway := slices.ContainsFunc(suspects, isFar)
	for _, m := range sample {
		switch {
		case slices.Contains(names, m.Name):
		case isFar(m) && !waitsAnyway:
			far = append(far, m.Name)
		default:
			names = append(names, m.Name)
		}
	}
	countLost := func() (n int) {
		for _, m := range sample {
			if !reached[m.Name] {
				n++
			}
		}
		return n
	}
	reached = d.Inspector.Reach(ctx, names)
	if len(far) > 0 && mayBeIsolated(countLost(), len(sample)) {
		// Ping the suspects again, because the network may recover while the far members respond.
		maps.Copy(reached, d.Inspector.Reach(ctx, append(far, names[:len(suspects)]...)))
	}
	return reached, countLost()
}

// mayBeIsolated reports whether so many of the asked client agents are silent that the servers' own
// network may be at fault.
func mayBeIsolated(lost, asked int) bool { return lost >= minLost && 5*lost > 2*asked }

// withoutRejoined removes from failed the members that have rejoined while the pings were pending,
// and that respond now. Such an agent may have restarted, found its node healthy, and kept the
// check results of its previous process. Failing the node afterwards would end its sessions, and
// those old results would return with the node.
func (d *Deps) withoutRejoined(ctx context.Context, failed []memberUpdate) []memberUpdate {
	silent := make(map[string]bool, len(failed))
	for _, u := range failed {
		silent[u.member.Name] = true
	}
	var rejoined []string
	for _, m := range d.Pool.Members() {
		if silent[m.Name] && m.Status == gossip.Alive {
			rejoined = append(rejoined, m.Name)
		}
	}
	if len(rejoined) == 0 {
		return failed
	}
	reached := d.Inspector.Reach(ctx, rejoined)
	return slices.DeleteFunc(failed, func(u memberUpdate) bool { return reached[u.member.Name] })
}

// sampleClients returns up to sampleSize random client agents whose nodes are healthy in the
// catalog. The leader pings this sample because gossip detects failures one at a time, so
// the first failure does not show whether all agents are unreachable. Agents that have announced
// their stop are left out, because their silence says nothing about the servers' network.
func (d *Deps) sampleClients(all []gossip.Member) (sample []gossip.Member) {
	for _, i := range rand.Perm(len(all)) {
		m := &all[i]
		if m.IsServer() || m.Stopping || (m.Status != gossip.Alive && m.Status != gossip.Failed) || d.Pool.Crashed(m.Name) || !d.isPassing(m.Name) {
			continue
		}
		if sample = append(sample, *m); len(sample) == sampleSize {
			break
		}
	}
	return sample
}

// isolation is a period in which the servers reach fewer than half of the client agents.
type isolation struct {
	// began is when the leader began to wait for isolationGrace. seen is the time of the last round
	// of pings in which most client agents did not respond.
	began, seen time.Time
	lastRound   bool
	// blackout is the time of the first round of pings in this period in which nearly all client
	// agents were unresponsive, or zero if there was none.
	blackout time.Time
}

// noteIsolation records the result of pinging a sample of client agents: asked is the size of the
// sample, and lost is how many did not respond. It returns true if the failures of client agents
// must not be written to the catalog yet.
func (d *Deps) noteIsolation(lost, asked int) bool {
	now, i := time.Now(), &d.isolation
	// Confirm no failure if most client agents were unreachable in the previous round of pings. The
	// network may have recovered during this round: too late for the pings to a failed member, but
	// in time for the pings to the sample of agents.
	suspectIsolation := i.lastRound
	// Isolation begins when more than half of the sample is unresponsive, and continues while more
	// than two fifths are. The lower second threshold keeps sampling noise from ending the wait
	// early.
	i.lastRound = mayBeIsolated(lost, asked) && (2*lost > asked || suspectIsolation)
	if i.lastRound {
		if now.Sub(i.seen) > isolationGrace {
			i.began, i.blackout = now, time.Time{}
			d.Logger.Warn("the servers cannot reach most client agents; waiting before marking them as failed",
				"silent", lost, "asked", asked, "wait", isolationGrace)
		}
		i.seen, suspectIsolation = now, true
	}
	if lost >= minLost && 100*lost >= blackoutPercent*asked {
		d.noteBlackout(now)
	}
	// If nearly all client agents were unreachable (a blackout), wait for the whole isolationGrace
	// even if most agents respond again. An agent counts as unresponsive until it has rejoined, and
	// the last one needs that time too.
	return (suspectIsolation || !i.blackout.IsZero()) && now.Sub(i.began) < isolationGrace
}

// noteBlackout is called while nearly all client agents are unresponsive. It restarts the wait of
// isolationGrace, so that no agent is marked as failed meanwhile. Once that situation has lasted
// for blackoutLimit, it ends the wait instead.
func (d *Deps) noteBlackout(now time.Time) {
	i := &d.isolation
	if i.blackout.IsZero() {
		i.blackout = now
		d.Logger.Warn("nearly all client agents are unresponsive, which suggests a network partition; not marking them as failed yet", "limit", blackoutLimit)
	}
	i.began = now
	if now.Sub(i.blackout) >= blackoutLimit {
		i.began = time.Time{}
	}
}
