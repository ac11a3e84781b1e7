package doctor

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/muster-sd/muster/health/overview"
)

// AddGauges adds the metrics on services, which only a server has, and those of the agent's host.
func (d *Doctor) AddGauges(out map[string]float64) {
	d.Surveyor.Prober.addGauges(out)
	counts, _ := d.ServiceGauges()
	maps.Copy(out, counts)
}

// ServiceGauges returns the gauges that count affected services, and for each metric with a service label the
// services that it names. It applies no ACLs.
func (d *Doctor) ServiceGauges() (counts map[string]float64, names map[string][]string) {
	s := d.Surveyor
	if !s.Server {
		return nil, nil
	}
	view, now := d.Inspector.Machine.View(), s.Now()
	summary, _ := view.Summary(nil, nil, nil)
	onlyPassing := d.OnlyPassing() || time.Since(time.Unix(s.onlyPassingAt.Load(), 0)) < missWindow
	source := overview.Source{Catalog: view.Catalog, Health: view.Health, Summary: summary, StartOf: view.StartOf, OnlyPassing: onlyPassing}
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

// receiveMisses keeps those of a client agent's misses that concern removed services, so that others cannot displace them.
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

// addGauges counts the agent's crashes, and reports its access to Docker and the last result of the backup job's probes,
// which can block.
func (p *Prober) addGauges(out map[string]float64) {
	out["muster.agent.crashes"] = float64(len(within(p.Restarts, crashWindow)))
	if p.Containers != nil {
		out["muster.docker.unreachable"] = engineGauge(p.Containers.Problems())
	}
	out["muster.backup.failing"] = float64(p.backupFaults.Load())
	if p.Started.DataDir != packageDataDir || time.Since(time.Unix(p.backupProbed.Load(), 0)).Abs() < backupInterval {
		return
	}
	if p.probingBackup.Load() { // the backup directory hangs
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

// backupFails returns 1 if a probe of a job finds a fault, the previous result if its token cannot be tested, and otherwise 0.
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
