package simulator

import (
	"os"
	"slices"
	"time"
)

// copyTo gives a host the data directory and the identity of a stopped server.
func (s *server) copyTo(host *server) {
	if err := os.CopyFS(host.dir, os.DirFS(s.dir)); err != nil {
		s.h.fail("%v", err)
	}
	host.node, host.id = s.node, s.id
}

// copyRunning copies each server's data directory to a spare host during a rolling restart. The
// history allows those copies to stop by themselves.
func (r *recoveries) copyRunning(servers, hosts []*server) {
	sleep(r.ctx, 2*time.Second)
	for i, s := range servers {
		crashAll(s)
		s.copyTo(hosts[i])
		s.start()
		r.await("all servers are healthy voters", 2*convergeTime, r.healthy)
	}
	giveUp(hosts...)
	r.checkWrites()
}

// rebootBeside restarts each server after a long downtime, during which the stopped copies are
// started again, as a process supervisor would do.
func (r *recoveries) rebootBeside(copies ...*server) {
	for _, s := range r.servers {
		crashAll(s)
		sleep(r.ctx, 10*time.Second)
		r.awaitStopped(copies...)
		r.checkWrites()
		s.start()
		r.await("all servers are healthy voters", 2*convergeTime, r.healthy)
	}
}

// stagingCopies starts a staging cluster from copies of all servers' disks. The staging cluster can
// reach the production cluster immediately.
func (r *recoveries) stagingCopies() {
	staging := r.all[3:6]
	r.copyRunning(r.servers, staging)
	if r.seed%2 == 0 {
		for _, s := range staging {
			s.node = s.name
		}
	}
	startAll(staging...)
	r.rebootBeside(staging...)
}

// The staging cluster elects a leader, and may restart, before the network lets it reach production.
func (r *recoveries) stagingCopiesConnectedLater() {
	staging := r.all[3:6]
	r.copyRunning(r.servers, staging)
	r.separate(2*time.Minute, staging...)
	startAll(staging...)
	r.awaitLeads(staging...)
	if sleep(r.ctx, 5*time.Second); r.seed%2 == 0 {
		crashAll(staging...)
		startAll(staging...)
	}
	sleep(r.ctx, 2*time.Minute)
	r.awaitStopped(staging...)
	r.rebootBeside(staging...)
}

// rehearsalBesideItsOriginal rehearses a recovery on a copy of a server that is still running. The
// recovery must not begin, not even during a later outage of the whole cluster.
func (r *recoveries) rehearsalBesideItsOriginal() {
	host := r.all[6]
	r.copyRunning([]*server{pick(r.rand, r.servers...)}, []*server{host})
	host.node = host.name // so that gossip rejects it before it finds the leader
	host.prepareAsSurvivor()
	if r.seed%2 == 0 { // the copy does not reach the original when it starts
		r.separate(2*time.Second, host)
	}
	host.start()
	r.awaitStopped(host)
	crashAll(r.servers...)
	r.awaitStopped(host)
	r.continueOn(time.Second, r.servers...)
}

// move moves the servers to new hosts, in turn or together, and leaves their directories on the old ones.
func (r *recoveries) move() (old []*server) {
	old = slices.Clone(r.servers)
	hosts := r.all[3 : 3+len(old)]
	sleep(r.ctx, 2*time.Second)
	if r.seed%2 == 0 {
		r.servers = slices.Clone(old)
		for i, s := range old {
			crashAll(s)
			s.copyTo(hosts[i])
			r.servers[i] = hosts[i]
			hosts[i].start()
			r.awaitRejoined()
		}
	} else {
		crashAll(old...)
		for i, s := range old {
			s.copyTo(hosts[i])
		}
		r.continueOn(time.Second, hosts...)
	}
	r.awaitRejoined()
	for range 25 { // more entries than an election appends
		r.checkWrites()
	}
	sleep(r.ctx, 2*time.Second)
	giveUp(old...)
	return old
}

// awaitRejoined waits until each server has a leader. It asks every server, because the leader's
// health report may be from before a restart.
func (r *recoveries) awaitRejoined() {
	for _, s := range r.servers {
		r.awaitRequest(s, "GET /v1/kv/written/?keys&consistent", "")
	}
	r.await("all servers are healthy voters", 2*convergeTime, r.healthy)
	r.checkWrites()
}

// oldHostsReturn moves the servers to new hosts, and then boots the old hosts, which may elect a
// leader before they can reach the new hosts. The old hosts must not take over when the new hosts
// reboot.
func (r *recoveries) oldHostsReturn() {
	old := r.move()
	if r.rand.IntN(2) == 0 {
		r.restartServers()
		r.awaitRejoined()
	}
	if r.rand.IntN(2) == 0 {
		r.separate(time.Minute, old...)
	}
	startAll(old...)
	sleep(r.ctx, time.Minute)
	r.awaitStopped(old...)
	crashAll(r.servers...)
	r.awaitStopped(old...)
	r.continueOn(time.Second, r.servers...)
}

// oldHostsBootFirst moves the servers to new hosts. After a power cut, the old hosts boot first and
// acknowledge the write of a direct client. Neither group may stop by itself, and the cluster's
// health verdict must report the conflict until the operator acts.
func (r *recoveries) oldHostsBootFirst() {
	old := r.move()
	for _, s := range old {
		s.givenUp.Store(false)
	}
	crashAll(r.servers...)
	startAll(old...)
	r.awaitLeads(old...)
	r.awaitRequest(old[0], "PUT /v1/kv/elsewhere", "")
	startAll(r.servers...)
	sleep(r.ctx, 30*time.Second)
	if len(old) == 1 && r.seed%2 == 0 {
		sleep(r.ctx, 2*time.Minute) // the report must outlast the incidents of the first contact
	}
	for _, s := range []*server{old[0], r.servers[0]} {
		r.expectDoctor(s, "two hosts have the same node ID")
	}
	crashAll(old...)
	r.awaitRejoined()
}

// All servers restart at each other's addresses, twice.
func (r *recoveries) swappedAddresses() {
	for range 2 {
		sleep(r.ctx, 2*time.Second)
		crashAll(r.servers...)
		for _, b := range r.servers[1:] {
			a := r.servers[0]
			a.node, a.id, a.dir, a.disk, b.node, b.id, b.dir, b.disk = b.node, b.id, b.dir, b.disk, a.node, a.id, a.dir, a.disk
		}
		r.continueOn(time.Second, r.servers...)
	}
}

// All disks are restored from backups of different ages. The operator starts the newest first, and the last after the election.
func (r *recoveries) restoredDisks() {
	backups := r.all[3:6]
	var saved []string
	for i, s := range r.servers {
		sleep(r.ctx, 2*time.Second)
		saved = slices.Clone(r.written)
		r.copyRunning([]*server{s}, backups[i:i+1])
	}
	crashAll(r.servers...)
	for i, s := range r.servers {
		s.wipe()
		backups[i].copyTo(s)
	}
	r.written = saved
	startAll(r.servers[2], r.servers[r.seed%2])
	r.awaitLeads(r.servers[2])
	r.servers[1-r.seed%2].start()
	r.await("all servers are healthy voters", 2*convergeTime, r.healthy)
}
