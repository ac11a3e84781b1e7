package e2e

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/cmd/muster/internal/e2e/zktest"
)

var zooKeeperRounds = flag.Int("zookeeper.rounds", 1, "how often the ZooKeeper fault tests inject each fault")

// zooKeeperFaultSettings allow short sessions and make a server that was away catch up by snapshot.
var zooKeeperFaultSettings = fmt.Sprintf("zookeeper { min_session_timeout = %q }", zktest.LockTimeout) + earlySnapshots

// ZooKeeper's guarantees hold while processes are killed, paused and restarted.
func TestZooKeeperProcessFaults(t *testing.T) {
	requireZooKeeperFlag(t)
	t.Parallel()
	f := newFastCluster(t, 3, 1, zooKeeperFaultSettings)
	x := startZooKeeperTrial(t, startWithZooKeeper(t, f).addresses, zooKeeperFaultPause)
	address := func(v *proctest.Agent) string { return x.addresses[slices.Index(f.Agents(), v)] }
	kill := func(v *proctest.Agent) {
		x.outage(address(v), func() { v.Kill(t) })
		v.Start(t)
	}
	pause := func(v *proctest.Agent) {
		x.outage(address(v), func() { v.Signal(t, syscall.SIGSTOP) })
		v.Signal(t, syscall.SIGCONT)
	}
	x.run(func() { f.AwaitHealthy(t); checkLogs(t, f) }, map[string]func(){
		"kill the leader":       func() { kill(f.Leader(t)) },
		"kill a follower":       func() { kill(f.Followers(f.Leader(t))[0]) },
		"kill the client agent": func() { kill(f.Clients[0]) },
		"pause the leader":      func() { pause(f.Leader(t)) },
		"pause a follower":      func() { pause(f.Followers(f.Leader(t))[0]) },
		"kill all servers":      func() { killAll(t, &trial{Cluster: f}) },
		"rolling restart":       func() { rollingRestart(t, &trial{Cluster: f}) },
	})
}

// ZooKeeper's guarantees hold while servers are partitioned from each other, but remain reachable
// by their clients.
func TestZooKeeperPartitions(t *testing.T) {
	requireZooKeeperFlag(t)
	t.Parallel()
	c := agenttest.StartCluster(t, 3, 1, agenttest.ZooKeeper(), agenttest.HCL(zooKeeperFaultSettings), agenttest.Reconnect(time.Second))
	var addresses []string
	for _, a := range c.Agents() {
		addresses = append(addresses, a.ZooKeeperAddr())
	}
	awaitZooKeeper(t, addresses...)
	x := startZooKeeperTrial(t, addresses, zooKeeperFaultPause)
	isolate := func(a *agenttest.Agent, cut func(victim, other string)) {
		x.outage(a.ZooKeeperAddr(), func() {
			for _, other := range c.Agents() {
				if other != a {
					cut(a.Name, other.Name)
				}
			}
		})
	}
	inbound := func(victim, other string) { c.Net.Cut(other, victim) }
	both := func(victim, other string) { c.Net.Part([]string{victim}, []string{other}) }
	x.run(c.Net.Heal, map[string]func(){
		"isolate the leader":        func() { isolate(c.Leader(), both) },
		"isolate a follower":        func() { isolate(c.Followers()[0], both) },
		"cut traffic to the leader": func() { isolate(c.Leader(), inbound) },
		"cut traffic to a follower": func() { isolate(c.Followers()[0], inbound) },
		"delay and reset connections": func() {
			c.Net.Delay(5*time.Millisecond, 20*time.Millisecond)
			for _, follower := range c.Followers() {
				x.awaitWrites(addresses)
				c.Net.Reset(c.Leader().Name, follower.Name)
			}
		},
	})
}

// zooKeeperTrial is a cluster under a workload.
type zooKeeperTrial struct {
	*zktest.Workload
	t         *testing.T
	addresses []string
}

// zooKeeperFaultPause is the longest pause of a client in fault tests. It leaves CPU time to the servers.
const zooKeeperFaultPause = 100 * time.Millisecond

func startZooKeeperTrial(t *testing.T, addresses []string, maxPause time.Duration) *zooKeeperTrial {
	t.Helper()
	x := &zooKeeperTrial{t: t, addresses: addresses}
	eventually(t, recoverLimit, "the workload starts", func(context.Context) (err error) {
		x.Workload, err = zktest.StartWorkload(addresses, maxPause)
		return err
	})
	t.Cleanup(x.Stop)
	x.awaitWrites(addresses)
	return x
}

// run injects the faults in random order, then checks the history against the final state at every agent.
func (x *zooKeeperTrial) run(heal func(), faults map[string]func()) {
	for range *zooKeeperRounds {
		for name, inject := range faults {
			x.t.Log(time.Now().Format(time.StampMilli), name)
			inject()
			heal()
			x.awaitWrites(x.addresses)
		}
	}
	x.Stop()
	x.t.Log(x.Summary())
	for _, address := range x.addresses {
		var log []string
		x.await("the log is readable", func() (err error) {
			log, err = zktest.ReadLog(address)
			return err
		})
		if err := x.Check(log); err != nil {
			x.t.Fatalf("at %s: %v", address, err)
		}
	}
}

// outage disables an agent while one of its clients holds the lock, and waits until the other agents have
// passed the lock on and accept writes.
func (x *zooKeeperTrial) outage(address string, disable func()) {
	x.PinLock(address)
	defer x.PinLock("")
	x.awaitHolder([]string{address})
	disable()
	others := slices.DeleteFunc(slices.Clone(x.addresses), func(a string) bool { return a == address })
	x.awaitHolder(others)
	x.awaitWrites(others)
}

func (x *zooKeeperTrial) awaitHolder(addresses []string) {
	x.await(fmt.Sprint("the lock is held at one of ", addresses), func() error {
		if holder := x.LockHolder(); !slices.Contains(addresses, holder) {
			return fmt.Errorf("its holder is at %q", holder)
		}
		return nil
	})
}

func (x *zooKeeperTrial) awaitWrites(addresses []string) { x.expectWrites(addresses, 20)() }

// expectWrites returns a function that waits until the agent at each address has acknowledged count
// more writes, counted from the call of expectWrites.
func (x *zooKeeperTrial) expectWrites(addresses []string, count int) (await func()) {
	want := map[string]int{}
	for _, address := range addresses {
		want[address] = x.Writes(address) + count
	}
	return func() {
		x.await("writes succeed", func() error {
			for address, n := range want {
				if got := x.Writes(address); got < n {
					return fmt.Errorf("%s acknowledged %d, want %d", address, got, n)
				}
			}
			return nil
		})
	}
}

// await waits for a condition, but fails at once if a client has found a violation.
func (x *zooKeeperTrial) await(what string, check func() error) {
	eventually(x.t, recoverLimit, what, func(context.Context) error {
		if err := x.Err(); err != nil {
			x.t.Fatal(err)
		}
		return check()
	})
}
