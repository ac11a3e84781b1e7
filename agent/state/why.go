package state

import (
	"slices"
	"time"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/bridge"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/shared"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/internal/text/lettercase"
)

// Why is the query for the state of a service's instances, and for the recent changes that led to
// that state. The service name is case-insensitive. The result is a *[Reasons]. The result must
// contain no data of another service, even if that service once used the same instance ID, because
// ACLs filter the result only by service and node.
//
// The changes come from the responding server's history. Results from two servers can therefore
// differ, but only in how far back they reach.
type Why struct {
	Service string `codec:"Service"`
}

// Reasons is the result of a [Why] query: the instances of a service and their recent changes.
type Reasons struct {
	// Service is the service name as its instances spell it or, if none are known, as the query
	// spelled it.
	Service string `codec:"Service"`
	// Index and At are the index and the time of the view that was queried. At is in Unix
	// milliseconds.
	Index uint64 `codec:"Index"`
	At    int64  `codec:"At"`
	// Begins and BeganAt are the index and the time of the oldest view in the history. Changes up
	// to that point are unknown.
	Begins  uint64 `codec:"Begins"`
	BeganAt int64  `codec:"BeganAt"`
	// Instances are ordered by node and ID.
	Instances []Reason `codec:"Instances"`
	// Gone lists the instances that were removed within the history, most recently removed first.
	// It has at most [MaxWhyGone] elements, and GoneTruncated is set if there were more.
	Gone          []Reason `codec:"Gone"`
	GoneTruncated bool     `codec:"GoneCut"`
}

// Reason describes one instance and its recent changes. For a removed instance, Service is its last
// version, Node is nil unless the node still exists, and Checks is empty.
type Reason struct {
	Node    *catalog.Node    `codec:"Node"`
	Service *catalog.Service `codec:"Service"`
	// Checks are those that decide the instance's health, as in [health.Entry].
	Checks []CheckReason `codec:"Checks"`
	// Registered is the write that registered the instance, and Written is the last write that
	// changed it. Each is nil if that write is older than the history.
	Registered *Step `codec:"Registered"`
	Written    *Step `codec:"Written"`
	// Changes lists the latest changes to the instance, its checks and its node, newest first. It
	// has at most [MaxWhyChanges] elements, and Truncated is set if the history has more.
	Changes   []InstanceChange `codec:"Changes"`
	Truncated bool             `codec:"Cut"`
	// These fields describe how traffic is distributed to the instance. They have the same meaning
	// as the fields of the same names in [health.Entry].
	Reweighted         bool `codec:"Reweighted,omitempty"`
	FailOpen           bool `codec:"FailOpen,omitempty"`
	MaxOverloadPercent int  `codec:"MaxOverloadPercent,omitempty"`
	Group              int  `codec:"Group,omitempty"`
	GroupShare         int  `codec:"GroupShare,omitempty"`
	// BridgeFrozen is the reason why the bridge that registered the instance has stopped updating
	// it. It is empty otherwise.
	BridgeFrozen string `codec:"BridgeFrozen,omitempty"`
	// Shared is set if the instance is on a shared node. Replaced is then set if the instance took
	// over its ID from another healthy instance on that node.
	Shared   *shared.Node        `codec:"Shared,omitempty"`
	Replaced *shared.Replacement `codec:"Replaced,omitempty"`
	// SameAddress lists some instances of other services that have this one's address and port.
	SameAddress []InstanceName `codec:"SameAddress,omitempty"`
	// Drains lists the drains that apply to the instance. PolicyDrains is set if, in addition, a
	// rule of the service's traffic policy gives the instance a weight of zero.
	Drains       []*health.Drain `codec:"Drains,omitempty"`
	PolicyDrains bool            `codec:"PolicyDrains,omitempty"`
}

// CheckReason describes a check, and the writes that led to its current status.
type CheckReason struct {
	Check *health.Check `codec:"Check"`
	// StatusChanged is the write that gave the check its current status, and Written is the last write
	// that changed the check. Each is nil if that write is older than the history.
	StatusChanged *Step `codec:"Turned"`
	Written       *Step `codec:"Written"`
	// Runner and RemoveAfter are set only for checks of a shared node. Runner is the name of the
	// server that runs the check, and RemoveAfter is the check's DeregisterCriticalServiceAfter.
	Runner      string        `codec:"Runner,omitempty"`
	RemoveAfter time.Duration `codec:"RemoveAfter,omitempty"`
	// Start is the time at which a critical check was registered, as [View.StartOf] returns it.
	Start int64 `codec:"Start,omitempty"`
}

