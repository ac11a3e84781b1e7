package simulator

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/internal/testenv"
)

var recoveriesFlag = flag.Int("recoveries", 2, "number of histories of each story of TestRecoveries")

// recoveries is a history on seven hosts. The cluster initially runs on the first hosts, and the
// others are spares.
type recoveries struct {
	*mistakes
	all []*server
}

// TestRecoveries runs scripted scenarios, called stories, in which a cluster's Raft log diverges
// because of a recovery or a copy. The surviving cluster must keep every write that it has
// acknowledged. A server may stop by itself only if the story has marked it as given up.
func TestRecoveries(t *testing.T) {
	testenv.Long(t)
	for name, story := range map[string]func(*recoveries){
		"simultaneous":             (*recoveries).simultaneous,
		"several survivors":        (*recoveries).severalSurvivors,
		"repeated":                 (*recoveries).repeated,
		"undone":                   (*recoveries).undone,
		"beside a leader":          (*recoveries).besideALeader,
		"rehearsal":                (*recoveries).rehearsal,
		"copy of a member":         (*recoveries).copyOfAMember,
		"beside its original":      (*recoveries).rehearsalBesideItsOriginal,
		"staging copies":           (*recoveries).stagingCopies,
		"staging, connected later": (*recoveries).stagingCopiesConnectedLater,
		"swapped addresses":        (*recoveries).swappedAddresses,
		"restored disks":           (*recoveries).restoredDisks,
		"slow clock":               (*recoveries).slowClock,
		"cut off with it":          (*recoveries).cutOffWithRehearsal,
		"empty cluster":            (*recoveries).emptyCluster,
		"leaderless, skewed":       (*recoveries).formerServerThatCannotTell,
	} {
		runStory(t, name, 3, story)
	}
	for _, size := range []int{1, 3} {
		runStory(t, fmt.Sprint("returning quorum, of ", size), size, (*recoveries).returningQuorum)
		runStory(t, fmt.Sprint("old hosts return, of ", size), size, (*recoveries).oldHostsReturn)
		runStory(t, fmt.Sprint("old hosts boot first, of ", size), size, (*recoveries).oldHostsBootFirst)
		runStory(t, fmt.Sprint("wiped, of ", size), size, (*recoveries).wipedServers)
	}
	for name, start := range map[string]impostor{
		"copies": (*recoveries).outdatedCopies, "second cluster": (*recoveries).secondCluster, "rehearsal": (*recoveries).rehearsedRecovery,
	} {
		runStory(t, "refused "+name+", return of 1", 1, refusalStory(start, (*recoveries).ownServersReturn))
		runStory(t, "refused "+name+", return of 3", 3, refusalStory(start, (*recoveries).ownServersReturn))
		runStory(t, "refused "+name+", join", 3, refusalStory(start, (*recoveries).operatorJoins))
		runStory(t, "refused "+name+", expiry", 1, refusalStory(start, (*recoveries).refusalExpires))
	}
}

// runStory runs a story once for each seed, on a cluster that begins with size servers.
func runStory(t *testing.T, name string, size int, story func(*recoveries)) {
	first := cmp.Or(*seedFlag, uint64(time.Now().UnixMicro()))
	for n := range uint64(*recoveriesFlag) {
		t.Run(fmt.Sprint(name, "/seed=", first+n), func(t *testing.T) {
			t.Parallel()
			runHistory(t, first+n, func(h *history) {
				all := h.formOnSevenHosts(size, map[string]bool{withManySnapshots: h.seed%3 == 0})
				defer func() { h.servers = all }()
				r := &recoveries{&mistakes{discovery: newDiscovery(h, 2)}, all}
				r.checkWrites()
				story(r)
				r.checkWrites()
			})
		})
	}
}

// formOnSevenHosts creates seven hosts, and forms a cluster on the first size of them. All agents
// have all seven addresses in retry_join.
func (h *history) formOnSevenHosts(size int, features map[string]bool) (all []*server) {
	h.reference.fail = func(string, ...any) {} // disable the comparison with one log, because the logs diverge
	h.with = features
	h.retryJoin = `retry_join = ["10.0.0.1", "10.0.0.2", "10.0.0.3", "10.0.0.4", "10.0.0.5", "10.0.0.6", "10.0.0.7"]`
	h.addServers(2, 2, 2, 2, 2, 2, 2)
	all, h.servers = h.servers, h.servers[:size]
	h.form()
	return all
}

func giveUp(servers ...*server) {
	for _, s := range servers {
		s.givenUp.Store(true)
	}
}

func (r *recoveries) backup() string {
	return r.awaitRequest(r.leaderOrAny(), "GET /v1/snapshot", "").body
}

