package health

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/muster-sd/muster/internal/mvcc"
)

// Txn creates the next version of a [Table]. To abort it, discard it. It does not
// update nodes and instances, which is the task of package agent/state.
type Txn struct {
	checks   *mvcc.Txn[*Check]
	marks    *mvcc.Txn[*LastModified]
	policies *mvcc.Txn[*TrafficPolicy]
	drains   *mvcc.Txn[*Drain]
	byOwner  *mvcc.Txn[[]*Check]
	failing  *mvcc.Txn[*Check]
	index    uint64
}

// Txn starts a transaction for a Raft index. It records changed rows in j.
func (t Table) Txn(j *mvcc.Journal, index uint64) *Txn {
	return &Txn{
		checks: t.checks.Txn(j), marks: t.marks.Txn(j), policies: t.policies.Txn(j), drains: t.drains.Txn(j),
		byOwner: t.byOwner.Txn(nil), failing: t.failing.Txn(nil), index: index,
	}
}

// Continue continues the transaction with another log entry: all further changes get the given Raft
// index.
func (x *Txn) Continue(index uint64) { x.index = index }

// Commit returns the next version of the table.
func (x *Txn) Commit() Table {
	return Table{
		checks: x.checks.Commit(), marks: x.marks.Commit(), policies: x.policies.Commit(), drains: drainSet{x.drains.Commit()},
		byOwner: x.byOwner.Commit(), failing: x.failing.Commit(),
	}
}

// Notify wakes the watchers of changed rows. The derived indexes have no watchers.
func (x *Txn) Notify() {
	x.checks.Notify()
	x.marks.Notify()
	x.policies.Notify()
	x.drains.Notify()
}

// Check returns the current version of a check in the transaction, or nil.
func (x *Txn) Check(node, id string) *Check {
	c, _ := x.checks.Get(checkKey(node, id))
	return c
}

// ChecksOn returns all checks of a node and of the instances on it, ordered by ID.
func (x *Txn) ChecksOn(node string) []*Check {
	return mvcc.RowsOf(x.checks.Prefix(checkKey(node, "")))
}

// ChecksOf returns the checks of an instance, or of the node itself if service is
// empty, ordered by ID. Later changes do not affect the list, which must not be
// modified.
func (x *Txn) ChecksOf(node, service string) []*Check {
	checks, _ := x.byOwner.Get(ownerKey(node, service))
	return checks
}

// addToOwner adds a check to the byOwner list of its instance or node, replacing any check with the
// same ID.
func (x *Txn) addToOwner(c *Check) {
	owned := x.ChecksOf(c.Node, c.ServiceID)
	i, found := search(owned, c.ID)
	next := make([]*Check, 0, len(owned)+1)
	next = append(append(next, owned[:i]...), c)
	if found {
		i++
	}
	x.byOwner.Set(ownerKey(c.Node, c.ServiceID), append(next, owned[i:]...))
}

// removeFromOwner removes a check from the byOwner list of its instance or node.
func (x *Txn) removeFromOwner(c *Check) {
	owned := x.ChecksOf(c.Node, c.ServiceID)
	i, found := search(owned, c.ID)
	if !found {
		return
	}
	if len(owned) == 1 {
		x.byOwner.Delete(ownerKey(c.Node, c.ServiceID))
		return
	}
	x.byOwner.Set(ownerKey(c.Node, c.ServiceID), slices.Concat(owned[:i], owned[i+1:]))
}

// indexStatus updates the index of failing checks after the check old was replaced by now. old is
// nil for a new check, and now is nil for a deleted one.
func (x *Txn) indexStatus(old, now *Check) {
	switch {
	case now != nil && now.Status != Passing:
		x.failing.Set(checkKey(now.Node, now.ID), now)
	case old != nil && old.Status != Passing:
		x.failing.Delete(checkKey(old.Node, old.ID))
	}
}

// search returns the position of an ID in an ordered list, and whether it exists.
func search(checks []*Check, id string) (int, bool) {
	return slices.BinarySearchFunc(checks, id, func(c *Check, id string) int { return strings.Compare(c.ID, id) })
}

