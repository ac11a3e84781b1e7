package recovery

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/wallclock"
)

// Pool is the part of the gossip pool that a [Monitor] uses.
type Pool interface {
	Self() gossip.Member
	Servers() []gossip.Member
	ForeignServers() []gossip.ForeignServer
	SharesID() bool
	Duplicates() []string
}

// Raft is the part of a server's [consensus.Node] that a [Monitor] uses.
type Raft interface {
	Leader() (id string, ok bool)
	Peers() []consensus.Peer
	OpenedIndex() uint64
	Stats() consensus.Stats
}

// Cluster tells the other servers that a recovery has replaced their cluster; see membership.Cluster.
type Cluster interface{ AnnounceSuccessor(gossip.ForeignServer) }

// Monitor decides whether a running server must stop. It records the periods in which the server's
// cluster had no leader. The server must stop in two cases:
//
//   - It meets a cluster that was created by a recovery during one of those periods.
//   - It meets another process with the same node ID, and its own data is a copy or is outdated.
type Monitor struct {
	Dir  Dir
	Pool Pool
	// Address is this server's advertised server address.
	Address   string
	Raft      Raft
	Machine   *state.Machine
	Cluster   Cluster
	Inspector Inspector
	Outside   Outside
	// Gate delays this server's leadership until the Monitor has decided.
	Gate *Gate
	// Searched is closed once this server has contacted all the agents that it knew at its start,
	// which ends its search for a recovered cluster early. It may be nil, if the server cannot tell.
	Searched <-chan struct{}
	Clock    wallclock.Clock
	Logger   *slog.Logger

	started     time.Time
	recovered   time.Time // when this process recovered the cluster, or zero
	lastAddress string    // the data's server address before this start, or ""
	moved       bool      // whether lastAddress is known, and differs from Address
	forks       forks

	mu        sync.Mutex
	former    moves
	confirmed Outages // outages that the whole cluster is known to have had
	ended     Outages // this server's past outages that are not confirmed yet
	// lastLeaderWall is the wall-clock time at which this server last had a leader, or zero if it
	// never had one.
	lastLeaderWall time.Time
	// lastLeaderMono is when this server last had a leader, on the monotonic clock. It is zero if
	// this process has not had a leader.
	lastLeaderMono time.Time
	// ledSince is when this server's last pause without a leader ended, on the monotonic clock; see
	// [Monitor.Led].
	ledSince time.Time
}

// Load reads the server's records from its Raft directory, and must be called before Run. led is
// the latest time at which the server is known to have had a leader, or zero. A server that was
// upgraded from release 0.8 has not recorded that time, and uses the time of its last log entry or
// clean stop. recovered is when this process began a recovery, or zero if it did not.
func (m *Monitor) Load(led, recovered time.Time) {
	if err := m.Dir.read(outagesFile, &m.confirmed); err != nil {
		// Treat an unreadable file as empty. That is safe, because a recorded outage can only make
		// this server stop, and never keeps it running.
		m.confirmed = nil
	}
	m.started = time.Now()
	m.loadMoves()
	noted := m.Dir.LastLeader()
	m.confirmed, m.lastLeaderWall, m.recovered = m.confirmed.newest(), latest(led, noted), recovered
	if noted.IsZero() && !led.IsZero() {
		m.store(m.confirmed, led.Add(-leaderRecordSlack))
	}
}

func (m *Monitor) hasLeader() bool {
	_, known := m.Raft.Leader()
	return known
}

// voters returns the node IDs of the voters in this server's Raft configuration.
func (m *Monitor) voters() []string { return consensus.Voters(m.Raft.Peers()) }

func (m *Monitor) store(list Outages, led time.Time) {
	if err := m.Dir.storeOutages(list, led); err != nil {
		m.Logger.Warn("cannot record when this server had a leader", "error", err)
	}
}

// Account returns the outages, uptime and moves that this server reports to other servers in its
// status.
func (m *Monitor) Account() Account {
	confirmed, ended, current := m.outages()
	a := Account{Outages: slices.Concat(confirmed, ended, current).newest(), Address: m.Address, Uptime: time.Since(m.started), Moves: m.completedMoves()}
	if !m.recovered.IsZero() {
		a.Age = max(time.Since(m.recovered), 1)
	}
	return a
}

// outages returns three lists of periods without a leader: those that the whole cluster is
// confirmed to have had, this server's own past ones that are not confirmed yet, and its current
// one.
func (m *Monitor) outages() (confirmed, ended, current Outages) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.confirmed, m.ended, m.current()
}

