package e2e

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"reflect"
	"runtime"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/cmd/muster/internal/e2e/zktest"
)

// upgradeTime is the minimum time for which TestUpgrade repeats each scenario.
var upgradeTime = flag.Duration("upgrade", 0, "minimum duration of TestUpgrade for each course; each runs at least once, and 0 skips the upgrade tests")

// These constants keep the load light. It runs for as long as the restarts take, and must leave CPU
// time to the clusters of parallel subtests.
const (
	upgradeClients        = 1 // HTTP clients per agent
	upgradeEtcdPace       = 250 * time.Millisecond
	upgradeZooKeeperPause = 250 * time.Millisecond
	// upgradeProgress is how many operations of each protocol every agent must serve after a step.
	upgradeProgress = 6
)

// upgrade is a cluster that starts on a released version. Its agents are restarted on another
// version one at a time, while clients send requests to all of them.
type upgrade struct {
	*trial
	objects   []objectSet // one for each mix of versions
	next      string      // the binary of the other version
	rollsBack bool
	witness   *witness
	checks    map[*proctest.Agent]map[string]*api.AgentCheck // each agent's checks before the upgrade
	told      int                                            // number of client failures already examined

	stores    map[*proctest.Agent]storePorts
	etcd      *etcdWorkload
	zooKeeper *zooKeeperTrial
	znodes    []znodeSet // one for each mix of versions

	kubernetes kubernetesStub
	bridges    []kubernetesBridge // one for each mix of versions, as are zoned and batches
	zoned      []zonedService
	batches    []concurrentWrites // only after a restore; otherwise they are part of the etcd workload
	puts       []etcdEvent        // the acknowledged single puts of that workload, guarded by its mutex

	// These lists get one element for each mix of versions.
	percents []percentService
	claims   []nameClaim
	labeled  []labeledService
}

// upgradeCourse is an order in which agents are upgraded.
type upgradeCourse struct {
	name string
	// restored makes the cluster restore a snapshot through its log first. The etcd workload does not run
	// then, because its model needs revisions that begin at 1.
	restored bool
	run      func(t *testing.T, u *upgrade)
}

// upgradeCourses lists the upgrade scenarios. After each step of a scenario, all agents must serve
// requests.
var upgradeCourses = []upgradeCourse{
	{name: "servers first", run: serversFirst},
	{name: "clients first", run: clientsFirst},
	{name: "after a restore", run: serversFirst, restored: true},
	{name: "rollback", run: rollBack},
}

func serversFirst(t *testing.T, u *upgrade) {
	last := u.Leader(t)
	others := u.Followers(last)
	u.renew(t, others[0]) // an old server leads a new one
	u.handOver(t, others[0])
	u.renew(t, others[1]) // a new server leads an old one
	u.handOver(t, last)
	u.renew(t, last)
	u.renew(t, u.Clients...) // old clients have asked new servers
}

// clientsFirst upgrades the client agents, then a follower, the leader, and the other follower.
func clientsFirst(t *testing.T, u *upgrade) {
	u.renew(t, u.Clients...) // new clients ask old servers
	leader := u.Leader(t)
	others := u.Followers(leader)
	u.renew(t, others[0], leader, others[1])
}

// rollBack upgrades all servers and a client agent, and returns them to the previous release.
func rollBack(t *testing.T, u *upgrade) {
	u.rollsBack = true
	agents := append(slices.Clone(u.Servers), u.Clients[0])
	u.renew(t, agents...)
	u.next = u.Binary
	u.renew(t, agents...)
}

