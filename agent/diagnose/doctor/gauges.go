package doctor

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/overview"
)

// AddGauges adds the doctor's gauges to out. Every agent has the gauges about its own host, but
// only servers have the gauges about services.
func (d *Doctor) AddGauges(out map[string]float64) {
	d.Surveyor.Prober.addGauges(out)
	counts, _ := d.ServiceGauges()
	maps.Copy(out, counts)
}

// ServiceGauges returns the gauges about unhealthy services. counts has the numbers of unavailable
// and of vanished services, by metric name. names lists the affected services for each metric that
// has a service label. Both are nil on a client agent. ServiceGauges applies no ACLs.
//
// These gauges do not depend on an examination, because they count the services in the catalog and
// the removed services directly.
func (d *Doctor) ServiceGauges() (counts map[string]float64, names map[string][]string) {
	s := d.Surveyor
	if !s.Server {
		return nil, nil
	}
	view, now := d.Inspector.Machine.View(), s.Now()
	summary, _ := view.Summary(nil, nil, nil)
	onlyPassing := d.Running.OnlyPassing() || time.Since(time.Unix(s.onlyPassingAt.Load(), 0)) < missWindow
	source := overview.Source{Catalog: view.Catalog, Health: view.Health, Summary: summary, History: view, OnlyPassing: onlyPassing}
	down := overview.DownServices(source, now.UnixMilli())
	var vanished, failingOpen []string
	own, clients, removed := s.misses.recent(), s.clientMisses.recent(), map[serviceKey]bool{}
	for _, r := range overview.Unintended(view.Removals(), view.Health) {
		key := keyOf(r.Service)
		removed[key] = true
		wanted := own.wants(key, r, now) || clients.wants(key, r, now)
		if wanted && isOutage(r) {
			down = append(down, r.Service)
		}
		if wanted || (r.Failed && r.Listed(now.UnixMilli())) {
			vanished = append(vanished, r.Service)
		}
	}
	for _, service := range summary.Services {
		if service.FailOpen {
			failingOpen = append(failingOpen, service.Name)
		}
	}
	s.removed.Store(&removed)
	counts = map[string]float64{"muster.services.unavailable": float64(len(down)), "muster.services.vanished": float64(len(vanished))}
	return counts, map[string][]string{"muster.service.down": down, "muster.service.vanished": vanished, "muster.service.failing_open": failingOpen}
}

// InstanceCounts counts the instances of each service. It returns nil on a client agent, and
// applies no ACLs.
func (d *Doctor) InstanceCounts() []health.InstanceCounts {
	if !d.Surveyor.Server {
		return nil
	}
	return d.Inspector.Machine.View().Tally().InstanceCounts()
}

// receiveMisses records the empty lookups and the only_passing setting that a client agent has sent
// to this server. It keeps only the lookups of services that have lost their last instance. The
// table is small, so lookups of other names could otherwise evict the relevant ones.
func (s *Surveyor) receiveMisses(r Report) {
	if r.OnlyPassing {
		s.onlyPassingAt.Store(time.Now().Unix())
	}
	removed := s.removed.Load()
	for key, age := range r.Missed {
		if removed != nil && (*removed)[key] {
			s.clientMisses.add(key, time.Now().Add(-max(age, 0)))
		}
	}
}

// addGauges adds the gauges for the agent's recent crashes, its access to Docker, and the backup
// job. Probing the backup job can block, so addGauges reports the previous result and starts a new
// probe in the background.
func (p *Prober) addGauges(out map[string]float64) {
	out["muster.agent.crashes"] = float64(len(within(p.Restarts, crashWindow)))
	if p.Containers != nil {
		out["muster.docker.unreachable"] = engineGauge(p.Containers.Problems())
	}
	out["muster.backup.failing"] = float64(p.backupFaults.Load())
	if p.Started.DataDir != packageDataDir || time.Since(time.Unix(p.backupProbed.Load(), 0)).Abs() < backupInterval {
		return
	}
	if p.probingBackup.Load() { // the previous probe hangs on the backup directory
		out["muster.backup.failing"] = 1
		return
	}
	if p.backupProbed.Store(time.Now().Unix()); p.probingBackup.CompareAndSwap(false, true) {
		go func() {
			defer p.probingBackup.Store(false)
			p.backupFaults.Store(p.backupFails(findBackupJob("/", p.Started.DataDir, backupUnitStates)))
		}()
	}
}

// backupFails probes a backup job, and returns the new value of the gauge muster.backup.failing.
// That is 1 if a probe finds an error or a warning. Otherwise it is 0, except that the gauge keeps
// its value if the job's token could not be tested.
func (p *Prober) backupFails(job backupJob) int32 {
	faults, untested := p.probeBackupToken(context.Background(), job)
	switch {
	case slices.ContainsFunc(append(faults, job.probe()...), func(f Fault) bool { return f.severity() != remark }):
		return 1
	case untested:
		return p.backupFaults.Load()
	}
	return 0
}