// lose gives all servers time to replicate the writes, and then crashes them and marks them as
// given up.
func (r *recoveries) lose() {
	sleep(r.ctx, time.Second)
	crashAll(r.servers...)
	giveUp(r.servers...)
}

// continueOn starts the given servers at random intervals of up to spread. From now on, they are
// the cluster that must survive.
func (r *recoveries) continueOn(spread time.Duration, servers ...*server) {
	r.servers = servers
	for _, s := range servers {
		s.givenUp.Store(false)
		s.start()
		sleep(r.ctx, upTo(r.rand, spread))
	}
	r.await("all servers are healthy voters", 2*convergeTime, r.healthy)
	r.checkWrites()
}

func (r *recoveries) awaitLeads(servers ...*server) {
	r.await("one of some servers leads", convergeTime, func() error {
		if !slices.ContainsFunc(servers, func(s *server) bool { return s.running() != nil && s.running().agent.Leads() }) {
			return errNoLeader
		}
		return nil
	})
}

// awaitAdopted waits until the client agents advertise the cluster ID of server s. A successful
// request is not enough: an agent forwards requests to the new cluster slightly earlier, while it
// would still return to its former cluster.
func (r *recoveries) awaitAdopted(s *server) {
	for _, c := range r.clients {
		r.await(c.name+" adopts the cluster of "+s.name, convergeTime, func() error {
			var ids [2]string
			for i, at := range []*server{c, s} {
				var self struct {
					Member struct{ Tags map[string]string }
				}
				if _, err := r.request(r.ctx, at, "GET /v1/agent/self", "", &self); err != nil {
					return err
				}
				ids[i] = self.Member.Tags[gossip.ClusterTag]
			}
			if ids[0] == "" || ids[0] != ids[1] {
				return fmt.Errorf("their cluster IDs are %q", ids)
			}
			return nil
		})
	}
}

// awaitStopped waits until the servers have stopped by themselves, because a recovery replaced them
// or because they are copies. They must keep their data, and must refuse to start again.
func (r *recoveries) awaitStopped(servers ...*server) {
	for _, s := range servers {
		r.await(s.name+" stops", 2*convergeTime, func() error {
			if s.running() != nil {
				return errors.New("it is running")
			}
			return nil
		})
	}
	for _, s := range servers {
		if r.ctx.Err() != nil {
			return
		}
		if _, err := os.Stat(filepath.Join(s.dir, "raft", "raft.db")); err != nil {
			r.fail("%s has not kept its data: %v", s.name, err)
		}
		if s.start(); s.running() != nil {
			r.fail("%s has started again", s.name)
		}
	}
}

// separate cuts a group off from all other agents for a time.
func (r *recoveries) separate(length time.Duration, group ...*server) {
	r.sever(group, slices.DeleteFunc(slices.Concat(r.all, r.clients), func(s *server) bool { return slices.Contains(group, s) }), length)
}

func (r *recoveries) expectDoctor(s *server, want ...string) (body string) {
	r.await(fmt.Sprintf("the doctor at %s says %q", s.name, want), 2*convergeTime, func() error {
		got, err := r.request(r.ctx, s, "GET /v1/operator/doctor", "", nil)
		if body = got.body; err == nil && slices.ContainsFunc(want, func(text string) bool { return !strings.Contains(body, text) }) {
			err = errors.New(body)
		}
		return err
	})
	return body
}

// returningQuorum brings back a quorum of the former servers after a recovery. They reach the
// recovered cluster either when they start, or only after they have elected a leader and restarted.
// In the first case, they must acknowledge no write.
func (r *recoveries) returningQuorum() {
	backup, former := r.backup(), r.servers
	r.lose()
	if r.seed%4 < 2 && len(former) == 3 {
		former = r.all[:2]
		r.all[2].prepareAsSurvivor()
		r.continueOn(time.Second, r.all[2])
	} else {
		r.all[3].prepareFrom(backup)
		r.continueOn(time.Second, r.all[3])
	}
	if r.seed%2 == 0 {
		r.separate(time.Minute, former...)
		startAll(former...)
		r.awaitLeads(former...)
		sleep(r.ctx, 10*time.Second)
		crashAll(former...)
		startAll(former...)
		sleep(r.ctx, time.Minute)
	} else {
		r.startFormer(former...)
	}
	r.awaitStopped(former...)
}

func (r *recoveries) simultaneous() {
	older := r.backup()
	r.checkWrites()
	newer, hosts := r.backup(), slices.Clone(r.all[3:6])
	r.lose()
	hosts[0].prepareFrom(newer)
	hosts[1].prepareFrom(older)
	hosts[2].prepareFrom(pick(r.rand, older, newer))
	r.rand.Shuffle(len(hosts), func(i, j int) { hosts[i], hosts[j] = hosts[j], hosts[i] })
	r.continueOn(time.Second, hosts...)
}