// TestUpgrade upgrades a cluster of the previous release, one agent at a time, under load. Only
// requests to the restarting agent may fail, and no acknowledged write may be lost. Requests of etcd
// and ZooKeeper clients may also fail at other agents, but their histories must be consistent.
//
// The clusters run side by side. Requests fail at a server that is starved for a second, so only three run
// on two CPUs.
func TestUpgrade(t *testing.T) {
	if *upgradeTime == 0 {
		t.Skip("it takes minutes, and builds another version: give -upgrade")
	}
	busy := make(chan struct{}, runtime.GOMAXPROCS(0)*3/2)
	released := previousRelease(t).build(t)
	for _, c := range upgradeCourses {
		repeatUpgrade(t, c.name, busy, func(t *testing.T, seed uint64) {
			u := startUpgrade(t, released, c.restored, seed)
			c.run(t, u)
			u.finish(t)
		})
	}
	repeatUpgrade(t, "moves", busy, func(t *testing.T, _ uint64) { moveDuringUpgrade(t, released) })
	repeatUpgrade(t, "large results from an old server", busy, func(t *testing.T, _ uint64) { readLargeResults(t, released, binary(t)) })
	repeatUpgrade(t, "large results from a new server", busy, func(t *testing.T, _ uint64) { readLargeResults(t, binary(t), released) })
	repeatUpgrade(t, "shared node", busy, func(t *testing.T, _ uint64) { upgradeSharedNode(t, released) })
}

// repeatUpgrade starts a parallel subtest that calls run repeatedly for the duration of the
// -upgrade flag. busy is a semaphore that limits how many such subtests run at once.
func repeatUpgrade(t *testing.T, name string, busy chan struct{}, run func(t *testing.T, seed uint64)) {
	t.Run(name, func(t *testing.T) {
		t.Parallel()
		busy <- struct{}{}
		defer func() { <-busy }()
		for began, round := time.Now(), uint64(0); round == 0 || time.Since(began) < *upgradeTime && !t.Failed(); round++ {
			t.Run(fmt.Sprint(round), func(t *testing.T) { run(t, round) })
		}
	})
}

// startUpgrade starts a cluster of a released binary, and the clients that use it.
func startUpgrade(t *testing.T, released string, restored bool, seed uint64) *upgrade {
	t.Helper()
	f := newCluster(t, 3, 2, "")
	u := &upgrade{trial: &trial{Cluster: f}, next: f.Binary, checks: map[*proctest.Agent]map[string]*api.AgentCheck{}}
	f.Binary = released
	f.HCL = agenttest.HolderSettings + bootstrapACLs
	u.stores = map[*proctest.Agent]storePorts{}
	f.HCL += fmt.Sprintf("\nzookeeper { min_session_timeout = %q }", zktest.LockTimeout)
	for _, v := range f.Agents() {
		u.stores[v] = newStorePorts(t)
		v.HCL = u.stores[v].hcl()
	}
	f.HCL += "\n" + inZoneA
	u.kubernetes = startKubernetesStub(t, "127.0.0.1:0")
	f.Start(t)
	if restored {
		p := u.Leader(t)
		restoreThroughLog(t, p, saveSnapshot(t, p), "restored")
	}
	u.witness = startWitness(t, f)
	for _, v := range u.Agents() {
		u.awaitChecks(t, v)
	}
	u.load = agenttest.StartLoad("u", seed, upgradeClients, loadTargets(u.Cluster))
	t.Cleanup(u.load.Stop)
	u.load.Calm() // leaves CPU time to the other clusters
	u.load.StartHolders(seed, 1)
	u.startStoreClients(t, restored)
	u.awaitAllClients(t)
	return u
}

func (u *upgrade) startStoreClients(t *testing.T, restored bool) {
	t.Helper()
	var etcd, zooKeeper []string
	for _, v := range u.Agents() {
		etcd, zooKeeper = append(etcd, u.stores[v].etcdAddress()), append(zooKeeper, u.stores[v].zooKeeperAddress())
	}
	if u.zooKeeper = startZooKeeperTrial(t, zooKeeper, upgradeZooKeeperPause); restored {
		return
	}
	u.etcd = startEtcdWorkload(t, etcd, upgradeEtcdPace)
	u.etcd.writers.every(2*upgradeEtcdPace, u.putConcurrently)
}

