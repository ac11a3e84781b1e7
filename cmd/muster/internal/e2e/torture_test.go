package e2e

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent"
	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/internal/testenv"
)

// These flags set the duration, number of rounds and random seed of TestTorture. Environment
// variables supply defaults for automated runs, and are read before TestMain clears them.
var (
	torture       = flag.Duration("torture", 0, "how long TestTorture kills agents, at least; it never kills fewer than its rounds")
	tortureSeed   = flag.Uint64("torture.seed", numberFrom("MUSTER_TORTURE_SEED"), "where TestTorture begins; 0 takes MUSTER_TEST_SEED")
	tortureRounds = flag.Uint64("torture.rounds", numberFrom("MUSTER_TORTURE_ROUNDS"), "how often TestTorture kills the agent, at least; 0 is its own choice")
)

func numberFrom(variable string) uint64 {
	number, _ := strconv.ParseUint(os.Getenv(variable), 10, 64) // 0 if there is none
	return number
}

const (
	// These are the numbers of times that the agent is killed: tortureFull with -torture,
	// tortureShort with -short, and otherwise tortureSome.
	tortureFull, tortureSome, tortureShort = 30, 12, 6
	// tortureInFlight is the number of writes that should be in progress when the agent is killed.
	tortureInFlight = 8
	// tortureLife is the longest time for which the writers run before the agent is killed.
	tortureLife = 500 * time.Millisecond
	// snapshotLimit is how long to wait for a snapshot to begin. While the writers run, that
	// normally happens many times per second.
	snapshotLimit = 30 * time.Second
)

// moment is the kind of activity during which an agent is killed.
type moment int

const (
	amidWrites moment = iota
	inSnapshot        // while a snapshot is being written
	inReplay          // before the agent leads again after a kill
)

// round describes one run of the agent: its snapshot settings, and the moment at which it is
// killed.
type round struct {
	moment moment
	busy   bool // it takes snapshots all the time
}

// tortureCycle is the sequence of rounds that TestTorture repeats. A third of the kills happen
// during a snapshot or a log replay. The rounds before a replay take no snapshots, so that the log
// grows.
var tortureCycle = []round{
	{amidWrites, false}, {inReplay, false}, {amidWrites, true}, {inSnapshot, true}, {amidWrites, true}, {amidWrites, false},
}

// missedCycle has the extra rounds that run if too many kills missed the snapshot or log replay
// that they aimed at.
var missedCycle = []round{{inReplay, false}, {inSnapshot, true}}

// busySnapshots makes the agent take a snapshot after a handful of writes, and
// leave almost no log behind it.
const busySnapshots = `
raft_snapshot_threshold = 16
raft_snapshot_interval = "5ms"
raft_trailing_logs = 8
`

// TestTorture kills a server during writes, snapshots and log replays. After each restart, the
// server must become the leader without help, and have every acknowledged write. It must have no
// partial write and no data that was never written, and its index must never decrease.
func TestTorture(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	seed := *tortureSeed
	if seed == 0 {
		seed = testenv.Seed(t)
	}
	t.Logf("to begin at the same place: -torture.seed=%d", seed)
	rounds := *tortureRounds
	switch {
	case rounds > 0:
	case testing.Short():
		rounds = tortureShort
	case *torture == 0:
		rounds = tortureSome
	default:
		rounds = tortureFull
	}
	v := &victim{settings: proctest.NewConfig(t, ""), random: rand.New(rand.NewPCG(seed, 0)), writers: newWriters(seed), fewest: 1 << 20}
	deadline := time.Now().Add(*torture)
	for i := uint64(0); ; i++ {
		r := tortureCycle[i%uint64(len(tortureCycle))]
		if i >= rounds && time.Now().After(deadline) {
			if v.inside*3 >= v.kills || i >= 6*rounds {
				break
			}
			r = missedCycle[i%uint64(len(missedCycle))]
		}
		v.round(t, r)
		if t.Failed() {
			return
		}
	}
	v.check(t, v.start(t))
	v.report(t)
}

// victim is the agent that TestTorture kills, with what the test has recorded of its previous runs.
type victim struct {
	settings *proctest.Config
	random   *rand.Rand
	writers  []writer
	index    uint64 // highest index seen so far

	startTime time.Duration // time from the last start until it became leader
	bindTime  time.Duration // time from the last start until it accepted connections
	kills     int
	inside    int // kills during a snapshot or a log replay
	early     int // kills right after a start, before there could be writes
	fewest    int // fewest writes in progress at any kill
}

// round starts the agent, checks its data, and kills it at the moment that r specifies.
func (v *victim) round(t *testing.T, r round) {
	t.Helper()
	v.settings.HCL = ""
	if r.busy {
		v.settings.HCL = busySnapshots
	}
	v.settings.Write(t)
	if r.moment == inReplay {
		v.killAtStart(t)
		v.killInReplay(t)
		return
	}
	p := v.start(t)
	v.check(t, p)
	if t.Failed() {
		return
	}
	w := v.startWriters(t, p)
	<-time.After(v.upTo(tortureLife))
	if r.moment == inSnapshot {
		awaitSnapshot(t, v.settings)
	}
	v.kill(t, p, w)
	if r.moment == inSnapshot && len(unfinishedSnapshots(v.settings)) > 0 {
		v.inside++
	}
}

func (v *victim) upTo(limit time.Duration) time.Duration {
	return time.Duration(v.random.Int64N(int64(limit) + 1))
}

