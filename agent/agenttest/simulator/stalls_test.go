package simulator

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/muster-sd/muster/agent/process/logging"
	"github.com/muster-sd/muster/internal/sys/vfs"
)

const (
	// stallOnset is how long a log has been stalled when its agent first uses it. It is longer than
	// the time for which package logging lets callers wait.
	stallOnset = 100 * time.Millisecond
	// stallTime is the length of a stall in [discovery.checkStall].
	stallTime = 40 * time.Second
	// detourTime is how long a server's check results may be delayed after its disk has begun to
	// hang. The server must first notice the hang, and a leader must be replaced. A request that
	// has begun to wait at the server before that also waits for the whole hold timeout.
	detourTime = 15 * time.Second
)

// stall is a fault in which something on an agent's host stops responding.
type stall struct {
	name  string
	begin func(s *server, d time.Duration)
}

var (
	stalledLog    = stall{"stall log", (*server).stallLog}
	hungDirectory = stall{"hang data directory", func(s *server, d time.Duration) { s.diskHangs.start(d) }}
)

// stallLog gives the machine a log destination that accepts nothing for the duration d.
//
// At the start of a stall, the queue lets its callers wait briefly. Some of them hold a mutex, so
// virtual time would stand still. The agent therefore gets the queue only after stallOnset.
func (s *server) stallLog(d time.Duration) {
	queue := logging.NewQueue("the log", stalledWriter{s.h, time.Now().Add(d)}, false)
	s.h.tasks.Go(func() { fmt.Fprintln(queue, "the first line of the stall") })
	sleep(s.h.ctx, stallOnset)
	s.log.Store(queue)
}

// stalledWriter blocks its callers until some time, and discards what they write.
type stalledWriter struct {
	h     *history
	until time.Time
}

func (w stalledWriter) Write(b []byte) (int, error) {
	sleep(w.h.ctx, time.Until(w.until))
	return len(b), nil
}

// awaitDisk blocks while the machine's disk hangs.
func (p *process) awaitDisk() {
	if wait := p.diskHangs.left(); wait > 0 {
		sleep(p.alive, wait)
	}
}

// registryDisk is the file system through which a process saves its registrations and check
// results. It hangs together with the disk of the Raft log.
type registryDisk struct {
	vfs.OS
	p *process
}

func (d registryDisk) OpenFile(path string, flag int) (vfs.File, error) {
	d.p.awaitDisk()
	return d.OS.OpenFile(path, flag)
}

func (d registryDisk) Rename(from, to string) error {
	d.p.awaitDisk()
	return d.OS.Rename(from, to)
}

func (d registryDisk) Remove(path string) error {
	d.p.awaitDisk()
	return d.OS.Remove(path)
}

func (d registryDisk) SyncDir(path string) error {
	d.p.awaitDisk()
	return d.OS.SyncDir(path)
}

// injectStalls stalls the logs of all agents and the data directories of client agents at random,
// for as long as the other faults are injected. These stalls must not affect the cluster, so they
// come in addition to the faults that the history has chosen. The fault "hang disk" covers the data
// directories of servers.
func (n *nemesis) injectStalls() {
	random := rand.New(rand.NewPCG(n.seed, 0)) // history.random never returns this stream
	for end := time.Now().Add(faultTime); time.Now().Before(end) && sleep(n.ctx, upTo(random, 3*time.Second)); {
		fault, target, d := stalledLog, pick(random, slices.Concat(n.servers, n.clientAgents)...), upTo(random, 4*time.Second)
		if len(n.clientAgents) > 0 && random.IntN(2) == 0 {
			fault, target = hungDirectory, pick(random, n.clientAgents...)
		}
		if slices.Contains(strings.Split(*withoutFlag, ","), fault.name) {
			continue
		}
		n.trace.add("FAULT %s: %s", fault.name, target.name)
		n.pending.Go(func() {
			fault.begin(target, d)
			sleep(n.ctx, d)
		})
	}
}

// checkStalls runs [discovery.checkStall] for each stall at a client agent, a follower and the
// leader.
func (d *discovery) checkStalls() {
	for _, fault := range []stall{stalledLog, hungDirectory} {
		d.checkStall(fault, pick(d.rand, d.clients...))
		leader := d.leaderOrAny()
		d.checkStall(fault, pick(d.rand, slices.DeleteFunc(slices.Clone(d.servers), func(s *server) bool { return s == leader })...))
		d.checkStall(fault, d.leaderOrAny())
	}
}

// checkStall verifies that an agent's check results reach DNS at all agents during a stall, even
// while a registration waits for the disk. That registration must succeed by the end of the stall.
func (d *discovery) checkStall(fault stall, victim *server) {
	if d.ctx.Err() != nil {
		return
	}
	agents, key, address := d.agents(), victim.name+"-stalled", d.newAddress()
	d.model[key] = address
	d.awaitRequest(victim, "PUT /v1/agent/service/register", registration("stalled", address))
	d.awaitModel(agents, badNewsTime)

	d.trace.add("FAULT %s: %s", fault.name, victim.name)
	settled, end := time.Now(), time.Now().Add(stallTime)
	if isServer := victim.clientConfig == ""; isServer && fault.name == hungDirectory.name {
		settled = settled.Add(detourTime)
	}
	fault.begin(victim, stallTime)
	waiting := fmt.Sprint("waiting-", d.newAddress())
	d.tasks.Go(func() {
		_, _ = d.request(d.ctx, victim, "PUT /v1/agent/service/register", fmt.Sprintf(`{"Name": "other", "ID": %q}`, waiting), nil)
	})
	report := func(verb, inDNS string) {
		sleep(d.ctx, upTo(d.rand, time.Second))
		began := time.Now()
		_, err := d.request(d.ctx, victim, "PUT /v1/agent/check/"+verb+"/service:stalled", "", nil)
		if took := time.Since(began); err != nil || took > time.Second {
			d.fail("a TTL update at %s has taken %v during a stall (error: %v)", victim.name, took, err)
		}
		d.model[key] = inDNS
		d.awaitModel(agents, max(badNewsTime, time.Until(settled)))
	}
	report("fail", "")
	report("pass", address)
	sleep(d.ctx, time.Until(settled))
	report("fail", "")

	sleep(d.ctx, time.Until(end))
	d.awaitRequest(victim, "GET /v1/agent/service/"+waiting, "")
	d.awaitRequest(victim, "PUT /v1/agent/service/deregister/stalled", "")
	d.await("all servers are healthy voters", convergeTime, d.healthy)
}