// In this scenario, peers.json lists three servers: a survivor that lags, an empty replacement, and
// a survivor with all writes, which starts last.
func (r *recoveries) severalSurvivors() {
	lagging, current, empty := r.all[0], r.all[1], r.all[3]
	crashAll(lagging)
	r.checkWrites()
	r.lose()
	r.separate(time.Second, empty)
	empty.start()
	crashAll(empty)
	listed := []*server{lagging, empty, current}
	for _, s := range listed {
		s.prepareWithPeers(listed...)
	}
	startAll(lagging, empty)
	sleep(r.ctx, upTo(r.rand, time.Minute))
	r.expectDoctor(lagging, "peers.json lists a server", ": "+current.name)
	waiting := lagging.running()
	waiting.stop()
	<-waiting.ended
	lagging.start()
	r.servers = listed
	current.start()
	r.awaitLeads(current)
	r.await("all servers are healthy voters", 2*convergeTime, r.healthy)
	if kept, _ := filepath.Glob(filepath.Join(lagging.dir, "raft.before-*", "raft.db")); len(kept) != 1 {
		r.fail("%s has not kept its data: %v", lagging.name, kept)
	}
}

// repeated recovers the cluster twice. The original servers then return while the server of the
// second recovery is down.
func (r *recoveries) repeated() {
	backup, first, host := r.backup(), r.all[:3], r.all[3]
	r.lose()
	host.prepareFrom(backup)
	r.continueOn(time.Second, host)
	r.lose()
	host.skew.Store(int64(pick(r.rand, 0, -time.Hour)))
	host.prepareAsSurvivor()
	r.continueOn(time.Second, host)
	sleep(r.ctx, 2*time.Second)
	crashAll(host)
	startAll(first...)
	r.restartClient()
	sleep(r.ctx, 30*time.Second)
	for _, c := range r.clients {
		if _, err := r.request(r.ctx, c, "PUT /v1/kv/lost", "", nil); err == nil {
			r.fail("%s has returned to the first cluster", c.name)
		}
	}
	crashAll(host)
	if r.seed%2 == 0 {
		host.start()
		return
	}
	r.servers, r.written = first, nil // the operator chooses the first cluster
	for _, c := range r.clients {
		r.awaitRequest(c, "PUT /v1/agent/join/"+first[0].addr.String(), "")
	}
}

// In this scenario, an operator recovers from an old snapshot, and then undoes that recovery by
// following the advice in a stopped server's error message.
func (r *recoveries) undone() {
	backup, former, attempt := r.backup(), r.all[:3], r.all[3]
	r.checkWrites()
	r.lose()
	giveUp(attempt)
	attempt.prepareFrom(backup)
	attempt.start()
	r.awaitLeads(attempt)
	for _, c := range r.clients { // they must return by themselves
		r.awaitRequest(c, "PUT /v1/kv/elsewhere", "")
	}
	sleep(r.ctx, 10*time.Second)
	r.startFormer(former...)
	if r.awaitStopped(former...); r.ctx.Err() != nil {
		return // the servers may still be running
	}
	crashAll(attempt)
	former[0].prepareAsSurvivor()
	r.continueOn(time.Second, former[0])
	r.awaitAdopted(former[0])
	r.startFormer(attempt)
	r.awaitStopped(attempt)
}

// besideALeader prepares a new server and an existing member for a recovery, although the cluster
// is healthy. The cluster later loses its leader for a while.
func (r *recoveries) besideALeader() {
	member := pick(r.rand, r.servers...)
	r.all[3].prepareFrom(r.backup())
	r.checkWrites()
	crashAll(member)
	member.prepareAsSurvivor()
	startAll(member, r.all[3])
	r.servers = r.all[:4]
	r.await("all servers are healthy voters", 2*convergeTime, r.healthy)
	r.restartServers()
}

// rehearse starts a trial recovery from a backup, on a host that is isolated for the duration
// apart.
func (r *recoveries) rehearse(backup string, apart time.Duration) *server {
	host := r.all[6]
	giveUp(host)
	r.separate(apart, host)
	host.prepareFrom(backup)
	host.start()
	r.awaitLeads(host)
	return host
}