// putConcurrently sends concurrent etcd puts to one agent, which combines them into batches. The
// regular etcd workload does not test batching, because none of its transactions can be batched.
func (u *upgrade) putConcurrently(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, etcdCallTimeout)
	defer cancel()
	w, kv := u.etcd, pb.NewKVClient(u.etcd.conns[rand.N(len(u.etcd.conns))])
	var group sync.WaitGroup
	for i := range 6 {
		group.Go(func() {
			// Record the put as a transaction, which the history check identifies by its unique
			// value. The put reads nothing, so there is no result to check.
			x := etcdTxn{puts: []string{fmt.Sprint("batched/", i)}, value: fmt.Sprint(rand.Uint64()), sent: time.Since(w.began)}
			r, err := kv.Put(ctx, &pb.PutRequest{Key: []byte(x.puts[0]), Value: []byte(x.value)})
			w.locked(func() {
				if w.txns = append(w.txns, x); err == nil {
					u.puts = append(u.puts, etcdEvent{r.Header.Revision, x.puts[0], x.value})
				}
			})
		})
	}
	group.Wait()
}

// checkPuts checks that each acknowledged put took effect at the revision that its client got.
func (u *upgrade) checkPuts(t *testing.T) {
	t.Helper()
	if len(u.puts) == 0 {
		t.Error("no concurrent put succeeded")
	}
	for _, put := range u.puts {
		if !slices.Contains(u.etcd.log, put) {
			t.Fatalf("no watcher saw the acknowledged put %+v", put)
		}
	}
}

// useProtocol8 creates, through agent v, the kinds of object that protocol version 8 added, and
// begins a ZooKeeper import. The returned function finishes the import through the same agent.
func (u *upgrade) useProtocol8(t *testing.T, v *proctest.Agent, name string) (finishImport func()) {
	t.Helper()
	u.bridges = append(u.bridges, createKubernetesBridge(t, v, u.kubernetes, name))
	u.zoned = append(u.zoned, createZonedService(t, v, name))
	if u.etcd == nil {
		u.batches = append(u.batches, writeConcurrently(t, dialEtcd(t, u.stores[v]), "/"+name+"/"))
	}
	const zxid = 5
	root := beginSubtreeImport(t, v, name, zxid)
	return func() { root.finish(t, v, u.stores[v], zxid) }
}

// awaitAllClients waits until the clients of each protocol make progress at every agent.
func (u *upgrade) awaitAllClients(t *testing.T) {
	t.Helper()
	var others []func() // they count from now, so that the waits overlap
	if u.etcd != nil {
		others = append(others, u.etcd.expectWrites(noAgent, upgradeProgress))
	}
	others = append(others, u.zooKeeper.expectWrites(u.zooKeeper.addresses, upgradeProgress))
	awaitResponses(t, progressLimit, u.load, upgradeProgress, u.Agents())
	for _, await := range others {
		await()
	}
}

// awaitChecks waits until both checks of an agent pass. The first call for an agent records the
// checks, and later calls require them to be unchanged.
func (u *upgrade) awaitChecks(t *testing.T, v *proctest.Agent) {
	t.Helper()
	eventually(t, settleLimit, "the checks of "+v.Name+" pass", func(context.Context) error {
		checks, err := v.Client.Agent().Checks()
		if err != nil {
			return err
		}
		for _, id := range []string{"said", "probed"} {
			if c := checks[id]; c == nil || c.Status != api.HealthPassing {
				return fmt.Errorf("%s is %+v", id, c)
			}
		}
		if u.checks[v] == nil {
			u.checks[v] = checks
		}
		if before := u.checks[v]; !reflect.DeepEqual(checks, before) {
			return fmt.Errorf("they are %+v and %+v, and were %+v and %+v", checks["said"], checks["probed"], before["said"], before["probed"])
		}
		return nil
	})
}