// current returns a list that holds the period since this server last had a leader, or nil if it
// has had one within searchTime. It decides that by the monotonic clock, so neither a jump of the
// wall clock nor a suspension of the machine looks like an outage. The caller must hold m.mu.
func (m *Monitor) current() Outages {
	if m.lastLeaderMono.IsZero() || time.Since(m.lastLeaderMono) >= searchTime {
		return Outages{{m.lastLeaderWall, m.Clock.Now().Round(0)}}
	}
	return nil
}

// Led returns for how long this server has had a leader, without a pause in which a recovery could
// begin. It returns zero if the server has no leader now. The result may be too short, but is never
// too long.
func (m *Monitor) Led() time.Duration {
	if !m.hasLeader() {
		return 0
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.isPaused() {
		return 0
	}
	return time.Since(m.ledSince)
}

// Recovered returns how long ago a recovery created this server's cluster, or zero if none did.
func (m *Monitor) Recovered() time.Duration {
	if !m.recovered.IsZero() {
		return time.Since(m.recovered)
	}
	if self := m.Pool.Self(); !self.Recovered().IsZero() {
		return m.Clock.Now().Sub(self.Recovered())
	}
	return 0
}

// isPaused reports whether this server may have been without a leader for searchTime, by either
// clock. The wall clock counts too, because the monotonic clock stands still while the machine is
// suspended. The caller must hold m.mu.
func (m *Monitor) isPaused() bool {
	return m.current() != nil || m.Clock.Now().Sub(m.lastLeaderWall).Abs() >= searchTime
}

// hasHadLeader reports whether this process has known a leader.
func (m *Monitor) hasHadLeader() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return !m.lastLeaderMono.IsZero()
}

// Run monitors the server until ctx is done. It returns a [ReplacedError] or a [CopyError] if the
// server must stop.
func (m *Monitor) Run(ctx context.Context) error {
	var recording sync.WaitGroup
	defer recording.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	recording.Go(func() { m.search(ctx) })
	recording.Go(func() { m.observe(ctx) })
	recording.Go(func() { m.record(ctx) })
	recording.Go(func() { m.recordAddress(ctx) })
	recording.Go(func() { m.recordUpgrade(ctx) })
	var asked time.Time // when checkTwins was last called
	for known := map[string]relativeTimes{}; backoff.Sleep(ctx, tick); {
		if time.Since(asked) >= recheckInterval && m.Pool.SharesID() {
			asked = time.Now()
			if copied := m.checkTwins(ctx); copied != nil {
				return copied.Refuse()
			}
		}
		before := known
		known = map[string]relativeTimes{}
		for _, r := range m.Pool.ForeignServers() {
			a, ok := before[r.ID]
			if !ok {
				a.met = time.Now()
			}
			switch v, began := m.judge(ctx, r, &a); v {
			case superseding:
				return m.stop(ctx, r, began)
			case harmless:
				m.Gate.dismiss(r.Cluster)
			case undecided:
			}
			known[r.ID] = a
		}
		m.Gate.wake()
	}
	return nil
}

// relativeTimes records when this server first met a server of another cluster, and when it last
// requested that server's status.
type relativeTimes struct{ met, asked time.Time }

// observe tracks when this server has a leader. It uses neither the disk nor the network, because
// their delays would look like outages.
func (m *Monitor) observe(ctx context.Context) {
	for backoff.Sleep(ctx, tick) {
		if m.hasLeader() {
			m.mu.Lock()
			if m.isPaused() {
				m.ledSince = time.Now()
			}
			m.ended = slices.Concat(m.ended, m.current()).newest()
			m.lastLeaderWall, m.lastLeaderMono = m.Clock.Now().Round(0), time.Now()
			m.mu.Unlock()
		}
	}
}

// record periodically records on disk that this server has a leader. After this server has been
// without a leader, record also asks the other servers when they had none. It stores the periods in
// which the whole cluster had no leader. A newly added server counts all the time before its first
// leader as a period without one, and so learns the past outages of the cluster that it has joined.
func (m *Monitor) record(ctx context.Context) {
	var noted time.Time
	for tries := 0; backoff.Sleep(ctx, tick); {
		confirmed, ended, current := m.outages()
		if len(current) > 0 || !m.hasLeader() {
			continue
		}
		now := m.Clock.Now().Round(0)
		if len(ended) > 0 {
			outages, proven := commonOutages(ended, m.Pool.Self().ID, m.voters(), Poll(ctx, statusTimeout, m.livePeers(), m.Inspector.RecoveryStatus))
			if tries++; proven || tries == confirmTries {
				if proven {
					confirmed = slices.Concat(confirmed, outages).newest()
				}
				m.mu.Lock()
				m.confirmed, tries = confirmed, 0
				m.ended = slices.DeleteFunc(slices.Clone(m.ended), func(o Outage) bool { return slices.Contains(ended, o) })
				m.mu.Unlock()
				m.store(confirmed, now)
			}
		}
		if time.Since(noted) >= leaderRecordInterval {
			noted = time.Now()
			_ = m.Dir.recordLeader(now) // if the directory is not writable, m.store logs that
		}
	}
}

