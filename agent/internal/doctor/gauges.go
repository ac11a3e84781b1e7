package doctor

import (
	"time"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/health/overview"
)

// gauges is a server's latest count of the services without an available instance.
type gauges struct {
	unavailable, vanished int
	// removed has the services that have lost their last instance.
	removed map[serviceKey]bool
}

// AddGauges adds a server's metrics about services.
func (d *Doctor) AddGauges(out map[string]float64) {
	s := d.Surveyor
	g := countServices(d.Inspector.Machine.View(), s.Now(), s.misses.recent(), s.clientMisses.recent())
	s.gauges.Store(g)
	out["muster.services.unavailable"], out["muster.services.vanished"] = float64(g.unavailable), float64(g.vanished)
}

func countServices(v *state.View, now time.Time, own, clients missAges) *gauges {
	summary, _ := v.Summary(nil, nil, nil)
	g := &gauges{removed: map[serviceKey]bool{}}
	g.unavailable = overview.Down(overview.Source{Catalog: v.Catalog, Health: v.Health, Summary: summary, StartOf: v.StartOf}, now.UnixMilli())
	for _, r := range v.Removals() {
		key := keyOf(r.Service)
		if g.removed[key] = true; own.wants(key, r, now) || clients.wants(key, r, now) {
			g.unavailable++
		}
		if r.Lost && r.Listed(now.UnixMilli()) {
			g.vanished++
		}
	}
	return g
}

// receiveMisses keeps those of a client agent's misses that concern removed services, so that others cannot displace them.
func (s *Surveyor) receiveMisses(ages missAges) {
	g := s.gauges.Load()
	for key, age := range ages {
		if g != nil && g.removed[key] {
			s.clientMisses.add(key, time.Now().Add(-max(age, 0)))
		}
	}
}
