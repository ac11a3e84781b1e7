package leader

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/health"
)

const (
	// isolationGrace is how long the servers keep silent client agents healthy while they reach
	// fewer than half of them.
	isolationGrace = 30 * time.Second
	// blackoutLimit is how long they do so while blackoutPercent of them are silent. Those may really be
	// dead, and their locks wait meanwhile.
	blackoutLimit   = 5 * time.Minute
	blackoutPercent = 90
	// MaxReach is the largest number of members in one call of [Deps].Reach.
	MaxReach = maxSuspects + sampleSize

	// maxSuspects is how many failures one round confirms, and confirmInterval the pause before the next.
	maxSuspects     = 512
	confirmInterval = 250 * time.Millisecond
	// sampleSize is how many client agents represent all, and minLost how many of them must be
	// silent before the servers doubt their own network.
	sampleSize = 128
	minLost    = 3
)

// isSuspect reports whether a member has failed only by hearsay, and the catalog has it as alive.
// One host that loses its network accuses others, and a failure ends their sessions for good.
func (d *Deps) isSuspect(m *gossip.Member) bool {
	return m.Status == gossip.Failed && d.Reach != nil && !d.Crashed(m.Name) && d.isPassing(m.Name)
}

func (d *Deps) isPassing(node string) bool {
	checks, _ := d.View().Health.NodeChecks(&health.NodeChecks{Node: node}, nil)
	return slices.ContainsFunc(checks, func(c *health.Check) bool { return c.ID == health.SerfHealth && c.Status == health.Passing })
}

// confirm returns the suspects that no server reaches, unless the servers seem to be cut off. The silence of a
// member that has announced its stop is no sign of that.
func (d *Deps) confirm(ctx context.Context, suspects, all []gossip.Member) (failed []memberUpdate) {
	if len(suspects) == 0 {
		if time.Since(d.isolation.began) < isolationGrace {
			d.isolation = isolation{} // the members are back, so the next outage gets the full time
		}
		return nil
	}
	rand.Shuffle(len(suspects), func(i, j int) { suspects[i], suspects[j] = suspects[j], suspects[i] })
	suspects = suspects[:min(len(suspects), maxSuspects)]
	sample := d.sampleClients(all)
	names := slices.Clone(sample)
	for _, m := range suspects {
		if !slices.Contains(sample, m.Name) {
			names = append(names, m.Name)
		}
	}
	reached := d.Reach(ctx, names)
	lost := 0
	for _, name := range sample {
		if !reached[name] {
			lost++
		}
	}
	waiting := d.noteIsolation(lost, len(sample))
	for _, m := range suspects {
		if !reached[m.Name] && (!waiting || m.IsServer() || m.Stopping) {
			failed = append(failed, memberUpdate{member: m, known: true})
		}
	}
	return d.withoutRejoined(ctx, failed)
}

// withoutRejoined omits the members that have rejoined during the wait for responses, and respond now. A restarted agent
// may already have found its node healthy, and kept the results of its earlier process.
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
	reached := d.Reach(ctx, rejoined)
	return slices.DeleteFunc(failed, func(u memberUpdate) bool { return reached[u.member.Name] })
}

// sampleClients picks client agents that the catalog has as alive. Gossip finds failures one at
// a time, so the first of them does not show that all are unreachable.
func (d *Deps) sampleClients(all []gossip.Member) (names []string) {
	for _, i := range rand.Perm(len(all)) {
		m := &all[i]
		if m.IsServer() || m.Stopping || (m.Status != gossip.Alive && m.Status != gossip.Failed) || d.Crashed(m.Name) || !d.isPassing(m.Name) {
			continue
		}
		if names = append(names, m.Name); len(names) == sampleSize {
			break
		}
	}
	return names
}

// isolation is a period in which the servers reach fewer than half of the client agents.
type isolation struct {
	// began is the start of isolationGrace, and seen the last isolated round.
	began, seen time.Time
	lastRound   bool
	// blackout is the first round of this period in which nearly all were silent, or zero.
	blackout time.Time
}

// noteIsolation records the outcome of a round, and reports whether failures have to wait.
func (d *Deps) noteIsolation(lost, asked int) bool {
	now, i := time.Now(), &d.isolation
	// A round after an isolated one decides nothing: the network may have recovered between its
	// last ping to a suspect and those to the sample.
	suspectIsolation := i.lastRound
	// The lower threshold for staying isolated keeps an unlucky sample from ending the wait.
	i.lastRound = lost >= minLost && (2*lost > asked || (suspectIsolation && 5*lost > 2*asked))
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
	// After a blackout even the last member gets the full time, because it counts as silent until it has rejoined.
	return (suspectIsolation || !i.blackout.IsZero()) && now.Sub(i.began) < isolationGrace
}

// noteBlackout postpones the start of isolationGrace. After blackoutLimit, it ends the wait.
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