// livePeers returns the node IDs of the other live servers of this cluster.
func (m *Monitor) livePeers() []string {
	self := m.Pool.Self()
	return liveOthers(m.Pool.Servers(), self.ID, func(s gossip.Member) bool { return s.Tags[gossip.ClusterTag] == self.Tags[gossip.ClusterTag] })
}

// finding says whether a recovered cluster has replaced this server's cluster.
type finding int

const (
	undecided   finding = iota // this round has shown nothing
	harmless                   // this cluster had a leader when the recovery began
	superseding                // the recovery has replaced this cluster
)

// judge decides whether the recovery that created the cluster of r began while this cluster had no
// leader. If so, it also returns when the recovery began. The other host's clock may be wrong, so
// that time is determined in two ways, and both results must lie within an outage. One is the time
// in the recovered cluster's ID. The other is this server's current time minus the recovery's age,
// as reported by r.
//
// The time in the ID is rounded up to a whole second. If the outage ended within that second, only
// an age from the monotonic clock is exact enough to decide.
func (m *Monitor) judge(ctx context.Context, r gossip.ForeignServer, a *relativeTimes) (_ finding, began time.Time) {
	if !r.Successor || time.Since(a.asked) < recheckInterval || !slices.Concat(m.outages()).mayContain(r.Recovered) {
		return undecided, began
	}
	outages, certain := m.outagesAround(ctx, r.Recovered, time.Since(a.met) >= aloneGrace)
	if !outages.mayContain(r.Recovered) {
		return harmless, began
	}
	if !certain {
		return undecided, began
	}
	a.asked = time.Now()
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	// Ask the recovered cluster's server by RPC. Gossip about it may be outdated, and does not
	// prove that the sender has a server certificate.
	s, err := m.Outside.RecoveryStatus(ctx, r.ID, r.ServerAddress)
	if err != nil || s.Cluster != r.Cluster {
		return undecided, began
	}
	byAge := m.Clock.Now().Round(0).Add(-cmp.Or(s.Account.Age, s.Now.Sub(r.Recovered)))
	switch {
	case outages.contains(r.Recovered):
		began = r.Recovered
	case s.Account.Age == 0:
		return undecided, began // another server of that cluster may know the exact age
	case r.Recovered.Sub(byAge) >= 2*rounding:
		// The two times disagree by more than the rounding and some slack. This host's clock may
		// have been set back, which would move a later rehearsal into the outage.
		return harmless, began
	default:
		began = byAge
	}
	if !outages.contains(byAge) {
		return harmless, began
	}
	return superseding, began
}

// outagesAround returns the periods in which the cluster may have had no leader, for a decision
// about a recovery with the rounded time t. The result certain is true if enough voters confirm
// those periods; see [commonOutages]. If necessary, outagesAround asks the other servers. They need
// not elect a leader for that. If two of three report that they have had no leader since before t,
// the third cannot have elected one alone.
//
// If the parameter alone is true, an outage that too few voters have confirmed can be certain too.
// Two conditions apply: this server has had no leader since t, and every other live server of the
// cluster responds that it has no leader either.
func (m *Monitor) outagesAround(ctx context.Context, t time.Time, alone bool) (_ Outages, certain bool) {
	confirmed, ended, current := m.outages()
	own := slices.Concat(ended, current)
	if confirmed.contains(t) || !own.mayContain(t) {
		return confirmed, true
	}
	fellows := m.livePeers()
	others := Poll(ctx, statusTimeout, fellows, m.Inspector.RecoveryStatus)
	outages, proven := commonOutages(own, m.Pool.Self().ID, m.voters(), others)
	for _, id := range fellows {
		s, responded := others[id]
		alone = alone && responded && s.Leader == ""
	}
	return outages, proven || (alone && current.contains(t) && !m.hasLeader())
}

// stop notifies the other servers that the cluster of r has replaced this cluster, records that on
// disk, and returns the [ReplacedError]. began is when the recovery began.
func (m *Monitor) stop(ctx context.Context, r gossip.ForeignServer, began time.Time) error {
	m.Gate.shut()
	m.mu.Lock()
	led := m.lastLeaderWall
	m.mu.Unlock()
	replaced := &ReplacedError{Cluster: m.Pool.Self().Tags[gossip.ClusterTag], Successor: r.Name, Recovered: began, Led: led, Dir: m.Dir}
	m.Cluster.AnnounceSuccessor(r)
	err := m.Dir.write(replacedFile, replaced)
	backoff.Sleep(ctx, noticeTime)
	return errors.Join(replaced, err)
}