// Step identifies a write by its index, the leader's time in Unix milliseconds, and its source.
type Step struct {
	Index  uint64      `codec:"Index"`
	At     int64       `codec:"At"`
	Origin mvcc.Origin `codec:"Origin"`
}

// Values of [InstanceChange.Kind]. They are sent between agents and appear in API responses.
const (
	ChangeRegistered   = "registered"        // the instance was registered
	ChangeMoved        = "moved"             // its address, port or socket path changed
	ChangeModified     = "changed"           // another of its properties changed
	ChangeRemoved      = "removed"           // it was deregistered
	ChangeNodeRemoved  = "removed with node" // it was removed together with its node
	ChangeNode         = "node changed"      // its node's address or ID changed
	ChangeCheckAdded   = "check registered"  // a check that affects its health was added
	ChangeCheckStatus  = "check turned"      // such a check changed its status
	ChangeCheckRemoved = "check removed"     // such a check was removed
	ChangeRenamed      = "renamed"           // its ID passed from or to another service
)

// InstanceChange is one change to an instance, to one of its checks or to its node.
type InstanceChange struct {
	Step Step `codec:"Step"`
	// Kind is the type of the change, such as [ChangeRegistered].
	Kind string `codec:"Kind"`
	// CheckID and CheckName identify the check, if the change concerns one. NodeCheck is true if
	// that check belongs to the node instead of the instance, and Output is its output after the
	// change.
	CheckID   string `codec:"CheckID"`
	CheckName string `codec:"CheckName"`
	NodeCheck bool   `codec:"NodeCheck"`
	Output    string `codec:"Output"`
	// Fields lists the fields that changed, with their old and new values.
	Fields []FieldChange `codec:"Fields"`
}

// FieldChange holds the old and the new value of a field, formatted as text. A zero value is
// formatted as the empty string. Values are truncated after [MaxWhyText] bytes, as is
// [InstanceChange.Output].
type FieldChange struct {
	Field  string `codec:"Field"`
	Before string `codec:"Before"`
	After  string `codec:"After"`
}

// why executes a [Why] query. It starts from the service's current instances, and walks through the
// whole history from the newest record to the oldest. At each record, it therefore knows which
// instances existed after that record.
func (v *View) why(q *Why, w *mvcc.Watch) (*Reasons, uint64) {
	r := &Reasons{Service: q.Service, Index: v.Index, At: v.At, Begins: v.Index, BeganAt: v.At, Instances: []Reason{}, Gone: []Reason{}}
	if q.Service == "" {
		return r, v.Catalog.ServiceIndex("", w)
	}
	entries, index := v.Health.Service(v.Catalog, &health.ServiceQuery{Service: q.Service}, w)
	t := tracer{view: v, name: fold(q.Service), byKey: map[rowKey]int{}, onNode: map[string][]int{}, checks: map[rowKey][]*CheckReason{}}
	for i := range entries {
		t.begin(&entries[i])
	}
	v.findSameAddress(t.reasons)
	if v.history != nil {
		r.Begins, r.BeganAt = v.history.walkBack(v, t.step)
	}
	r.Instances, r.Gone, r.GoneTruncated = append(r.Instances, t.reasons[:t.numCurrent]...), append(r.Gone, t.reasons[t.numCurrent:]...), t.truncated
	if len(t.reasons) > 0 {
		r.Service = t.reasons[0].Service.Name
	}
	return r, index
}

// fold converts a name to lower case, which is how the tables compare names.
func fold(name string) string { return lettercase.Lower(name) }

// rowKey identifies an instance or a check by its node and its ID.
type rowKey struct{ node, id string }

// tracer follows the instances of a service back through the history.
type tracer struct {
	view       *View
	name       string
	numCurrent int // the first numCurrent elements of reasons are instances that still exist
	reasons    []Reason
	absent     []bool           // for each of reasons, whether the instance did not exist yet at this record
	byKey      map[rowKey]int   // position in reasons of each instance
	onNode     map[string][]int // positions in reasons of each node's instances
	checks     map[rowKey][]*CheckReason
	truncated  bool // more than MaxWhyGone instances were removed
	// added and removed list the instances that the current history record registered and removed,
	// as positions in the field reasons.
	added, removed []int
}

