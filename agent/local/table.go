package local

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/kv/mvcc"
)

// table is what is registered at this agent, at this moment, and what the catalog knows of
// it. It reads no file, calls no runner and asks no server, so that its lock is held for
// short times only.
type table struct {
	name string // of the node
	// outputInterval is [Config.CheckUpdateInterval].
	outputInterval time.Duration
	tokens         Tokens
	// due is sent to when something has to be written to the catalog.
	due chan struct{}

	mu       sync.Mutex
	node     catalog.Node
	nodeSync bool // the catalog knows the node as it is
	// nodeDenied is whether the agent may not write the node. It is not offered again before
	// the next full sync, and what stands on it is registered without it.
	nodeDenied bool
	// services and checks come and go only while the registry's change lock is held, too.
	// Who holds that may look them up without mu.
	services map[string]*service
	checks   map[string]*localCheck
	// goneServices and goneChecks still have to be taken from the catalog.
	goneServices map[string]removal
	goneChecks   map[string]removal
	removals     int // so far
	damaged      damaged
	notifiers    notifiers
	soon         bool // dueSoon has been called, and due not yet sent to
}

// removal is an entry that the catalog has and the registry has not.
type removal struct {
	number int    // tells one removal of an ID from the next
	token  string // what the entry was registered with
	asker  mvcc.Origin
	// with is the instance whose removal also removes this check, unless it is registered again first.
	with string
}

func newTable(cfg *Config) *table {
	return &table{
		name:           cfg.Node.Name,
		outputInterval: cfg.CheckUpdateInterval,
		tokens:         cfg.Tokens,
		due:            make(chan struct{}, 1),
		node:           cfg.Node,
		services:       map[string]*service{},
		checks:         map[string]*localCheck{},
		goneServices:   map[string]removal{},
		goneChecks:     map[string]removal{},
		damaged:        damaged{},
		notifiers:      notifiers{},
	}
}

// Services returns the instances by ID. They are shared: nobody may write to
// them.
func (t *table) Services() []*catalog.Service {
	t.mu.Lock()
	defer t.mu.Unlock()
	out := make([]*catalog.Service, 0, len(t.services))
	for _, s := range t.services {
		out = append(out, s.row)
	}
	slices.SortFunc(out, func(a, b *catalog.Service) int { return strings.Compare(a.ID, b.ID) })
	return out
}

// Checks returns the checks by ID. They are shared: nobody may write to them.
func (t *table) Checks() []*health.Check {
	t.mu.Lock()
	defer t.mu.Unlock()
	out := make([]*health.Check, 0, len(t.checks))
	for _, c := range t.checks {
		out = append(out, c.row)
	}
	slices.SortFunc(out, func(a, b *health.Check) int { return strings.Compare(a.ID, b.ID) })
	return out
}

// Check returns the check with an ID, or nil. It is shared: nobody may write to it.
func (t *table) Check(id string) *health.Check {
	t.mu.Lock()
	defer t.mu.Unlock()
	if c := t.checks[id]; c != nil {
		return c.row
	}
	return nil
}

// WatchService returns an instance and a channel that is closed when it is no
// longer what was returned. Both are nil if it is not registered here. Nobody may
// write to the instance.
func (t *table) WatchService(id string) (*catalog.Service, <-chan struct{}) {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.services[id]
	if s == nil {
		return nil, nil
	}
	return s.row, t.notifiers.wait(topic{definitionOf, id})
}

// Stats returns the numbers that operators read under "agent".
func (t *table) Stats() map[string]string {
	t.mu.Lock()
	defer t.mu.Unlock()
	monitors, ttls := 0, 0
	for _, c := range t.checks {
		switch c.def.Kind() {
		case check.TTL:
			ttls++
		case "":
		default:
			monitors++
		}
	}
	return map[string]string{
		"services":       strconv.Itoa(len(t.services)),
		"checks":         strconv.Itoa(len(t.checks)),
		"check_monitors": strconv.Itoa(monitors),
		"check_ttls":     strconv.Itoa(ttls),
	}
}

// SetNode replaces what has to stand in the catalog about the node itself,
// whose name must not change.
func (t *table) SetNode(n catalog.Node) {
	t.mu.Lock()
	t.node, t.nodeSync = n, false
	t.mu.Unlock()
	nudge(t.due)
}

// service returns the row of an instance, or nil.
func (t *table) service(id string) *catalog.Service {
	t.mu.Lock()
	defer t.mu.Unlock()
	if s := t.services[id]; s != nil {
		return s.row
	}
	return nil
}

