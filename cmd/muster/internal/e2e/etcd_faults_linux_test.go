package e2e

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/proctest"
)

var etcdRounds = flag.Int("etcd.rounds", 1, "how often the etcd fault tests inject each fault")

// etcd's guarantees hold while processes are killed and paused, and servers catch up by snapshot.
func TestEtcdProcessFaults(t *testing.T) {
	requireEtcdFlag(t)
	t.Parallel()
	f := newFastCluster(t, 3, 1, earlySnapshots)
	addresses := openPort(t, f, "etcd")
	f.Start(t)
	w := startEtcdWorkload(t, addresses, etcdFaultPace)
	kill := func(v *proctest.Agent) {
		v.Kill(t)
		w.outlast(slices.Index(f.Agents(), v))
		v.Start(t)
	}
	w.run(func() { f.AwaitHealthy(t); checkLogs(t, f) }, map[string]func(){
		"kill the leader":  func() { kill(f.Leader(t)) },
		"kill a follower":  func() { kill(f.Followers(f.Leader(t))[0]) },
		"kill all servers": func() { killAll(t, &trial{Cluster: f}) },
		"pause the leader": func() {
			leader := f.Leader(t)
			leader.Signal(t, syscall.SIGSTOP)
			defer leader.Signal(t, syscall.SIGCONT)
			w.outlast(slices.Index(f.Agents(), leader))
		},
	})
}

// etcd's guarantees hold while servers are partitioned from each other, but remain reachable by
// their clients.
func TestEtcdPartitions(t *testing.T) {
	requireEtcdFlag(t)
	t.Parallel()
	c := agenttest.StartCluster(t, 3, 1, agenttest.Etcd(), agenttest.HCL(earlySnapshots), agenttest.Reconnect(time.Second))
	var addresses []string
	for _, a := range c.Agents() {
		addresses = append(addresses, a.EtcdAddr())
	}
	w := startEtcdWorkload(t, addresses, etcdFaultPace)
	isolate := func(a *agenttest.Agent, cut func(victim, other string)) {
		for _, other := range c.Agents() {
			if other != a {
				cut(a.Name, other.Name)
			}
		}
		w.outlast(slices.Index(c.Agents(), a))
	}
	inbound := func(victim, other string) { c.Net.Cut(other, victim) }
	both := func(victim, other string) { c.Net.Part([]string{victim}, []string{other}) }
	w.run(c.Net.Heal, map[string]func(){
		"isolate the leader":        func() { isolate(c.Leader(), both) },
		"isolate a follower":        func() { isolate(c.Followers()[0], both) },
		"cut traffic to the leader": func() { isolate(c.Leader(), inbound) },
		"delay and reset connections": func() {
			c.Net.Delay(5*time.Millisecond, 20*time.Millisecond)
			for _, follower := range c.Followers() {
				w.awaitWrites(noAgent)
				c.Net.Reset(c.Leader().Name, follower.Name)
			}
		},
	})
}

const noAgent = -1

// run injects the faults in random order, then checks the history.
func (w *etcdWorkload) run(heal func(), faults map[string]func()) {
	w.awaitWrites(noAgent)
	for range *etcdRounds {
		for name, inject := range faults {
			w.t.Log(time.Since(w.began), name)
			inject()
			heal()
			w.awaitWrites(noAgent)
		}
	}
	w.drain()
	w.t.Logf("%d transactions, %d revisions, %d watch responses, %d compacted watches, %d expired leases",
		len(w.txns), w.logged, len(w.batches), w.cancellations, w.expiries)
	if err := w.check(); err != nil {
		w.t.Fatal(err)
	}
}

// drain stops the workload once all leases have expired and all watchers have caught up.
func (w *etcdWorkload) drain() {
	w.writers.stop()
	var last etcdTxn
	for agent := range w.conns {
		eventually(w.t, recoverLimit, "all leases expire", func(ctx context.Context) error {
			last = w.transact(ctx, agent, etcdTxn{puts: []string{"end"}}, 0)
			if !last.wrote || slices.ContainsFunc(last.read, func(e etcdEvent) bool { return strings.HasPrefix(e.key, "lease/") }) {
				return fmt.Errorf("got %+v", last)
			}
			return nil
		})
	}
	w.await("all watchers catch up", func() bool { return slices.Min(w.watched) >= last.revision && w.logged >= slices.Max(w.watched) })
	w.watchers.stop()
}

// outlast waits until all agents other than the one with the index victim have accepted writes, and
// a lease has expired.
func (w *etcdWorkload) outlast(victim int) {
	w.awaitWrites(victim)
	var before int
	w.locked(func() { before = w.expiries })
	w.await("a lease expires", func() bool { return w.expiries > before })
}

func (w *etcdWorkload) awaitWrites(except int) { w.expectWrites(except, 15)() }

// expectWrites returns a function that waits until each agent has acknowledged count more writes,
// counted from the call of expectWrites. The agent with the index except is exempt.
func (w *etcdWorkload) expectWrites(except int, count int64) (await func()) {
	var before []int64
	w.locked(func() { before = slices.Clone(w.writes) })
	return func() {
		for agent, n := range before {
			w.await(fmt.Sprintf("agent %d accepts writes", agent), func() bool { return agent == except || w.writes[agent] >= n+count })
		}
	}
}

func (w *etcdWorkload) await(what string, done func() bool) {
	eventually(w.t, recoverLimit, what, func(context.Context) error {
		w.mu.Lock()
		defer w.mu.Unlock()
		if !done() {
			return errors.New("timed out")
		}
		return nil
	})
}
