package recovery

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/muster-sd/muster/agent/backoff"
	"github.com/muster-sd/muster/agent/gossip"
)

// Pool is the part of the gossip pool that a [Monitor] uses.
type Pool interface {
	Self() gossip.Member
	Servers() []gossip.Member
	Relatives() []gossip.Relative
	SharesID() bool
	Twins() []string
}

// Monitor records the outages of a running server's cluster, and fails when it meets a recovery that began in one of them.
// It also fails when the server meets another with its node ID, and its own data is the copy or is outdated.
type Monitor struct {
	Dir  Dir
	Pool Pool
	// Address is this server's advertised server address.
	Address string
	// OpenedIndex is the last log index at the start of this process, and LastIndex returns the current one.
	OpenedIndex uint64
	LastIndex   func() uint64
	// HasLeader reports whether this server knows a leader, and Voters lists the node IDs of its voters.
	HasLeader func() bool
	Voters    func() []string
	// Status asks a server of this cluster, and StatusOf one of another.
	Status   StatusFunc
	StatusOf func(context.Context, gossip.Relative) (Status, error)
	// StatusAt asks a server with this one's node ID.
	StatusAt AddressFunc
	// Notify tells the other servers of this cluster where its successor is.
	Notify func(gossip.Relative)
	// Now is the wall clock.
	Now    func() time.Time
	Logger *slog.Logger

	started     time.Time
	recovered   time.Time // when this process recovered the cluster, or zero
	lastAddress string    // the address at which the data was last used before the start, or ""
	forks       forks

	mu             sync.Mutex
	former         moves
	confirmed      Outages   // of the whole cluster
	ended          Outages   // of this server, until the voters have been asked
	lastLeaderWall time.Time // by the wall clock, when this server last had a leader; zero if it never had one
	lastLeaderMono time.Time // the same by the monotonic clock, or zero if that was before the start
}

// Load reads the server's records. led is a time up to which it is known to have had a leader, or zero. recovered is
// when this process began a recovery, or zero.
func (m *Monitor) Load(led, recovered time.Time) {
	if err := m.Dir.read(outagesFile, &m.confirmed); err != nil {
		m.confirmed = nil // without outages, no recovery stops this server
	}
	m.started = time.Now()
	m.loadMoves()
	noted := m.Dir.LastLeader()
	m.confirmed, m.lastLeaderWall, m.recovered = m.confirmed.newest(), latest(led, noted), recovered
	if noted.IsZero() && !led.IsZero() {
		m.store(m.confirmed, led.Add(-leaderRecordSlack))
	}
}

func (m *Monitor) store(list Outages, led time.Time) {
	if err := m.Dir.storeOutages(list, led); err != nil {
		m.Logger.Warn("cannot record when this server had a leader", "error", err)
	}
}

// Account returns this server's evidence.
func (m *Monitor) Account() *Account {
	confirmed, ended, current := m.outages()
	a := &Account{Outages: slices.Concat(confirmed, ended, current).newest(), Address: m.Address, Uptime: time.Since(m.started), Moves: m.completedMoves()}
	if !m.recovered.IsZero() {
		a.Age = max(time.Since(m.recovered), 1)
	}
	return a
}

// outages returns those of the cluster, those of this server that have ended, and the current one.
func (m *Monitor) outages() (confirmed, ended, current Outages) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.confirmed, m.ended, m.current()
}

// current returns the outage that has not ended, if there is one. A step of the wall clock is none. The mutex is held.
func (m *Monitor) current() Outages {
	if m.lastLeaderMono.IsZero() || time.Since(m.lastLeaderMono) >= searchTime {
		return Outages{{m.lastLeaderWall, m.Now().Round(0)}}
	}
	return nil
}

// hasHadLeader reports whether this process has known a leader.
func (m *Monitor) hasHadLeader() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return !m.lastLeaderMono.IsZero()
}

// Run works until ctx is done, or returns a [ReplacedError] or a [CopyError].
func (m *Monitor) Run(ctx context.Context) error {
	var recording sync.WaitGroup
	defer recording.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	recording.Go(func() { m.observe(ctx) })
	recording.Go(func() { m.record(ctx) })
	recording.Go(func() { m.recordAddress(ctx) })
	var asked time.Time // when the servers with this one's node ID were last asked
	for known := map[string]relativeTimes{}; backoff.Sleep(ctx, tick); {
		if time.Since(asked) >= recheckInterval && m.Pool.SharesID() {
			asked = time.Now()
			if copied := m.checkTwins(ctx); copied != nil {
				return copied.Refuse()
			}
		}
		before := known
		known = map[string]relativeTimes{}
		for _, r := range m.Pool.Relatives() {
			a, ok := before[r.ID]
			if !ok {
				a.met = time.Now()
			}
			if r.Successor && m.isReplacedBy(ctx, r, &a) {
				return m.stop(ctx, r)
			}
			known[r.ID] = a
		}
	}
	return nil
}

