package leader

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/state"
)

// ServerHealth is what autopilot holds of a server.
type ServerHealth struct {
	ID, Name, Address string
	Status            gossip.Status
	Version           string
	Stats             ServerStats
	Answered          bool // whether it said so in the last round
	Leader            bool
	Voter             bool
	Healthy           bool
	// Reason says why it is not healthy.
	Reason string
	// StableSince is since when Healthy is what it is.
	StableSince time.Time
	Meta        map[string]string
}

// Report is what autopilot holds of all servers.
type Report struct {
	Healthy bool
	// FailureTolerance is how many healthy voters may fail without loss of the
	// quorum.
	FailureTolerance int
	Leader           string // its ID
	Servers          []ServerHealth
}

// Autopilot watches the servers while this server leads: [Run] does its rounds.
// Its report can be read by anybody. The zero value is ready.
type Autopilot struct {
	report atomic.Pointer[Report]
	// disputed is set while servers have different states and no quorum agrees on one.
	disputed atomic.Bool
	mu       sync.Mutex
	stable   map[string]stability // guarded by mu
	met      map[string]bool      // guarded by mu; IDs of members, over all reigns
}

// stability is since when a server is healthy, or not.
type stability struct {
	healthy bool
	since   time.Time
}

// Report returns the newest report, or nil before the first round.
func (p *Autopilot) Report() *Report { return p.report.Load() }

// Meet notes that a server was a member, or is known to have been one. If it is
// none any more, it was replaced or forgotten, and need not be waited for. Who
// leads has seen that, unless it was started since.
func (p *Autopilot) Meet(id string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.met == nil {
		p.met = map[string]bool{}
	}
	if len(p.met) < maxMet {
		p.met[id] = true
	}
}

func (p *Autopilot) hasMet(id string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.met[id]
}

// reset drops what was known under an earlier leadership.
func (p *Autopilot) reset() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.report.Store(nil)
	p.disputed.Store(false)
	p.stable = map[string]stability{}
}

