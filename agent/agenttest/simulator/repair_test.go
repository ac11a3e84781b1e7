package simulator

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/muster-sd/muster/internal/testenv"
)

var repairsFlag = flag.Int("repairs", 2, "number of histories of TestRepairs")

// repairTime is how long DNS answers may include failed instances after a repair. It is shorter
// than any timeout of a hold, during which client agents keep instances that the servers have lost.
// The test therefore passes only if the sync of each instance's agent ends the hold.
const repairTime = time.Minute

// TestRepairs verifies that no failure or repair of the servers removes a healthy instance from the
// client agents' DNS answers. All other instances must leave the answers after the repair.
func TestRepairs(t *testing.T) {
	testenv.Long(t)
	first := cmp.Or(*seedFlag, uint64(time.Now().UnixMicro()))
	for n := range uint64(*repairsFlag) {
		t.Run(fmt.Sprint("seed=", first+n), func(t *testing.T) {
			t.Parallel()
			runHistory(t, first+n, func(h *history) {
				h.reference.fail = func(string, ...any) {} // disable the comparison with the committed log, from which a repair departs
				h.with = map[string]bool{withACLs: h.seed%2 == 0}
				h.addServers(2, 2, 2)
				h.form()
				d := newDiscovery(h, 4)
				repairs := []func(){d.restoreBackup, d.replaceServers, d.restartEverything}
				for _, i := range d.rand.Perm(len(repairs)) {
					repairs[i]()
				}
				d.recoverFromLaggingServer()
			})
		})
	}
}

// deploy changes some registrations, and waits until all client agents answer accordingly.
func (d *discovery) deploy() {
	for range 10 {
		d.change(pick(d.rand, d.clients...))
	}
	d.awaitModel(d.clients, catchUpTime)
}

// duringRepair changes the instances of one agent while repair runs. The healthy instances of all
// other agents must be in every DNS answer. Afterwards, the answers must match the model exactly.
func (d *discovery) duringRepair(name string, repair func()) {
	if d.ctx.Err() != nil {
		return
	}
	d.trace.add("REPAIR: %s", name)
	known, _ := d.resolve(d.ctx, d.clients[0], "web")
	changed := pick(d.rand, d.clients...)
	for range 3 {
		d.change(changed)
	}
	var healthy []string
	for _, address := range d.model {
		if slices.Contains(known, address) {
			healthy = append(healthy, address)
		}
	}
	watching, stop := context.WithCancel(d.ctx)
	defer stop()
	d.tasks.Go(func() {
		for n := 0; sleep(watching, 50*time.Millisecond); n++ {
			asked := d.clients[n%len(d.clients)]
			got, err := d.resolve(watching, asked, "web")
			if missing := without(healthy, got); len(missing) > 0 && watching.Err() == nil {
				d.fail("%s: the answer of %s lacks the healthy instances %v (error: %v)", name, asked.name, missing, err)
			}
		}
	})
	repair()
	d.awaitModel(d.clients, repairTime)
	sleep(d.ctx, 10*time.Second)
	stop()
	d.deploy()
}

func crashAll(servers ...*server) {
	for _, s := range servers {
		s.process.Load().crash()
		<-s.process.Load().ended
	}
}

func startAll(servers ...*server) {
	for _, s := range servers {
		s.start()
	}
}

// oldBackup returns a snapshot file from before a deployment.
func (d *discovery) oldBackup() string {
	backup := d.awaitRequest(d.leaderOrAny(), "GET /v1/snapshot", "").body
	d.deploy()
	return backup
}

func (d *discovery) restoreBackup() {
	backup := d.oldBackup()
	d.duringRepair("a restore", func() { d.awaitRequest(d.leaderOrAny(), "PUT /v1/snapshot", backup) })
}

func (d *discovery) replaceServers() {
	backup := d.oldBackup()
	crashAll(d.servers...)
	d.duringRepair("new servers", func() {
		sleep(d.ctx, upTo(d.rand, 30*time.Second))
		d.formed.Store(false)
		for _, s := range d.servers {
			s.wipe()
		}
		d.form()
		sleep(d.ctx, upTo(d.rand, pick(d.rand, time.Second, 20*time.Second)))
		d.awaitRequest(d.leaderOrAny(), "PUT /v1/snapshot", backup)
	})
}

func (d *discovery) restartEverything() {
	d.deploy()
	crashAll(d.servers...)
	for _, c := range d.clients {
		p := c.process.Load()
		p.stop()
		<-p.ended
		c.start()
	}
	d.http.CloseIdleConnections()
	d.awaitModel(d.clients, catchUpTime)
	d.duringRepair("a restart of all agents", func() {
		sleep(d.ctx, upTo(d.rand, 30*time.Second))
		startAll(d.servers...)
		d.await("all servers are healthy voters", convergeTime, d.healthy)
	})
}

func (d *discovery) recoverFromLaggingServer() {
	survivor := pick(d.rand, d.servers...)
	crashAll(survivor)
	d.deploy()
	crashAll(d.servers...)
	d.duringRepair("a recovery", func() {
		sleep(d.ctx, upTo(d.rand, 30*time.Second))
		survivor.prepareAsSurvivor()
		survivor.start()
	})
}
