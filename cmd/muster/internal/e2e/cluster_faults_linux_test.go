package e2e

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/internal/testenv"
)

// These flags set the duration and the random seed of the fault injection tests.
var (
	faultTime = flag.Duration("faults", 0, "how long TestFaults goes on, at least; it takes each cluster through each fault once at least, and 0 skips it")
	faultSeed = flag.Uint64("faults.seed", 0, "where TestFaults begins; 0 takes MUSTER_TEST_SEED")
)

const (
	// longFaults is the test duration from which the injected faults last as long as they do in
	// production.
	longFaults = 10 * time.Minute
	// stopShort and stopLong are the two durations for which a leader's process is suspended.
	stopShort, stopLong = 3 * time.Second, 10 * time.Second
	// fewestOperations is the minimum number of client operations in each checked history.
	fewestOperations = 5000
	// faultClients is the number of clients that send requests to each agent.
	faultClients = 3
	// progressLimit is how long the remaining agents may take to serve operations again after a
	// fault.
	progressLimit = 30 * time.Second
	// fullFor is how long a disk stays full.
	fullFor = 3 * time.Second
	// smallDisk is the mount option for a file system that holds a server's data and little more.
	smallDisk = "size=64m"
)

// trial is a cluster under load, with the state that is needed to inject faults into it.
type trial struct {
	*proctest.Cluster
	load   *agenttest.Load
	random *rand.Rand
	stop   time.Duration
}

// fault is a named function that injects a failure into a cluster under load, and then repairs it.
type fault struct {
	name string
	do   func(t *testing.T, x *trial)
}

// course is a test scenario: a cluster configuration and the faults to inject. The faults run in
// random order unless ordered is set.
type course struct {
	name             string
	servers, clients int
	extra            string
	small            bool // the servers' data is on small file systems
	ordered          bool
	faults           []fault
}

var courses = []course{
	{name: "three servers", servers: 3, clients: 1, faults: []fault{
		{"the leader is killed", func(t *testing.T, x *trial) { x.killAndReturn(t, x.Leader(t)) }},
		{"a follower is killed", func(t *testing.T, x *trial) { x.killAndReturn(t, x.Followers(x.Leader(t))[x.random.IntN(2)]) }},
		{"the leader stops and goes on", stopLeader},
		{"all are killed at once", killAll},
		{"one after the other restarts", rollingRestart},
		{"a server loses its data but not its ID", func(t *testing.T, x *trial) { x.wipe(t, true) }},
		{"a server loses its data and its ID", func(t *testing.T, x *trial) { x.wipe(t, false) }},
	}},
	{name: "five servers", servers: 5, faults: []fault{
		{"two of five are killed", func(t *testing.T, x *trial) {
			leader := x.Leader(t)
			x.killAndReturn(t, leader, x.Followers(leader)[x.random.IntN(4)])
		}},
	}},
	{name: "small disks", servers: 3, small: true, faults: []fault{
		{"the leader's disk is full", func(t *testing.T, x *trial) { x.fill(t, x.Leader(t)) }},
		{"a follower's disk is full", func(t *testing.T, x *trial) { x.fill(t, x.Followers(x.Leader(t))[x.random.IntN(2)]) }},
	}},
	{name: "snapshots", servers: 3, extra: earlySnapshots, ordered: true, faults: []fault{
		{"a follower needs a snapshot", missLog},
		{"an old snapshot has a long log", longLog},
	}},
}

// With earlySnapshots, servers take Raft snapshots often and keep few log entries. With
// noSnapshots, they take no snapshot during a test.
const (
	earlySnapshots = `
raft_snapshot_threshold = 150
raft_snapshot_interval = "100ms"
raft_trailing_logs = 50
`
	noSnapshots = "raft_snapshot_threshold = 10000000\n" + agenttest.HolderSettings
)

// TestFaults injects faults into clusters under load, and checks that the responses that clients
// received remain consistent. See [agenttest.History.Check].
func TestFaults(t *testing.T) {
	if *faultTime == 0 {
		t.Skip("it takes minutes: give -faults")
	}
	t.Parallel()
	seed := cmp.Or(*faultSeed, testenv.Seed(t))
	began, rounds := time.Now(), 0
	var operations atomic.Int64
	for ; rounds == 0 || time.Since(began) < *faultTime && !t.Failed(); rounds++ {
		t.Run(fmt.Sprint("round ", rounds), func(t *testing.T) {
			for i, c := range courses {
				t.Run(c.name, func(t *testing.T) {
					t.Parallel()
					t.Logf("to begin with this round: -faults.seed=%d", seed)
					operations.Add(int64(c.run(t, rand.New(rand.NewPCG(seed, uint64(i))))))
				})
			}
		})
		seed++
	}
	t.Logf("%d rounds with %d operations in %s", rounds, operations.Load(), time.Since(began).Round(time.Second))
}