// begin starts tracing an instance that exists in the current view.
func (t *tracer) begin(e *health.Entry) {
	reason := Reason{Node: e.Node, Service: e.Service, Checks: make([]CheckReason, 0, len(e.Checks)), Changes: []InstanceChange{}}
	reason.Reweighted, reason.FailOpen, reason.MaxOverloadPercent = e.Reweighted, e.FailOpen, e.MaxOverloadPercent
	reason.Group, reason.GroupShare = e.Group, e.GroupShare
	if b := t.view.Bridges.Get(e.Node.Meta[bridge.NodeMeta], nil); b != nil {
		reason.BridgeFrozen = b.Status.Frozen
	}
	for _, c := range e.Checks {
		if t.view.Health.Check(c.Node, c.ID) == c { // skips the synthetic checks that represent drains
			check := CheckReason{Check: c}
			if c.Status == health.Critical {
				check.Start = t.view.StartOf(c)
			}
			reason.Checks = append(reason.Checks, check)
		}
	}
	t.view.explainShared(&reason)
	t.view.explainDrains(&reason)
	t.follow(reason)
	t.numCurrent++
	for i := range reason.Checks {
		c := &reason.Checks[i]
		where := rowKey{fold(c.Check.Node), c.Check.ID}
		t.checks[where] = append(t.checks[where], c)
	}
}

// follow adds an instance to the traced instances.
func (t *tracer) follow(r Reason) {
	node := fold(r.Service.Node)
	t.byKey[rowKey{node, r.Service.ID}] = len(t.reasons)
	t.onNode[node] = append(t.onNode[node], len(t.reasons))
	t.reasons = append(t.reasons, r)
	t.absent = append(t.absent, false)
}

// step processes the changes of one history record. It handles instances before checks, because a
// check may belong to an instance that the same command removed, and that instance must be traced
// first.
func (t *tracer) step(rec *Record) {
	at := Step{Index: rec.View.Index, At: rec.View.At, Origin: rec.Origin}
	nodeGone := ""
	for _, c := range rec.Changes {
		if n, ok := c.Before.(*catalog.Node); ok && c.After == nil {
			nodeGone = fold(n.Name)
		}
	}
	t.added, t.removed = t.added[:0], t.removed[:0]
	for _, c := range rec.Changes {
		old, was := c.Before.(*catalog.Service)
		now, is := c.After.(*catalog.Service)
		if was || is {
			t.service(at, old, now, nodeGone)
		}
	}
	for _, c := range rec.Changes {
		if old, now, ok := rows[*health.Check](c); ok {
			t.check(at, old, now)
		}
		if old, now, ok := rows[*catalog.Node](c); ok && old != nil && now != nil {
			t.node(at, old, now)
		}
		if old, now, ok := rows[*health.TrafficPolicy](c); ok {
			t.trafficPolicy(at, rec.View, old, now)
		}
		if old, now, ok := rows[*health.Drain](c); ok {
			t.drain(at, rec.View, old, now)
		}
	}
	for _, i := range t.added {
		t.absent[i] = true
	}
}

// rows returns the old and the new row of a change, and reports whether they have the type R. A
// missing row is the zero value.
func rows[R any](c mvcc.Change) (old, now R, ok bool) {
	old, was := c.Before.(R)
	now, is := c.After.(R)
	return old, now, was || is
}

// service records the registration, modification or removal of an instance. nodeGone is the name of
// the node that the same command deleted, if any.
func (t *tracer) service(at Step, old, now *catalog.Service, nodeGone string) {
	row := now
	if now == nil {
		row = old
	}
	where := rowKey{fold(row.Node), row.ID}
	i, ok := t.byKey[where]
	was, is := old != nil && fold(old.Name) == t.name, now != nil && fold(now.Name) == t.name
	if !was && !is {
		return
	}
	if !ok {
		// The history is walked backwards, and no later record has mentioned this instance. It
		// therefore no longer belongs to the service, and this change removed it.
		t.truncated = t.truncated || len(t.reasons)-t.numCurrent >= MaxWhyGone
		if t.truncated {
			return
		}
		n, _ := t.view.Catalog.Node(&catalog.NodeQuery{Name: old.Node}, nil)
		i = len(t.reasons)
		t.follow(Reason{Node: n, Service: old, Checks: []CheckReason{}, Changes: []InstanceChange{}})
	}
	t.absent[i] = false
	if is {
		t.reasons[i].wrote(at, !was)
	}
	switch {
	case now == nil && where.node == nodeGone:
		t.removed = append(t.removed, i)
		t.note(i, InstanceChange{Step: at, Kind: ChangeNodeRemoved})
	case now == nil:
		t.removed = append(t.removed, i)
		t.note(i, InstanceChange{Step: at, Kind: ChangeRemoved})
	case !is:
		// Another service has taken over the instance's ID. Omit the new values of the fields,
		// because the caller may not be allowed to read that service.
		t.removed = append(t.removed, i)
		t.note(i, InstanceChange{Step: at, Kind: ChangeRenamed})
	case now.CreateIndex == at.Index: // possibly replacing an instance with the same ID
		t.joined(i, at, ChangeRegistered, now)
	case !was:
		t.joined(i, at, ChangeRenamed, now)
	case old.Address != now.Address || old.Port != now.Port || old.SocketPath != now.SocketPath:
		t.noteFields(i, at, ChangeMoved, old, now)
	default:
		t.noteFields(i, at, ChangeModified, old, now)
	}
}

