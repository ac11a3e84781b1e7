package local

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/health/registration"
	"github.com/muster-sd/muster/internal/mvcc"
)

// plan is a change to the registrations: the entries to add, replace and remove. The registry
// builds a plan from the current state and then applies it, holding [Registry.change] throughout.
type plan struct {
	cfg   *Config
	table *table // the state before the change
	store *store

	by           mvcc.Origin // the caller that requested the change
	services     map[string]*service
	checks       map[string]*localCheck
	goneServices []string
	goneChecks   []string
	obsolete     []string // IDs that finishChecks removes, unless they are in checks
	files        edit
	read         []entryKey // the entries that were looked up to build the plan
	// reload is set for the plans of [Registry.Load]. Such a plan leaves the timers of TTL checks
	// running. In contrast, a client that registers a TTL check again resets its TTL.
	reload bool
	// start is set, in addition to reload, for the first load after the agent's start.
	start bool
}

// isEmpty reports whether the plan changes nothing.
func (p *plan) isEmpty() bool {
	return len(p.services)+len(p.checks)+len(p.goneServices)+len(p.goneChecks) == 0
}

// service returns the instance with the given ID as it is before the plan is applied, or nil. It
// records the lookup in p.read.
func (p *plan) service(id string) *catalog.Service {
	p.read = append(p.read, entryKey{servicesFolder, id})
	return p.table.service(id)
}

// check returns the check with the given ID as it is before the plan is applied, or nil. It records
// the lookup in p.read. The caller must hold the table's lock to access the check's row.
func (p *plan) check(id string) *localCheck {
	p.read = append(p.read, entryKey{checksFolder, id})
	return p.table.checks[id]
}

// changes returns the instances and checks that the plan adds, replaces or removes. A change to a
// check also counts as a change to the check's instance.
func (p *plan) changes() (keys []entryKey) {
	for _, id := range slices.AppendSeq(slices.Clip(p.goneServices), maps.Keys(p.services)) {
		keys = append(keys, entryKey{servicesFolder, id})
	}
	for _, id := range slices.AppendSeq(slices.Clip(p.goneChecks), maps.Keys(p.checks)) {
		keys = append(keys, entryKey{checksFolder, id})
		for _, c := range []*localCheck{p.table.checks[id], p.checks[id]} {
			if c != nil && c.def.ServiceID != "" {
				keys = append(keys, entryKey{servicesFolder, c.def.ServiceID})
			}
		}
	}
	return keys
}

// addService adds an instance and its checks to the plan. The instance's other checks are kept
// unless replace is set.
func (p *plan) addService(reg *check.Registration, replace bool) error {
	s := p.cfg.newService(registration.Readdressed(reg, p.service(reg.Service.ID)), fromClient)
	p.services[s.row.ID] = s
	for _, d := range reg.Checks {
		if p.checks[d.ID] != nil {
			p.cfg.Logger.Warn(logSameCheckID, "service", s.row.ID, "check", d.ID, detail(logSameCheckID))
		}
		d.Token = cmp.Or(d.Token, reg.Token)
		if err := p.place(p.cfg.newCheck(d, s.row, true, fromClient)); err != nil {
			return err
		}
	}
	if replace {
		for _, id := range p.table.checksOf(s.row.ID) {
			if !strings.HasPrefix(id, health.ServiceMaintenancePrefix) {
				p.obsolete = append(p.obsolete, id)
			}
		}
	}
	if err := p.finishChecks(); err != nil {
		return err
	}
	return p.store.put(&p.files, servicesFolder, s.row.ID, newServiceRecord(s.row, s.token))
}

// addCheck adds a separately registered check to the plan.
func (p *plan) addCheck(c *localCheck) error {
	if err := p.place(c); err != nil {
		return err
	}
	return p.finishChecks()
}

// finishChecks is the last step in planning the checks of a client's request. It plans the removal
// of the obsolete checks, and the write of a definition file for each planned check that comes from
// a client.
func (p *plan) finishChecks() error {
	slices.Sort(p.obsolete)
	for _, id := range slices.Compact(p.obsolete) {
		if p.checks[id] == nil {
			p.removeCheck(id)
		}
	}
	for _, c := range p.checks {
		if c.source != fromClient {
			continue
		}
		if err := p.persistCheck(c); err != nil {
			return err
		}
	}
	return nil
}

// persistCheck adds the write of a check's definition file to the plan.
func (p *plan) persistCheck(c *localCheck) error {
	return p.store.put(&p.files, checksFolder, c.row.ID, newCheckRecord(c.row, &c.def))
}

// removeService plans the removal of an instance and its checks.
func (p *plan) removeService(id string) {
	p.goneServices = append(p.goneServices, id)
	p.store.drop(&p.files, servicesFolder, id)
	for _, check := range p.table.checksOf(id) {
		if p.checks[check] == nil { // otherwise another instance takes over the ID
			p.removeCheck(check)
		}
	}
}

// removeCheck plans the removal of a check, including its definition and state files.
func (p *plan) removeCheck(id string) {
	p.goneChecks = append(p.goneChecks, id)
	p.store.drop(&p.files, checksFolder, id)
	p.store.drop(&p.files, stateFolder, id)
}

// serviceOf returns the instance that a check belongs to, or nil for a node-level check.
func (p *plan) serviceOf(d *check.Definition) (*catalog.Service, error) {
	if d.ServiceID == "" {
		return nil, nil
	}
	if row := p.service(d.ServiceID); row != nil {
		return row, nil
	}
	return nil, health.UnknownOwner(d.ServiceID)
}

// added returns the net numbers of instances and checks that the plan adds to the table. They can
// be negative.
func (p *plan) added() (services, checks int) {
	for id := range p.services {
		if p.table.services[id] == nil {
			services++
		}
	}
	for id := range p.checks {
		if p.table.checks[id] == nil {
			checks++
		}
	}
	return services - len(p.goneServices), checks - len(p.goneChecks)
}
