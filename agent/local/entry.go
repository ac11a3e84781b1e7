package local

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/kv/mvcc"
)

// service is an instance and what the registry knows of it.
type service struct {
	row      *catalog.Service // shared: replaced, never written to
	declared []string         // the tags as they were registered
	token    string
	fromFile bool
	syncState
}

// localCheck is a check and what the registry knows of it.
type localCheck struct {
	row      *health.Check // shared: replaced, never written to
	def      check.Definition
	fromFile bool
	syncState
	// critical is when the check turned critical, zero while it is not.
	critical time.Time
	// since is when the status changed last, and turns when it did before; both as
	// this process saw it.
	since time.Time
	turns []time.Time
	// spoke is that this process has seen the check say something since it was
	// registered, be it by a run or by a client.
	spoke bool
	// undecided is set from the agent's start until the first result of a check from a file.
	// Until then it takes over the status that the catalog has from before the start.
	undecided bool
	// later writes a change of output alone to the catalog, at due; nil if none
	// waits.
	later *time.Timer
	due   time.Time
	// caller is who sets the status of a TTL check right now, to called.
	caller mvcc.Origin
	called health.Status
	// runner carries the check out; guarded by the registry's change lock.
	runner *check.Runner
}

// syncState is what the catalog knows of an instance or a check, and who asked for the
// write that is due. The log of the catalog then names the caller, and not only this agent.
type syncState struct {
	synced  bool // or refused, so that there is nothing to do until the next full sync
	refused bool
	asker   mvcc.Origin // the zero Origin is this agent itself
}

// settle notes that the catalog knows the entry as it is, or refuses it. Nobody asked for
// what is written after that, unless he asks again.
func (s *syncState) settle(refused bool) { *s = syncState{synced: true, refused: refused} }

// unsettle notes that the catalog is not known to have the entry. Who asked for a write
// that is due still did.
func (s *syncState) unsettle() { s.synced, s.refused = false, false }

// inherit takes over what the catalog knows of an earlier registration of the entry. One
// that changes nothing asks for no write.
func (s *syncState) inherit(old syncState, same bool) {
	s.refused = old.refused
	if same {
		s.synced, s.asker = old.synced, old.asker
	}
}

// newService is an instance as it stands in the registry.
func (c *Config) newService(reg *check.Registration, fromFile bool) *service {
	row := reg.Service
	row.Node = c.Node.Name
	row.Tags = slices.Clone(row.Tags)
	if row.Tags == nil {
		row.Tags = []string{}
	}
	row.TaggedAddresses, row.Meta = maps.Clone(row.TaggedAddresses), maps.Clone(row.Meta)
	row.CreateIndex, row.ModifyIndex = 0, 0
	return &service{row: &row, declared: row.Tags, token: reg.Token, fromFile: fromFile}
}

// newCheck is a check as it stands in the registry. A check that came inside a
// service shows no interval where it has none.
func (c *Config) newCheck(d check.Definition, s *catalog.Service, embedded, fromFile bool) *localCheck {
	row := &health.Check{
		Node: c.Node.Name, ID: d.ID, Name: d.Name, Status: d.Status, Notes: d.Notes, ServiceID: d.ServiceID,
		ServiceTags: []string{}, Type: d.Kind(), Interval: d.Interval.String(), Timeout: d.Timeout.String(),
	}
	if key, fault := d.TargetFault(); fault != "" {
		row.Output = "Every run will fail: " + key + " " + fault
	}
	if embedded && d.Interval == 0 {
		row.Interval = ""
	}
	if embedded && d.Timeout == 0 {
		row.Timeout = ""
	}
	if s != nil {
		row.ServiceName, row.ServiceTags = s.Name, s.Tags
	} else if fromFile {
		row.Type = "" // as clients know it of checks of the node
	}
	return &localCheck{row: row, def: d, fromFile: fromFile}
}

// newMaintenance is a check that nobody runs: it is critical until it is removed.
func (c *Config) newMaintenance(d check.Definition, s *catalog.Service) *localCheck {
	d.Normalize()
	m := c.newCheck(d, s, true, false)
	m.row.Type = check.Maintenance
	return m
}

// allow reports why this agent does not carry out a check.
func (c *Config) allow(d *check.Definition, fromFile bool) error {
	if d.RunsCommand() {
		switch {
		case c.EnableScriptChecks, fromFile && c.EnableLocalScripts:
		case fromFile:
			return &mvcc.Error{Code: mvcc.Internal, Text: "Scripts are disabled on this agent; to enable, configure 'enable_script_checks' or 'enable_local_script_checks' to true"}
		default:
			return &mvcc.Error{Code: mvcc.Internal, Text: "Scripts are disabled on this agent from remote calls; to enable, configure 'enable_script_checks' to true"}
		}
	}
	if err := check.Available(d.Kind()); err != nil {
		return err
	}
	if key, fault := d.TargetFault(); fault != "" && !fromFile { // of files the configuration warns
		c.Logger.Warn(logHopeless, "check", d.ID, "service", d.ServiceID, "reason", key+" "+fault)
	}
	if after := d.DeregisterCriticalServiceAfter; after > 0 && after < check.MinDeregisterAfter {
		c.Logger.Warn(logShortDeregister, "check", d.ID, "given", after, "minimum", check.MinDeregisterAfter)
	}
	return nil
}

// inherit takes over the tags that others gave the instance in the catalog, if
// it allows that.
func (s *service) inherit(old *service) {
	if s.row.EnableTagOverride && old.row.EnableTagOverride && !slices.Equal(old.row.Tags, old.declared) {
		row := *s.row
		row.Tags = old.row.Tags
		s.row = &row
	}
	s.syncState.inherit(old.syncState, old.row.Equal(s.row) && (!old.refused || old.token == s.token))
}

// inherit takes over what an earlier registration of the same check has come to.
func (c *localCheck) inherit(old *localCheck) {
	old.stopTimer()
	row := *c.row
	row.Status, row.Output = old.row.Status, old.row.Output
	c.row = &row
	c.critical, c.since, c.turns = old.critical, old.since, old.turns
	same := sameProbe(&old.def, &c.def)
	c.spoke, c.undecided = old.spoke && same, old.undecided && same
	c.syncState.inherit(old.syncState, old.row.Equal(&row) && (!old.refused || old.def.Token == c.def.Token))
}

func (c *localCheck) stopTimer() {
	if c.later != nil {
		c.later.Stop()
	}
}

// noLonger ends the wait of a change of output. The table's lock is held.
func (c *localCheck) noLonger() {
	c.stopTimer()
	c.later, c.due = nil, time.Time{}
}

func tooLarge(format string, args ...any) error {
	return &mvcc.Error{Code: mvcc.TooLarge, Text: fmt.Sprintf(format, args...)}
}

func unknown(format string, args ...any) error {
	return &mvcc.Error{Code: mvcc.Unknown, Text: fmt.Sprintf(format, args...)}
}

func invalid(format string, args ...any) error {
	return &mvcc.Error{Code: mvcc.Invalid, Text: fmt.Sprintf(format, args...)}
}
