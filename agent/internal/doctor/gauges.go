package doctor

import (
	"context"
	"slices"
	"time"

	"github.com/muster-sd/muster/health/overview"
	"github.com/muster-sd/muster/health/verdict"
)

// AddGauges adds the metrics of the verdict, which only a server has, and those of the agent's host.
func (d *Doctor) AddGauges(out map[string]float64) {
	s := d.Surveyor
	s.Prober.addGauges(out)
	if !s.Server {
		return
	}
	view, now := d.Inspector.Machine.View(), s.Now()
	summary, _ := view.Summary(nil, nil, nil)
	onlyPassing := d.OnlyPassing() || time.Since(time.Unix(s.onlyPassingAt.Load(), 0)) < missWindow
	source := overview.Source{Catalog: view.Catalog, Health: view.Health, Summary: summary, StartOf: view.StartOf, OnlyPassing: onlyPassing}
	e := verdict.Evidence{Totals: overview.Totals{Down: overview.Down(source, now.UnixMilli())}, Diagnosis: new(verdict.Diagnosis)}
	own, clients, removed := s.misses.recent(), s.clientMisses.recent(), map[serviceKey]bool{}
	for _, r := range view.Removals() {
		key := keyOf(r.Service)
		if removed[key] = true; own.wants(key, r, now) || clients.wants(key, r, now) {
			e.Diagnosis.Causes = append(e.Diagnosis.Causes, verdict.Cause{Kind: kindServiceMissing.code, Urgent: true})
		}
		if r.Listed(now.UnixMilli()) {
			e.Removed = append(e.Removed, verdict.Removal{Service: r.Service, Failed: r.Failed})
		}
	}
	s.removed.Store(&removed)
	v := verdict.Judge(&e)
	out["muster.services.unavailable"] = float64(v.Count(verdict.ServiceDown) + v.Count(kindServiceMissing.code))
	out["muster.services.vanished"] = float64(v.Count(verdict.ServiceLost))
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

// addGauges counts the agent's crashes, and reports the last result of the backup job's probes, which can block.
func (p *Prober) addGauges(out map[string]float64) {
	out["muster.agent.crashes"] = float64(len(within(p.Restarts, crashWindow)))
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