// relativeTimes holds when a relative was first met, and last asked.
type relativeTimes struct{ met, asked time.Time }

// observe tracks when this server has a leader. It uses neither the disk nor the network, whose delays would look like outages.
func (m *Monitor) observe(ctx context.Context) {
	for backoff.Sleep(ctx, tick) {
		if m.HasLeader() {
			m.mu.Lock()
			m.ended = slices.Concat(m.ended, m.current()).newest()
			m.lastLeaderWall, m.lastLeaderMono = m.Now().Round(0), time.Now()
			m.mu.Unlock()
		}
	}
}

// record notes on disk that this server has a leader, and keeps those of its outages that the whole cluster had.
func (m *Monitor) record(ctx context.Context) {
	var noted time.Time
	for tries := 0; backoff.Sleep(ctx, tick); {
		confirmed, ended, current := m.outages()
		if len(current) > 0 || !m.HasLeader() {
			continue
		}
		now := m.Now().Round(0)
		if len(ended) > 0 {
			outages, proven := commonOutages(ended, m.Pool.Self().ID, m.Voters(), Poll(ctx, statusTimeout, m.livePeers(), m.Status))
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
			_ = m.Dir.recordLeader(now) // store reports a directory that cannot be written
		}
	}
}

// livePeers returns the other live servers of this cluster.
func (m *Monitor) livePeers() []string {
	self := m.Pool.Self()
	return liveOthers(m.Pool.Servers(), self.ID, func(s gossip.Member) bool { return s.Tags[gossip.ClusterTag] == self.Tags[gossip.ClusterTag] })
}

// isReplacedBy reports whether a later recovery began while this cluster had no leader, both by its own clock and by this server's.
func (m *Monitor) isReplacedBy(ctx context.Context, r gossip.Relative, a *relativeTimes) bool {
	if time.Since(a.asked) < recheckInterval {
		return false
	}
	outages := m.outagesAround(ctx, r.Recovered, time.Since(a.met) >= aloneGrace)
	if !outages.contains(r.Recovered) {
		return false
	}
	a.asked = time.Now()
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	s, err := m.StatusOf(ctx, r) // gossip may be outdated, and proves no server certificate
	if err != nil || s.Cluster != r.Cluster || s.Account == nil {
		return false
	}
	age := s.Account.Age
	if age == 0 {
		age = s.Now.Sub(r.Recovered)
	}
	return outages.contains(m.Now().Add(-age))
}

// outagesAround returns outages of the cluster, which contain a time if the cluster had no leader then. If alone is set, a
// server that has had no leader since accepts that without proof, unless another server may know more.
func (m *Monitor) outagesAround(ctx context.Context, t time.Time, alone bool) Outages {
	confirmed, ended, current := m.outages()
	own := slices.Concat(ended, current)
	if confirmed.contains(t) || !own.contains(t) {
		return confirmed
	}
	fellows := m.livePeers()
	others := Poll(ctx, statusTimeout, fellows, m.Status)
	outages, proven := commonOutages(own, m.Pool.Self().ID, m.Voters(), others)
	for _, id := range fellows {
		s, responded := others[id]
		alone = alone && responded && s.Leader == ""
	}
	if proven || (alone && current.contains(t) && !m.HasLeader()) {
		return outages
	}
	return nil
}

// stop records the replacement, and returns it as an error.
func (m *Monitor) stop(ctx context.Context, r gossip.Relative) error {
	m.mu.Lock()
	led := m.lastLeaderWall
	m.mu.Unlock()
	replaced := &ReplacedError{Cluster: m.Pool.Self().Tags[gossip.ClusterTag], Successor: r.Name, Recovered: r.Recovered, Led: led, Dir: m.Dir}
	m.Notify(r)
	err := m.Dir.write(replacedFile, replaced)
	backoff.Sleep(ctx, noticeTime)
	return errors.Join(replaced, err)
}
