package leader

import (
	"context"
	"slices"
	"time"

	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/internal/loop"
	"github.com/muster-sd/muster/kv"
	"github.com/muster-sd/muster/kv/session"
)

const (
	// clockInterval is the time between two runs of checkClock.
	clockInterval = time.Second
	// maxClockLead is how far the time recorded in the state may be ahead of the leader's clock
	// before the leader resets it. A reset discards the history for point-in-time reads, so
	// ordinary clock skew between servers must not cause one.
	maxClockLead = time.Minute
)

// watchClock runs checkClock periodically, so that a wrong wall clock does not affect the state
// permanently.
func (d *Deps) watchClock(ctx context.Context) {
	for range loop.NowAndTicks(ctx, clockInterval) {
		if err := d.checkClock(ctx); err != nil && ctx.Err() == nil {
			d.Logger.Debug("cannot update the state's clock settings, will retry", "error", err)
		}
	}
}

// checkClock resets the state's time if it is too far in the future, and enables timed lock delays
// once a session has a long lock delay. It proposes either command only when needed, because
// earlier releases cannot open the data afterwards.
func (d *Deps) checkClock(ctx context.Context) error {
	view := d.Machine.View()
	if at, now := time.UnixMilli(view.At), d.Clock.Now(); at.Sub(now) > maxClockLead && d.aheadOfQuorum(ctx, at) {
		if err := d.Apply(ctx, &state.ResetTime{}); err != nil {
			return err
		}
		d.Logger.Warn("the state's time was ahead of most servers' clocks and has been reset; check the clocks of all servers", "was", at, "now", now)
	}
	if view.TimedDelays() {
		return nil
	}
	sessions, _ := view.Sessions.List(&session.List{}, nil)
	if slices.ContainsFunc(sessions, func(s *session.Session) bool { return s.Delay() >= kv.MinTimedDelay }) {
		return d.Apply(ctx, &state.TimeDelays{})
	}
	return nil
}

// aheadOfQuorum reports whether at is more than maxClockLead ahead of the clocks of a quorum of
// voters. If at is ahead of only the leader's clock, then that clock is wrong, and a reset would
// make TTL znodes expire early.
func (d *Deps) aheadOfQuorum(ctx context.Context, at time.Time) bool {
	stats := d.collectStats(ctx)
	voters, behind := consensus.Voters(d.Raft.Peers()), 0
	for _, id := range voters {
		if now := stats[id].Now; now != 0 && at.Sub(time.UnixMilli(now)) > maxClockLead {
			behind++
		}
	}
	return behind > len(voters)/2
}