// run starts a cluster, injects the course's faults, and returns the number of client operations.
func (c course) run(t *testing.T, random *rand.Rand) int {
	x := &trial{Cluster: newFastCluster(t, c.servers, c.clients, c.extra+agenttest.HolderSettings), random: random, stop: stopShort}
	if *faultTime >= longFaults {
		x.stop = stopLong
	}
	if c.small {
		x.mountSmall(t)
	}
	x.Cluster.Start(t)
	x.load = agenttest.StartLoad("h", random.Uint64(), faultClients, loadTargets(x.Cluster))
	x.load.StartHolders(random.Uint64(), 1)
	x.load.StartFollowers(random.Uint64())
	defer x.load.Stop()
	order := random.Perm(len(c.faults))
	if c.ordered {
		slices.Sort(order)
	}
	for _, i := range order {
		began := time.Now()
		x.awaitProgress(t, x.Agents()...)
		c.faults[i].do(t, x)
		x.AwaitHealthy(t)
		x.awaitProgress(t, x.Agents()...)
		checkLogs(t, x.Cluster)
		x.load.Pause()
		err := errors.Join(x.load.SameState(t.Context()), x.load.Followed(t.Context()))
		x.load.Resume()
		if err != nil {
			t.Error(err)
		}
		t.Logf("%s: %s", c.faults[i].name, time.Since(began).Round(100*time.Millisecond))
		if t.Failed() {
			break
		}
	}
	if !t.Failed() {
		x.awaitOperations(t, fewestOperations-x.load.History.Len())
	}
	x.load.Stop()
	began := time.Now()
	err := x.load.Finish()
	t.Logf("%s; checked in %s", x.load.History.Summary(), time.Since(began).Round(time.Millisecond))
	t.Logf("%s; those who wait were told %d changes", x.load.History.LockSummary(), x.load.Told())
	if err != nil {
		t.Error(err)
	}
	return x.load.History.Len()
}

// awaitProgress waits until each agent has served more operations.
func (x *trial) awaitProgress(t *testing.T, agents ...*proctest.Agent) {
	t.Helper()
	awaitResponses(t, progressLimit, x.load, 20, agents)
}

// awaitResponses waits until each agent has served count more operations of a load.
func awaitResponses(t *testing.T, limit time.Duration, load *agenttest.Load, count int, agents []*proctest.Agent) {
	t.Helper()
	before := map[string]int{}
	for _, a := range agents {
		before[a.Name] = load.Answered(a.Name)
	}
	for _, a := range agents {
		eventually(t, limit, a.Name+" serves operations", func(context.Context) error {
			if n := load.Answered(a.Name) - before[a.Name]; n < count {
				return fmt.Errorf("there were %d", n)
			}
			return nil
		})
	}
}

// awaitOperations waits for n more operations. Only a lack of progress fails the test, since their
// rate depends on the machine.
func (x *trial) awaitOperations(t *testing.T, n int) {
	t.Helper()
	for want := x.load.History.Len() + n; x.load.History.Len() < want; {
		next := min(want, x.load.History.Len()+100)
		eventually(t, progressLimit, fmt.Sprintf("operation %d of %d", next, want), func(context.Context) error {
			if got := x.load.History.Len(); got < next {
				return fmt.Errorf("there were %d", got)
			}
			return nil
		})
	}
}

// living returns the agents that are running.
func (x *trial) living() []*proctest.Agent {
	var out []*proctest.Agent
	for _, v := range x.Agents() {
		if v.Running() {
			out = append(out, v)
		}
	}
	return out
}

// killAndReturn kills servers, and restarts them after the remaining agents have served more
// operations.
func (x *trial) killAndReturn(t *testing.T, servers ...*proctest.Agent) {
	t.Helper()
	for _, v := range servers {
		v.Kill(t)
	}
	x.Leader(t)
	x.awaitProgress(t, x.living()...)
	for _, v := range servers {
		v.Start(t)
	}
}