// runAutopilot asks all servers how they are, gives a vote to those who have
// earned one, and removes the dead, until ctx ends.
func (d *Deps) runAutopilot(ctx context.Context) {
	if d.Autopilot == nil {
		return
	}
	d.Autopilot.reset()
	defer d.Autopilot.reset()
	tick := time.NewTicker(StatsInterval)
	defer tick.Stop()
	cleaned := time.Now()
	for {
		stats := d.collectStats(ctx)
		servers := d.Raft.Servers()
		d.demoteFresh(ctx, servers, stats)
		report := d.buildReport(servers, stats)
		d.Autopilot.report.Store(report)
		inDispute := sync.OnceValue(func() bool { return d.inDispute(ctx) })
		// A dead voter beside its replacement raises the quorum, so it is removed at once.
		promoted := d.promoteStable(ctx, report, inDispute)
		if now := time.Now(); promoted || now.Sub(cleaned) >= CleanupInterval {
			cleaned = now
			if d.Config().CleanupDeadServers {
				d.cleanUp(ctx, report, inDispute)
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// collectStats asks all servers of the configuration at once.
func (d *Deps) collectStats(ctx context.Context) map[string]ServerStats {
	ctx, cancel := context.WithTimeout(ctx, statsLimit)
	defer cancel()
	var (
		mu  sync.Mutex
		wg  sync.WaitGroup
		out = map[string]ServerStats{}
	)
	for _, s := range d.Raft.Servers() {
		wg.Go(func() {
			stats, err := d.Stats(ctx, s.ID)
			if err != nil {
				d.Logger.Debug("cannot fetch server health", "id", s.ID, "error", err)
				return
			}
			mu.Lock()
			defer mu.Unlock()
			out[s.ID] = stats
		})
	}
	wg.Wait()
	return out
}

// buildReport says of each server whether it is healthy, and of the whole what it can
// bear.
func (d *Deps) buildReport(servers []RaftServer, stats map[string]ServerStats) *Report {
	config, self := d.Config(), d.Self().ID
	mine := stats[self]
	members := map[string]gossip.Member{}
	for _, m := range d.Pool.Members() {
		if other, ok := members[m.ID]; m.IsServer() && (!ok || other.Status != gossip.Alive) {
			members[m.ID] = m
		}
	}
	report := &Report{Healthy: true, Leader: self}
	stuck := d.findStuck(stats)
	voters, healthy := 0, 0
	for _, s := range servers {
		m := members[s.ID]
		h := ServerHealth{ID: s.ID, Name: m.Name, Address: d.Address(s.ID), Status: m.Status, Voter: s.Voter, Leader: s.ID == self, Meta: map[string]string{}}
		h.Version = versionOf(&m)
		h.Stats, h.Answered = stats[s.ID]
		h.Reason = whyUnhealthy(&h, mine, config, stuck[s.ID])
		h.Healthy = h.Reason == ""
		h.StableSince = d.Autopilot.since(s.ID, h.Healthy, time.Now())
		if s.Voter {
			voters++
			if h.Healthy {
				healthy++
			}
		}
		report.Healthy = report.Healthy && h.Healthy
		report.Servers = append(report.Servers, h)
	}
	report.FailureTolerance = max(0, healthy-(voters/2+1))
	d.Autopilot.keepOnly(servers)
	slices.SortFunc(report.Servers, func(a, b ServerHealth) int { return cmp.Compare(a.ID, b.ID) })
	return report
}

// whyUnhealthy returns the first reason for which a server is not healthy, or "".
func whyUnhealthy(h *ServerHealth, leader ServerStats, config state.AutopilotConfig, stuck string) string {
	switch s := h.Stats; {
	case h.Status != gossip.Alive:
		return "its gossip status is " + h.Status.String()
	case !h.Answered:
		return "it does not respond to the leader"
	case s.Full: // it keeps its vote, but can neither lead nor replace a server that fails
		return "its disk is full"
	case h.Voter && s.Fresh != "": // it would otherwise count toward the failure tolerance
		return "it has lost its Raft state, and its vote does not count"
	case stuck != "":
		return stuck
	case s.LastContact > config.LastContactThreshold:
		return fmt.Sprintf("its last contact with the leader was more than %v ago", config.LastContactThreshold)
	case s.LastTerm != leader.LastTerm:
		return fmt.Sprintf("its last entry is of term %d, and the leader's of term %d", s.LastTerm, leader.LastTerm)
	case s.LastIndex+config.MaxTrailingLogs < leader.LastIndex:
		return fmt.Sprintf("it is %d entries behind the leader, more than %d", leader.LastIndex-s.LastIndex, config.MaxTrailingLogs)
	}
	return ""
}

// since returns since when a server is what it is now.
func (p *Autopilot) since(id string, healthy bool, now time.Time) time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	was, ok := p.stable[id]
	if !ok || was.healthy != healthy {
		was = stability{healthy, now}
		p.stable[id] = was
	}
	return was.since
}

// keepOnly forgets servers that are not in the configuration any more.
func (p *Autopilot) keepOnly(servers []RaftServer) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for id := range p.stable {
		if !slices.ContainsFunc(servers, func(s RaftServer) bool { return s.ID == id }) {
			delete(p.stable, id)
		}
	}
}

// promoteStable gives their vote to servers that were healthy for long enough, and reports whether
// there were any.
func (d *Deps) promoteStable(ctx context.Context, report *Report, inDispute func() bool) (promoted bool) {
	wait := d.Config().ServerStabilizationTime
	for _, s := range report.Servers {
		if s.Voter || !s.Healthy || (time.Since(s.StableSince) < wait && !d.isNeededNow(&s, report)) || inDispute() {
			continue
		}
		d.Logger.Info("promoting a server to voter", "server", s.Name, "id", s.ID)
		if err := d.promote(ctx, s.ID, s.Stats); err != nil {
			d.Logger.Warn("cannot promote a server to voter", "server", s.Name, "id", s.ID, "error", err)
			continue
		}
		promoted = true
	}
	return promoted
}

// isNeededNow reports whether a healthy non-voter skips the stabilization time, during which a rolling restart with
// leaves would remove all other voters. One that has its Raft state has been a voter before. A new one skips it
// only if the leader is leaving.
func (d *Deps) isNeededNow(s *ServerHealth, report *Report) bool {
	select {
	case <-d.Leaving:
	default:
		if s.Stats.Fresh != "" {
			return false
		}
	}
	return d.countVoters() < d.leastVoters(report)
}

// initAutopilotConfig writes the configuration from files if none is stored.
func (d *Deps) initAutopilotConfig(ctx context.Context) error {
	if d.Autopilot == nil {
		return nil
	}
	if _, ok := d.View().Autopilot(); ok {
		return nil
	}
	return d.Apply(ctx, &state.SetAutopilot{Config: d.Initial, CAS: true})
}

// Config is the configuration of autopilot that is in force.
func (d *Deps) Config() state.AutopilotConfig {
	if stored, ok := d.View().Autopilot(); ok {
		return stored
	}
	return d.Initial
}