// In this scenario, a production server is down when an operator begins to test a recovery on a
// copy of the data. The server returns before or after the test cluster becomes reachable.
func (r *recoveries) rehearsal() {
	backup, absent := r.backup(), pick(r.rand, r.servers...)
	crashAll(absent)
	r.checkWrites()
	sleep(r.ctx, 10*time.Second)
	r.all[6].skew.Store(int64(pick(r.rand, 0, 0, -2*time.Second, 45*time.Second)))
	host := r.rehearse(backup, 90*time.Second)
	if sleep(r.ctx, 10*time.Second); r.seed%2 == 0 {
		absent.start()
		r.await("all servers are healthy voters", convergeTime, r.healthy)
		r.restartServers()
	}
	if sleep(r.ctx, 90*time.Second); absent.running() == nil {
		absent.start()
	}
	r.restartClient()
	sleep(r.ctx, 20*time.Second)
	r.await("all servers are healthy voters", convergeTime, r.healthy)
	r.expectDoctor(host, "Two clusters are running")
}

// In this scenario, an operator tests a recovery on a copy of a stopped server's directory, and the
// copy reaches the production cluster. It must not take the stopped server's place.
func (r *recoveries) copyOfAMember() {
	member, host := pick(r.rand, r.servers...), r.all[6]
	sleep(r.ctx, 2*time.Second)
	crashAll(member)
	member.copyTo(host)
	r.checkWrites()
	giveUp(host)
	host.prepareAsSurvivor()
	host.start()
	r.awaitStopped(host)
	member.start()
	r.await("all servers are healthy voters", 2*convergeTime, r.healthy)
}

// slowClock rehearses a recovery on a host whose clock is so far behind that the recovery seems to
// date from an earlier outage of the whole cluster. The clock may be corrected before the host
// reaches the cluster.
func (r *recoveries) slowClock() {
	backup := r.backup()
	crashAll(r.servers...)
	sleep(r.ctx, time.Minute)
	r.continueOn(time.Second, r.servers...)
	sleep(r.ctx, time.Minute)
	r.all[6].skew.Store(int64(-100 * time.Second))
	host := r.rehearse(backup, 20*time.Second)
	if r.seed%2 == 0 {
		host.skew.Store(0)
	} else {
		crashAll(host)
		host.start()
	}
	sleep(r.ctx, time.Minute)
	r.expectDoctor(host, "Two clusters are running")
}

// cutOffWithRehearsal lets a production server reach only a rehearsed recovery, which the server
// cannot distinguish from a real recovery. The server must rejoin its own cluster once that is
// reachable again.
func (r *recoveries) cutOffWithRehearsal() {
	backup, absent, host := r.backup(), pick(r.rand, r.servers...), r.all[6]
	sleep(r.ctx, 2*time.Second)
	crashAll(absent)
	giveUp(absent, host)
	sleep(r.ctx, 10*time.Second)
	r.separate(2*time.Minute, absent, host)
	host.prepareFrom(backup)
	host.start()
	r.awaitLeads(host)
	absent.start()
	r.awaitStopped(absent)
	sleep(r.ctx, 2*time.Minute)
	absent.givenUp.Store(false)
	absent.start()
	r.await("all servers are healthy voters", 2*convergeTime, r.healthy)
}

// Empty servers form a cluster while the real ones are down, and the client agents follow them.
func (r *recoveries) emptyCluster() {
	real, empty := r.all[:3], r.all[3:6]
	crashAll(real...)
	r.formed.Store(false)
	r.servers = empty
	r.form()
	for _, c := range r.clients {
		r.awaitRequest(c, "PUT /v1/kv/elsewhere", "")
	}
	// Wait until the doctor reports that the client agents have moved. An agent forwards requests
	// to the empty cluster before it has adopted that cluster's ID, and until then it would still
	// return to the real servers.
	r.expectDoctor(r.leaderOrAny(), "that these agents belonged to: c1, c2")
	startAll(real...)
	sleep(r.ctx, 10*time.Second) // the servers of the two clusters have forgotten their first contact
	for _, s := range []*server{real[0], r.leaderOrAny()} {
		r.expectDoctor(s, "Two clusters are running", "KV keys: 1,", "KV keys: 2,", "Keep the cluster that has your data")
	}
	crashAll(empty...)
	r.servers = real
}

// formerServerThatCannotTell starts a server from before a recovery, which keeps running because
// its clock is wrong. The doctor must not advise starting the other former servers.
func (r *recoveries) formerServerThatCannotTell() {
	backup, former := r.backup(), r.all[0]
	r.lose()
	r.all[3].prepareFrom(backup)
	r.continueOn(time.Second, r.all[3])
	r.awaitAdopted(r.all[3])
	former.skew.Store(int64(-time.Hour))
	former.start()
	sleep(r.ctx, time.Minute)
	if body := r.expectDoctor(former, "Do not start the other servers"); strings.Contains(body, "stopped, and start it") || strings.Contains(body, "start any") {
		r.fail("the doctor advises starting former servers: %s", body)
	}
}