// joined records that an instance was registered in the traced service, or moved to it from another
// service. It lists the fields as changed from their defaults, and never shows their previous
// values.
func (t *tracer) joined(i int, at Step, kind string, now *catalog.Service) {
	t.added = append(t.added, i)
	blank := catalog.Service{Name: now.Name}
	if usual := (catalog.Weights{Passing: 1, Warning: 1}); now.Weights == usual {
		blank.Weights = usual
	}
	t.noteFields(i, at, kind, &blank, now)
}

// wrote sets r.Registered and r.Written to the write in the parameter "at", if that write is the
// instance's registration or its last change, respectively. joined is true if the write made the
// instance part of the service, which counts as its registration.
func (r *Reason) wrote(at Step, joined bool) {
	if r.Registered == nil && (joined || at.Index == r.Service.CreateIndex) {
		r.Registered = &at
	}
	if at.Index == r.Service.ModifyIndex {
		r.Written = &at
	}
}

// check records a change to a check for each traced instance whose health the check affects. The
// check may have belonged to another instance before, or may be older than the traced instance.
func (t *tracer) check(at Step, old, now *health.Check) {
	row := now
	if now == nil {
		row = old
	}
	turned := old == nil || now == nil || old.Status != now.Status
	for _, c := range t.checks[rowKey{fold(row.Node), row.ID}] {
		if c.Written == nil && now != nil {
			c.Written = &at
		}
		if c.StatusChanged == nil && turned {
			c.StatusChanged = &at
		}
	}
	followed := t.affectedBy(row)
	if !turned || len(followed) == 0 {
		return
	}
	if old != nil && old.ServiceID != "" && fold(old.ServiceName) != t.name &&
		(old.ServiceID != row.ServiceID || slices.Contains(t.added, followed[0])) {
		// Before this change, the check belonged to another service, so its old status must not be
		// shown.
		if old = nil; now == nil {
			return
		}
	}
	c := InstanceChange{Step: at, Kind: ChangeCheckStatus, CheckID: row.ID, CheckName: row.Name, NodeCheck: row.ServiceID == "",
		Output: truncateText(row.Output)}
	status := FieldChange{Field: "Status"}
	if old == nil {
		c.Kind = ChangeCheckAdded
	} else {
		status.Before = truncateText(string(old.Status))
	}
	if now == nil {
		c.Kind, c.Output = ChangeCheckRemoved, ""
	} else {
		status.After = truncateText(string(now.Status))
	}
	c.Fields = []FieldChange{status}
	for _, i := range followed {
		if !t.absent[i] && !slices.Contains(t.removed, i) {
			t.note(i, c)
		}
	}
}

// affectedBy returns the positions in t.reasons of the instances whose health the check c affects.
func (t *tracer) affectedBy(c *health.Check) []int {
	if c.ServiceID == "" {
		return t.onNode[fold(c.Node)]
	}
	if i, ok := t.byKey[rowKey{fold(c.Node), c.ServiceID}]; ok {
		return []int{i}
	}
	return nil
}

// node records a change to a node's address or ID for each traced instance on that node.
func (t *tracer) node(at Step, old, now *catalog.Node) {
	fields := appendField(nil, "Address", old.Address, now.Address)
	fields = appendField(fields, "ID", old.ID, now.ID)
	if len(fields) == 0 {
		return
	}
	for _, i := range t.onNode[fold(now.Name)] {
		if !t.absent[i] {
			t.note(i, InstanceChange{Step: at, Kind: ChangeNode, Fields: fields})
		}
	}
}

// note appends a change to the instance t.reasons[i]. If the instance already has [MaxWhyChanges]
// changes, it sets Cut instead.
func (t *tracer) note(i int, c InstanceChange) {
	r := &t.reasons[i]
	if len(r.Changes) >= MaxWhyChanges {
		r.Truncated = true
		return
	}
	r.Changes = append(r.Changes, c)
}

// noteFields is like note, for a change that lists the fields in which old and now differ.
func (t *tracer) noteFields(i int, at Step, kind string, old, now *catalog.Service) {
	c := InstanceChange{Step: at, Kind: kind}
	if len(t.reasons[i].Changes) < MaxWhyChanges {
		c.Fields = diffFields(old, now)
	}
	t.note(i, c)
}
