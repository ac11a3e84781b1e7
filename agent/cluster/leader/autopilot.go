package leader

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/internal/loop"
)

// ServerHealth is Autopilot's assessment of one server.
type ServerHealth struct {
	ID, Name, Address string
	Status            gossip.Status
	Version           string
	Stats             ServerStats
	Responded         bool // the server reported its Stats in the last round
	Leader            bool
	Voter             bool
	Healthy           bool
	// Reason explains why the server is unhealthy. It is empty for a healthy server.
	Reason string
	// StableSince is when Healthy last changed.
	StableSince time.Time
}

// Report is Autopilot's assessment of all servers.
type Report struct {
	Healthy bool
	// FailureTolerance is how many healthy voters may fail without loss of the
	// quorum.
	FailureTolerance int
	Leader           string // the leader's node ID
	Servers          []ServerHealth
	// Stalled is true if the leader has committed nothing since the previous round, although
	// entries were waiting then.
	Stalled bool
}

// Autopilot holds the state of the leader task that monitors the servers, promotes stable
// non-voters and removes dead servers. [Run] performs that task. Autopilot is safe for concurrent
// use, and its zero value is ready to use.
type Autopilot struct {
	report atomic.Pointer[Report]
	// disputed is set while servers have different states and no quorum agrees on one.
	disputed atomic.Bool
	mu       sync.Mutex
	stable   map[string]stability // guarded by mu
	// met holds the node IDs of current and former gossip members, which [Autopilot.Meet] records
	// across all leadership terms. It is guarded by mu.
	met map[string]bool
}

// stability records whether a server is healthy, and since when.
type stability struct {
	healthy bool
	since   time.Time
}

// Report returns the newest report, or nil before the first round.
func (p *Autopilot) Report() *Report { return p.report.Load() }

// Meet records that the node with the ID is or was a member of the gossip pool. If such a server is
// later missing from the pool, it was replaced or reaped, so Autopilot may remove it at once. For
// an ID that it has never met, Autopilot waits for [OrphanGrace]. The record is lost when this
// process restarts.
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

// reset discards the results of an earlier leadership term.
func (p *Autopilot) reset() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.report.Store(nil)
	p.disputed.Store(false)
	p.stable = map[string]stability{}
}

// runAutopilot polls all servers every StatsInterval until ctx is canceled. It promotes the
// non-voters that have been healthy for long enough, and removes dead servers.
func (d *Deps) runAutopilot(ctx context.Context) {
	d.Autopilot.reset()
	defer d.Autopilot.reset()
	cleaned := time.Now()
	for range loop.NowAndTicks(ctx, StatsInterval) {
		stats := d.collectStats(ctx)
		servers := d.Raft.Peers()
		d.demoteFresh(ctx, servers, stats)
		report := d.buildReport(ctx, servers, stats)
		d.Autopilot.report.Store(report)
		inDispute := sync.OnceValue(func() bool { return d.inDispute(ctx) })
		// Clean up right after a promotion. The new voter may replace a dead one, and the quorum is
		// larger than necessary while both are voters.
		promoted := d.promoteStable(ctx, report, inDispute)
		if now := time.Now(); promoted || now.Sub(cleaned) >= CleanupInterval {
			cleaned = now
			if d.Config().CleanupDeadServers {
				d.cleanUp(ctx, report, inDispute)
			}
		}
	}
}

// collectStats polls all servers of the Raft configuration concurrently. Servers that do not
// respond are missing from the result.
func (d *Deps) collectStats(ctx context.Context) map[string]ServerStats {
	ctx, cancel := context.WithTimeout(ctx, statsLimit)
	defer cancel()
	var (
		mu  sync.Mutex
		wg  sync.WaitGroup
		out = map[string]ServerStats{}
	)
	for _, s := range d.Raft.Peers() {
		wg.Go(func() {
			stats, err := d.Inspector.Stats(ctx, s.ID)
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

// buildReport decides for each server whether it is healthy, and computes the cluster's failure
// tolerance.
func (d *Deps) buildReport(ctx context.Context, servers []consensus.Peer, stats map[string]ServerStats) *Report {
	config, self := d.Config(), d.Self.Load().ID
	mine := stats[self]
	members := d.serverMembers()
	report := &Report{Healthy: true, Leader: self, Stalled: d.progress[self].stalledAt(mine.Commit)}
	stuck := d.findStuck(stats)
	voters, healthy := 0, 0
	for _, s := range servers {
		m := members[s.ID]
		h := ServerHealth{ID: s.ID, Name: m.Name, Address: d.Pool.ServerAddress(s.ID), Status: m.Status, Voter: s.Voter, Leader: s.ID == self}
		h.Version = versionOf(&m)
		h.Stats, h.Responded = stats[s.ID]
		h.Reason = whyUnhealthy(&h, mine, config, stuck[s.ID])
		if d.hasLeft(s.ID, m.Status) {
			if err := d.Removals.Check(ctx, s.ID); err != nil {
				h.Reason = "it has left, but its removal is waiting: " + err.Error()
			}
		}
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
	case !h.Responded:
		return "it does not respond to the leader"
	case s.Full:
		// A server with a full disk is reported as unhealthy, but is not removed. It keeps its
		// vote, but can neither lead nor stand in for a server that fails.
		return "its disk is full"
	case h.Voter && s.Uninitialized != "": // otherwise it would count toward the failure tolerance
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

// since records a server's current health, and returns the time at which that health last changed.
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
func (p *Autopilot) keepOnly(servers []consensus.Peer) {
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.stable, func(id string, _ stability) bool {
		return !slices.ContainsFunc(servers, func(s consensus.Peer) bool { return s.ID == id })
	})
}

// promoteStable promotes the non-voters that have been healthy for the stabilization time, and
// reports whether it promoted any.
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

// isNeededNow reports whether a healthy non-voter should be promoted without waiting for the
// stabilization time. That requires that the cluster has too few voters. Otherwise a rolling
// restart in which each server leaves could remove all other voters during the wait.
//
// A server that still has its Raft state qualifies, because it has been a voter before. A server
// without Raft state qualifies only if the leader is leaving.
func (d *Deps) isNeededNow(s *ServerHealth, report *Report) bool {
	select {
	case <-d.Leaving:
	default:
		if s.Stats.Uninitialized != "" {
			return false
		}
	}
	return d.countVoters() < d.leastVoters(report)
}

// initAutopilotConfig stores the Autopilot settings from the configuration files, unless the state
// already has settings.
func (d *Deps) initAutopilotConfig(ctx context.Context) error {
	if _, ok := d.Machine.View().Autopilot(); ok {
		return nil
	}
	return d.Apply(ctx, &state.SetAutopilot{Config: d.Initial, CAS: true})
}

// Config returns the Autopilot configuration that is in effect: the stored one, or else Initial.
func (d *Deps) Config() state.AutopilotConfig {
	if stored, ok := d.Machine.View().Autopilot(); ok {
		return stored
	}
	return d.Initial
}
