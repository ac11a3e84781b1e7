package local

import (
	"fmt"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/internal/limit/memory"
	"github.com/muster-sd/muster/internal/mvcc"
)

// charge is the estimated memory use of one instance or check. It is added to the totals of the ACL
// token and of the service name that the entry was registered with.
type charge struct {
	token, service string // service is empty for a node-level check
	// definition and output are the bytes for the entry's definition and for a check's output.
	// definition includes a reserve of up to [slackBytes].
	definition, output int64
}

// ledger sums up the estimated memory of registrations: in total, by token and by service name.
// Create one with newLedger.
type ledger struct {
	total            int64
	tokens, services map[string]int64
}

func newLedger() ledger { return ledger{tokens: map[string]int64{}, services: map[string]int64{}} }

// replace subtracts the charge old from the ledger, and adds the charge now. Either may be the zero
// value.
func (l *ledger) replace(old, now charge) {
	l.add(old, -old.definition-old.output)
	l.add(now, now.definition+now.output)
}

func (l *ledger) add(c charge, bytes int64) {
	l.total += bytes
	l.tokens[c.token] += bytes
	if l.tokens[c.token] == 0 {
		delete(l.tokens, c.token)
	}
	l.services[c.service] += bytes
	if l.services[c.service] == 0 {
		delete(l.services, c.service)
	}
}

// merge adds the charges of another ledger.
func (l *ledger) merge(other ledger) {
	l.total += other.total
	for token, bytes := range other.tokens {
		l.tokens[token] += bytes
	}
	for name, bytes := range other.services {
		l.services[name] += bytes
	}
}

// succeededBy returns the memory to account for when a definition of the given size replaces the
// entry whose charge is c. If the new definition fits into c, including c's reserve, the charge
// does not grow.
func (c charge) succeededBy(token, service string, bytes int) charge {
	next := charge{token, service, int64(bytes) + slackBytes, c.output}
	if int64(bytes) <= c.definition {
		next.definition = min(next.definition, c.definition)
	}
	return next
}

// measure sets the charge of each instance and check in the plan, and returns by how much the plan
// changes the table's memory use. The caller must hold the table's lock.
func (p *plan) measure() ledger {
	growth := newLedger()
	for id, s := range p.services {
		var old charge
		if s := p.table.services[id]; s != nil {
			old = s.charge
		}
		s.charge = old.succeededBy(s.token, s.row.Name, serviceBytes+rowCopies*state.QueryResultSize(s.row))
		growth.replace(old, s.charge)
	}
	for id, c := range p.checks {
		var old charge
		if c := p.table.checks[id]; c != nil {
			old = c.charge
		}
		c.charge = old.succeededBy(c.def.Token, c.row.ServiceName, c.definitionBytes())
		growth.replace(old, c.charge)
	}
	for _, id := range p.goneChecks {
		growth.replace(p.table.checks[id].charge, charge{})
	}
	// The memory of removed instances is not subtracted. That is harmless: a plan that removes an
	// instance adds no memory, unless it loads the configuration, which is exempt from the limit.
	return growth
}

// definitionBytes estimates the memory of a check without its output.
func (c *localCheck) definitionBytes() int {
	bytes := checkBytes + state.QueryResultSize(&c.def) + rowCopies*(state.QueryResultSize(c.row)-len(c.row.Output))
	if kind := c.def.Kind(); kind != "" && kind != check.TTL {
		bytes += probeBytes
	}
	return bytes
}

// isExempt reports whether the planned change is exempt from the memory limit. Loading the
// configuration is exempt, because it must not lose a registration. Enabling maintenance mode is
// exempt, because it must always be possible to take an instance out of discovery.
func (p *plan) isExempt() bool {
	for _, c := range p.checks {
		if c.row.Type == check.Maintenance && len(c.row.Notes) <= freeReasonBytes {
			return true
		}
	}
	return p.reload
}

// reserveMemory estimates the memory that the plan needs, and adds it to reserved, which holds the
// memory of the earlier plans in the same batch. It returns an error instead if a service or token
// would exceed its share of the memory.
func (p *plan) reserveMemory(reserved *ledger) error {
	limit, t := p.cfg.Memory.Limit(), p.table
	t.mu.Lock()
	defer t.mu.Unlock()
	growth := p.measure()
	free := capacity(limit) - t.used.total - reserved.total - growth.total
	if p.reload && free < 0 {
		p.cfg.Logger.Warn("registrations exceed the memory limit; new ones are refused until enough are deregistered",
			"bytes", capacity(limit)-free, "limit", capacity(limit))
	}
	if growth.total <= 0 || p.isExempt() {
		reserved.merge(growth)
		return nil
	}
	refuse := func(group string, held int64) error {
		t.refusals++
		return &mvcc.Error{Code: mvcc.DiskFull, Text: fmt.Sprintf(
			"the agent is out of memory for registrations: %s take %d bytes and cannot add %d; all registrations take %d, "+
				"and a memory limit of %d bytes (%s) allows %d, of which a part is reserved for other services and tokens; "+
				`deregister instances or checks ("muster doctor" names the heaviest service), or give the agent more memory`,
			group, held, growth.total, t.used.total+reserved.total, limit.Bytes, limit.Source, capacity(limit))}
	}
	for name, bytes := range growth.services {
		if held := t.used.services[name] + reserved.services[name]; bytes > 0 && (held+bytes)/serviceFactor > free {
			if name == "" {
				return refuse("the node's checks", held)
			}
			return refuse(fmt.Sprintf("the instances of service %q", name), held)
		}
	}
	for token, bytes := range growth.tokens {
		if held := t.used.tokens[token] + reserved.tokens[token]; bytes > 0 && (held+bytes)/tokenFactor > free {
			if token == "" {
				return refuse("those without a token", held)
			}
			return refuse("those with this token", held)
		}
	}
	reserved.merge(growth)
	return nil
}

// capacity returns the number of bytes that an agent's registrations may use. A server with the
// same memory limit allows the same amount for its catalog.
func capacity(limit memory.Limit) int64 { return limit.Data() + limit.Discovery() }

// recharge updates the memory accounting after a check's output or service name has changed. The
// caller must hold t.mu.
func (t *table) recharge(c *localCheck) {
	old := c.charge
	c.charge.service, c.charge.output = c.row.ServiceName, int64(rowCopies*len(c.row.Output))
	t.used.replace(old, c.charge)
}

// MemoryUsage returns the estimated memory use of the registrations, and the name of the service
// that uses the most. The name is empty if the node-level checks use more than any service.
func (r *Registry) MemoryUsage() (usage memory.Usage, heaviest string) {
	limit, t := r.cfg.Memory.Limit(), r.table
	t.mu.Lock()
	defer t.mu.Unlock()
	for name, bytes := range t.used.services {
		if bytes > t.used.services[heaviest] {
			heaviest = name
		}
	}
	return memory.Usage{Bytes: t.used.total, Capacity: capacity(limit), Refused: t.refusals}, heaviest
}