// checksOf returns the IDs of the checks of an instance, in order.
func (t *table) checksOf(service string) []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	var ids []string
	for id, c := range t.checks {
		if c.row.ServiceID == service {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// swap puts the rows of a plan in place. A check that was there before keeps
// the status and output that it has at this moment.
func (t *table) swap(p *plan) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, id := range p.goneServices {
		token := ""
		if s := t.services[id]; s != nil { // else its file is damaged
			token = s.token
		}
		delete(t.services, id)
		t.goneServices[id] = t.removed(token, p.by)
		t.damaged.mend(servicesFolder, id)
		t.notifiers.notify(topic{definitionOf, id})
		t.notifiers.notify(topic{healthOf, id})
	}
	for id, s := range p.services {
		old := t.services[id]
		s.asker = p.by
		if old != nil {
			s.inherit(old)
		}
		if old == nil || !old.row.Equal(s.row) {
			t.notifiers.notify(topic{definitionOf, id})
			t.notifiers.notify(topic{healthOf, id})
		}
		t.services[id] = s
		delete(t.goneServices, id)
		t.damaged.mend(servicesFolder, id)
	}
	for _, id := range p.goneChecks {
		c := t.checks[id]
		c.stopTimer()
		delete(t.checks, id)
		t.notifiers.notify(topic{healthOf, c.row.ServiceID})
		gone := t.removed(c.def.Token, p.by)
		if _, ok := t.goneServices[c.row.ServiceID]; ok {
			gone.with = c.row.ServiceID
		}
		t.goneChecks[id] = gone
	}
	for id, c := range p.checks {
		t.putCheck(id, c, p.by)
		if !p.reload && !c.critical.IsZero() {
			c.critical = time.Now() // an application that has restarted gets the full time
		}
	}
	t.followServices(p)
}

// putCheck puts a check in place of an earlier one, if there is one. The lock is held.
func (t *table) putCheck(id string, c *localCheck, by mvcc.Origin) {
	c.asker = by
	if old := t.checks[id]; old != nil {
		c.inherit(old)
		if !old.due.IsZero() && c.synced {
			t.holdBack(c, time.Until(old.due))
		}
		t.notifiers.notify(topic{healthOf, old.row.ServiceID})
	} else {
		c.since = time.Now()
		if c.row.Status == health.Critical {
			c.critical = c.since
		}
	}
	t.notifiers.notify(topic{healthOf, c.row.ServiceID})
	t.checks[id] = c
	delete(t.goneChecks, id)
	t.damaged.mend(checksFolder, id)
}

// removed returns the removal of an entry that was registered with a token. The lock is
// held.
func (t *table) removed(token string, asker mvcc.Origin) removal {
	t.removals++
	return removal{number: t.removals, token: token, asker: asker}
}

// followServices gives the checks of each service in the plan its name and
// tags. The lock is held.
func (t *table) followServices(p *plan) {
	if len(p.services) == 0 {
		return
	}
	for _, c := range t.checks {
		s := p.services[c.row.ServiceID]
		if s == nil || (c.row.ServiceName == s.row.Name && slices.Equal(c.row.ServiceTags, s.row.Tags)) {
			continue
		}
		row := *c.row
		row.ServiceName, row.ServiceTags = s.row.Name, s.row.Tags
		c.row, c.synced, c.asker = &row, false, p.by
	}
}

// setStatus notes what a check says now. If its status turned, it returns the new row and
// the status before. A change of status goes to the catalog at once, and so does the first
// output of a check; a change of output alone is held back.
func (t *table) setStatus(id string, status health.Status, output string) (now *health.Check, before health.Status) {
	t.mu.Lock()
	defer t.mu.Unlock()
	c := t.checks[id]
	if c == nil {
		return nil, ""
	}
	first := !c.spoke
	c.spoke, c.undecided = true, false
	if c.row.Status == status && c.row.Output == output {
		return nil, ""
	}
	before = c.row.Status
	turned := before != status
	row := *c.row
	row.Status, row.Output = status, output
	c.row = &row
	t.notifiers.notify(topic{healthOf, row.ServiceID})
	if interval := t.outputInterval; !turned && interval > 0 {
		switch {
		case first:
			// Until then the catalog has a status and no word why.
			c.synced = false
			t.dueSoon()
		case c.later == nil:
			t.holdBack(c, interval/2+rand.N(interval))
		}
		return nil, ""
	}
	c.noLonger()
	c.synced = false
	nudge(t.due)
	if !turned {
		return nil, ""
	}
	c.turnedBy()
	c.turn(time.Now())
	return c.row, before
}

// dueSoon wakes the syncer once the first output of other checks may have come, too: many
// are registered together. The lock is held.
func (t *table) dueSoon() {
	if t.soon {
		return
	}
	t.soon = true
	time.AfterFunc(FirstOutputGather, func() {
		t.mu.Lock()
		t.soon = false
		t.mu.Unlock()
		nudge(t.due)
	})
}

// holdBack lets a change of output wait. The lock is held.
func (t *table) holdBack(c *localCheck, wait time.Duration) {
	c.due = time.Now().Add(wait)
	c.later = time.AfterFunc(wait, func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		if t.checks[c.row.ID] != c || c.later == nil {
			return
		}
		c.noLonger()
		c.synced = false
		nudge(t.due)
	})
}

// setCaller records who is about to set the status of a TTL check to what, so that the write
// to the catalog can name the caller. The zero Origin ends that.
func (t *table) setCaller(c *localCheck, caller mvcc.Origin, status health.Status) {
	t.mu.Lock()
	defer t.mu.Unlock()
	c.caller, c.called = caller, status
}

// isUpdated reports whether somebody sets the status of a TTL check right now.
func (t *table) isUpdated(id string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	c := t.checks[id]
	return c != nil && c.called != ""
}

// stateOf is what a check of a client's says now, as it is kept on disk; nil for those from
// files, which begin anew with each start.
func (t *table) stateOf(id string) *stateRecord {
	t.mu.Lock()
	defer t.mu.Unlock()
	c := t.checks[id]
	if c == nil || c.fromFile {
		return nil
	}
	record := &stateRecord{CheckID: id, Output: c.row.Output, Status: c.row.Status}
	if c.def.Kind() == check.TTL {
		record.Expires = time.Now().Add(c.def.TTL).Unix()
	}
	return record
}

// criticalTooLong returns the instances to remove, each with a check that is the
// reason.
func (t *table) criticalTooLong() map[string]string {
	t.mu.Lock()
	defer t.mu.Unlock()
	due := map[string]string{}
	for id, c := range t.checks {
		if at := c.removeAt(); !at.IsZero() && time.Now().After(at) {
			due[c.row.ServiceID] = id
		}
	}
	return due
}

// isDamaged reports whether the file of an instance could not be read.
func (t *table) isDamaged(service string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.damaged.has(servicesFolder, service)
}