// renew stops each agent in turn, and restarts it with the other version's binary and the same data
// directory.
func (u *upgrade) renew(t *testing.T, agents ...*proctest.Agent) {
	t.Helper()
	for _, v := range agents {
		name := fmt.Sprint("before-", v.Name, "-", len(u.znodes))
		// The objects include a binding rule, which ends rollbacks once all servers are upgraded.
		if !u.rollsBack || slices.ContainsFunc(u.Servers, func(s *proctest.Agent) bool { return cmp.Or(s.Binary, u.Binary) == u.Binary }) {
			u.objects = append(u.objects, createObjects(t, v, name))
		} else {
			sendChanges(t, v, []recordedChange{instanceOnOwnNode(name)})
		}
		u.znodes = append(u.znodes, createZnodeSet(t, v, u.stores[v], name))
		delay := createLockDelay(t, v, name, longestLockDelay)
		finishImport := u.useProtocol8(t, v, name)
		u.percents = append(u.percents, createPercentService(t, v, name))
		u.claims = append(u.claims, createNameClaim(t, v, u.kubernetes, name))
		u.labeled = append(u.labeled, createLabeledService(t, v, name))
		began := time.Now()
		u.witness.excuse(v)
		if code := v.Stop(t, syscall.SIGTERM); code != 0 && code != 1 {
			t.Errorf("%s ended with %d", v.Name, code)
		}
		checkLogs(t, u.Cluster)
		v.Binary = u.next
		v.Start(t)
		u.AwaitHealthy(t)
		u.awaitChecks(t, v)
		u.witness.await(t)
		u.witness.excuse(nil)
		u.awaitAllClients(t)
		delay.use(t, v)
		finishImport()
		u.nobodyElseNoticed(t, "the restart of "+v.Name, func(f agenttest.Failure) bool { return f.Agent == v.Name })
		t.Logf("%s was restarted: %s", v.Name, time.Since(began).Round(time.Millisecond))
	}
}

// handOver transfers leadership to the given server.
func (u *upgrade) handOver(t *testing.T, to *proctest.Agent) {
	t.Helper()
	self, err := agentSelf(t.Context(), to)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := to.Client.Operator().RaftLeaderTransfer(fmt.Sprint(self["Config"]["NodeID"]), nil); err != nil {
		t.Fatal(err)
	}
	if leader := u.Leader(t); leader != to {
		t.Fatalf("%s leads, want %s", leader.Name, to.Name)
	}
	u.awaitAllClients(t)
	u.nobodyElseNoticed(t, "the hand-over to "+to.Name, func(agenttest.Failure) bool { return false })
}

// nobodyElseNoticed fails the test for each request that has failed since the previous call, unless
// excused returns true for the failure. what names the step in the error message.
func (u *upgrade) nobodyElseNoticed(t *testing.T, what string, excused func(agenttest.Failure) bool) {
	t.Helper()
	failures := u.load.Failures()
	for _, f := range append(failures[u.told:], u.witness.take()...) {
		if !excused(f) {
			t.Errorf("%s was noticed at %s: %s", what, f.Agent, f.Text)
		}
	}
	u.told = len(failures)
}

// finish stops the clients, and checks that all the responses that they received are consistent.
func (u *upgrade) finish(t *testing.T) {
	t.Helper()
	u.load.Stop()
	u.witness.stop()
	if err := u.load.Finish(); err != nil {
		t.Error(err)
	}
	// Given no faults to inject, the run methods only stop the clients and check their histories.
	u.zooKeeper.run(nil, nil)
	if u.etcd != nil {
		u.etcd.run(nil, nil)
		u.checkPuts(t)
	}
	for _, writes := range u.batches {
		writes.use(t, u.stores[u.Clients[0]])
	}
	for _, service := range u.zoned {
		service.use(t, u.Clients[0])
	}
	for _, bridge := range u.bridges {
		bridge.use(t, u.Clients[0])
	}
	for _, service := range u.percents {
		service.use(t, u.Clients[0])
	}
	for _, claim := range u.claims {
		claim.use(t, u.Clients[0])
	}
	for _, service := range u.labeled {
		service.use(t, u.Clients[0])
	}
	for _, set := range u.znodes {
		set.use(t, u.Clients[0], u.stores[u.Clients[0]], false)
	}
	for _, set := range u.objects {
		set.use(t, u.Clients[0])
	}
	checkLogs(t, u.Cluster)
	t.Logf("%s; %d answers of DNS", u.load.History.Summary(), u.witness.looks)
}