// start starts the agent, waits until it leads, and remembers how long it took.
func (v *victim) start(t *testing.T) *proctest.Agent {
	t.Helper()
	begin := time.Now()
	p := launch(t, v.settings)
	awaitBound(t, p)
	v.bindTime = time.Since(begin)
	p.AwaitLeader(t)
	v.startTime = time.Since(begin)
	return p
}

// killAtStart starts the agent, and kills it at a random time before it is expected to accept
// connections.
func (v *victim) killAtStart(t *testing.T) {
	t.Helper()
	p := launch(t, v.settings)
	<-time.After(v.upTo(v.bindTime))
	p.Kill(t)
	v.early++
}

// killInReplay starts the agent, and kills it while it replays its Raft log and writes are waiting.
func (v *victim) killInReplay(t *testing.T) {
	t.Helper()
	p := launch(t, v.settings)
	awaitBound(t, p)
	w := v.startWriters(t, p)
	<-time.After(v.upTo(max(0, v.startTime-v.bindTime) / 2))
	v.kill(t, p, w)
	if !strings.Contains(p.Stdout.String(), agent.PhraseLeading) {
		v.inside++
	}
}

// awaitBound waits until the agent accepts TCP connections, which is before it responds to
// requests.
func awaitBound(t *testing.T, p *proctest.Agent) {
	t.Helper()
	eventually(t, readyLimit, "the agent takes connections", func(ctx context.Context) error {
		c, err := (&net.Dialer{}).DialContext(ctx, "tcp", p.Address())
		if err == nil {
			err = c.Close()
		}
		return err
	})
}

// unfinishedSnapshots returns the directories of the snapshots that are being written.
func unfinishedSnapshots(s *proctest.Config) []string {
	names, _ := filepath.Glob(filepath.Join(s.DataDir(), "raft", "snapshots", "*.tmp")) // the pattern is right
	return names
}

// awaitSnapshot waits until a snapshot is being written. It polls without sleeping, because writing
// a snapshot takes only a few milliseconds.
func awaitSnapshot(t *testing.T, s *proctest.Config) {
	t.Helper()
	for deadline := time.Now().Add(snapshotLimit); len(unfinishedSnapshots(s)) == 0; runtime.Gosched() {
		if time.Now().After(deadline) {
			t.Errorf("no snapshot began within %s", snapshotLimit)
			return
		}
	}
}

// writing is the shared state of a group of running writers.
type writing struct {
	killed   atomic.Bool
	inFlight atomic.Int64
	group    sync.WaitGroup
}

// startWriters lets all writers write, each as fast as it can, until the agent
// is killed.
func (v *victim) startWriters(t *testing.T, p *proctest.Agent) *writing {
	t.Helper()
	w := &writing{}
	client := writersClient(t, p.Config, &w.inFlight)
	for _, one := range v.writers {
		w.group.Go(func() {
			for !w.killed.Load() {
				if err := one.write(client); err != nil {
					if _, answered := err.(api.StatusError); answered {
						t.Errorf("%s: %v", one.name(), err)
					}
					return // the agent was killed, so the write's outcome is unknown
				}
			}
		})
	}
	return w
}

// kill waits until at least tortureInFlight writes are in progress or a timeout passes, and then
// kills the agent.
func (v *victim) kill(t *testing.T, p *proctest.Agent, w *writing) {
	t.Helper()
	deadline := time.Now().Add(settleLimit)
	for w.inFlight.Load() < tortureInFlight && time.Now().Before(deadline) {
		runtime.Gosched()
	}
	inFlight := int(w.inFlight.Load())
	p.Kill(t)
	w.killed.Store(true)
	w.group.Wait()
	v.fewest = min(v.fewest, inFlight)
	v.kills++
}

// check compares the agent's data with the writers' records, and checks that its index has not
// decreased.
func (v *victim) check(t *testing.T, p *proctest.Agent) {
	t.Helper()
	has := readAll(t, p)
	for _, w := range v.writers {
		w.check(t, has)
	}
	if has.index < v.index {
		t.Errorf("the index fell from %d to %d", v.index, has.index)
	}
	v.index = has.index
	has.checkStrangers(t, v.writers)
	checkSynced(t, p)
}

// report logs statistics of the acknowledged writes and the kills.
func (v *victim) report(t *testing.T) {
	t.Helper()
	total, parts := 0, map[string]int{}
	for _, w := range v.writers {
		total += w.acknowledged()
		parts[w.kind()] += w.acknowledged()
	}
	var lines []string
	for kind, count := range parts {
		lines = append(lines, fmt.Sprintf("%d %s", count, kind))
	}
	slices.Sort(lines)
	t.Logf("%d acknowledged writes, all there: %s", total, strings.Join(lines, ", "))
	t.Logf("%d kills amid at least %d writes, %d of them inside of a snapshot or a replay, and %d kills right after a start",
		v.kills, v.fewest, v.inside, v.early)
	if v.fewest < tortureInFlight {
		t.Errorf("only %d writes were under way at one of the kills, want %d", v.fewest, tortureInFlight)
	}
	if v.inside*3 < v.kills {
		t.Errorf("only %d of %d kills were inside of a snapshot or a replay, want a third", v.inside, v.kills)
	}
	for kind, count := range parts {
		if count == 0 {
			t.Errorf("no write of the kind %q was ever acknowledged, so this showed nothing", kind)
		}
	}
}