func killAll(t *testing.T, x *trial) {
	for _, v := range x.Servers {
		v.Signal(t, syscall.SIGKILL)
	}
	for _, v := range x.Servers {
		v.Wait(t)
	}
	for _, v := range x.Servers {
		v.Start(t)
	}
}

func stopLeader(t *testing.T, x *trial) {
	old := x.Leader(t)
	old.Signal(t, syscall.SIGSTOP)
	wake := time.After(x.stop)
	x.Leader(t, old)
	x.awaitProgress(t, slices.DeleteFunc(x.Agents(), func(v *proctest.Agent) bool { return v == old })...)
	<-wake
	old.Signal(t, syscall.SIGCONT)
}

func rollingRestart(t *testing.T, x *trial) {
	for _, v := range x.Servers {
		if code := v.Stop(t, syscall.SIGTERM); code != 0 && code != 1 {
			t.Errorf("%s ended with %d", v.Name, code)
		}
		v.Start(t)
		x.AwaitHealthy(t)
	}
}

// wipe kills a random server, deletes its data directory, and restarts it. If keepID is set, the
// server keeps its node ID.
func (x *trial) wipe(t *testing.T, keepID bool) {
	v := x.Servers[x.random.IntN(len(x.Servers))]
	v.Kill(t)
	x.load.Pause()
	x.load.Lost(v.Name)
	x.load.Resume()
	x.Leader(t)
	x.awaitProgress(t, x.living()...)
	id, err := os.ReadFile(filepath.Join(v.DataDir(), "node-id"))
	if err != nil {
		t.Fatal(err)
	}
	if err := os.RemoveAll(v.DataDir()); err != nil {
		t.Fatal(err)
	}
	if keepID {
		if err := errors.Join(os.Mkdir(v.DataDir(), 0o700), os.WriteFile(filepath.Join(v.DataDir(), "node-id"), id, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	v.Start(t)
}

// mountSmall mounts a small tmpfs on each server's data directory, so that a test can fill it.
func (x *trial) mountSmall(t *testing.T) {
	for _, v := range x.Servers {
		if err := os.MkdirAll(v.DataDir(), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := syscall.Mount("tmpfs", v.DataDir(), "tmpfs", 0, smallDisk); err != nil {
			t.Skipf("cannot mount a small file system here: %v", err)
		}
		t.Cleanup(func() {
			if err := syscall.Unmount(v.DataDir(), syscall.MNT_DETACH); err != nil {
				t.Error(err)
			}
		})
	}
}

type endless struct{}

func (endless) Read(p []byte) (int, error) { return len(p), nil }

// fill keeps a server's disk full for a while. The other servers must keep working, and elect
// another leader if necessary.
func (x *trial) fill(t *testing.T, v *proctest.Agent) {
	path := filepath.Join(v.DataDir(), "filler")
	filler, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	defer filler.Close()
	if _, err := io.Copy(filler, endless{}); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("filling the disk: %v", err)
	}
	full := time.After(fullFor)
	began := time.Now()
	others := x.Followers(v)
	eventually(t, progressLimit, "a write is taken although a disk is full", func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
		defer cancel()
		return writeKey(ctx, others[0], "full")
	})
	t.Logf("a write was taken %s after the disk was full", time.Since(began).Round(time.Millisecond))
	<-full
	t.Logf("the disk of %s was full, and at last %s led", v.Name, x.Leader(t).Name)
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	if err := filler.Truncate(0); err != nil {
		t.Fatal(err)
	}
}

// missLog kills a follower, and restarts it only after the leader has discarded the log entries
// that the follower missed.
func missLog(t *testing.T, x *trial) {
	v := x.Followers(x.Leader(t))[x.random.IntN(2)]
	v.Kill(t)
	x.awaitOperations(t, 1500)
	v.Start(t)
}

// longLog restarts all servers when each has an old snapshot and many log entries after it.
func longLog(t *testing.T, x *trial) {
	for _, v := range x.Servers {
		if names, _ := filepath.Glob(filepath.Join(v.DataDir(), "raft", "snapshots", "*-*-*")); len(names) == 0 {
			t.Errorf("%s has no snapshot", v.Name)
		}
	}
	x.HCL = noSnapshots
	killAll(t, x)
	x.AwaitHealthy(t)
	x.awaitOperations(t, 4000)
	killAll(t, x)
}