// SetCheck writes a check and returns its old and new versions. If the check is
// unchanged, it writes nothing and returns nil for both.
func (x *Txn) SetCheck(c Check) (old, now *Check) {
	created := x.index
	old = x.Check(c.Node, c.ID)
	if old != nil {
		created = old.CreateIndex
		if old.Equal(&c) {
			return nil, nil
		}
		if old.ServiceID != c.ServiceID {
			x.removeFromOwner(old)
		}
	}
	// Allocate only here, instead of using &c, because most writes change nothing and return above.
	now = new(c)
	now.CreateIndex, now.ModifyIndex = created, x.index
	x.checks.Set(checkKey(now.Node, now.ID), now)
	x.addToOwner(now)
	x.indexStatus(old, now)
	x.touch()
	return old, now
}

// DeleteCheck deletes a check and returns it, or nil if it does not exist.
func (x *Txn) DeleteCheck(node, id string) *Check {
	old, ok := x.checks.Delete(checkKey(node, id))
	if !ok {
		return nil
	}
	x.removeFromOwner(old)
	x.indexStatus(old, nil)
	x.touch()
	return old
}

func (x *Txn) touch() {
	if m, ok := x.marks.Get(markChecks); !ok || m.Index != x.index {
		x.marks.Set(markChecks, &LastModified{Name: markChecks, Index: x.index})
	}
}

// Load restores a row from a snapshot or from the history. If after is nil, it
// deletes the row. It returns false for rows of other packages.
func (x *Txn) Load(before, after any) bool {
	switch r := cmp.Or(after, before).(type) {
	case *Check:
		if old := x.Check(r.Node, r.ID); old != nil {
			x.removeFromOwner(old)
			x.indexStatus(old, nil)
		}
		mvcc.Load(x.checks, checkKey(r.Node, r.ID), r, after != nil)
		if after != nil {
			x.addToOwner(r)
			x.indexStatus(nil, r)
		}
	case *TrafficPolicy:
		mvcc.Load(x.policies, fold(r.Service), r, after != nil)
	case *Drain:
		mvcc.Load(x.drains, r.Target.key(), r, after != nil)
	case *LastModified:
		mvcc.Load(x.marks, r.Name, r, after != nil)
	default:
		return false
	}
	return true
}

// Equal reports whether the checks have the same content, ignoring their indexes.
func (c *Check) Equal(o *Check) bool {
	return c.Node == o.Node && c.ID == o.ID && c.Name == o.Name && c.Status == o.Status &&
		c.Notes == o.Notes && c.Output == o.Output && c.ServiceID == o.ServiceID &&
		c.ServiceName == o.ServiceName && slices.Equal(c.ServiceTags, o.ServiceTags) &&
		c.Type == o.Type && c.Interval == o.Interval && c.Timeout == o.Timeout &&
		c.ExposedPort == o.ExposedPort && c.Definition.Equal(&o.Definition)
}

// Equal reports whether the definitions are the same.
func (d *Definition) Equal(o *Definition) bool {
	return d.HTTP == o.HTTP && d.TLSServerName == o.TLSServerName && d.TLSSkipVerify == o.TLSSkipVerify &&
		maps.EqualFunc(d.Header, o.Header, slices.Equal[[]string]) && d.Method == o.Method && d.Body == o.Body &&
		d.DisableRedirects == o.DisableRedirects && d.TCP == o.TCP && d.TCPUseTLS == o.TCPUseTLS &&
		d.UDP == o.UDP && d.H2PING == o.H2PING && d.H2PingUseTLS == o.H2PingUseTLS &&
		d.OSService == o.OSService && d.Interval == o.Interval && d.Timeout == o.Timeout && d.TTL == o.TTL &&
		d.DeregisterCriticalServiceAfter == o.DeregisterCriticalServiceAfter &&
		d.OutputMaxSize == o.OutputMaxSize && slices.Equal(d.ScriptArgs, o.ScriptArgs) &&
		d.DockerContainerID == o.DockerContainerID && d.Shell == o.Shell && d.GRPC == o.GRPC &&
		d.GRPCUseTLS == o.GRPCUseTLS && d.AliasNode == o.AliasNode && d.AliasService == o.AliasService &&
		d.SessionName == o.SessionName
}

// AwaitsResult reports whether a check that an agent runs is critical only because it has no result
// yet. It infers that from the empty output, because every failed run has an output.
//
// The inference can be wrong in two cases: a TTL update may have no output, and an agent can be
// configured to discard all output.
func AwaitsResult(status Status, output string) bool { return status == Critical && output == "" }
