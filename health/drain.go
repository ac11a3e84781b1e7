package health

import (
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/internal/mvcc"
)

// DrainTarget identifies what a [Drain] takes out of service: all instances of a node or, if
// Service and ServiceID are set, one instance. In a command for one instance, Node may be empty if
// only one node has that instance.
type DrainTarget struct {
	Node      string `codec:"Node"`
	Service   string `codec:"Service,omitempty"`
	ServiceID string `codec:"ServiceID,omitempty"`
}

// key returns the target's key in the table of drains. The keys of node drains sort first, and the
// keys of one service's instances are adjacent.
func (t DrainTarget) key() string { return drainPrefix(t.Service) + ownerKey(t.Node, t.ServiceID) }

func drainPrefix(service string) string { return fold(service) + "\x00" }

// String names the target, as in `instance "web-1" of "web" on "app-1"`.
func (t DrainTarget) String() string {
	switch {
	case t.ServiceID == "":
		return fmt.Sprintf("node %q", t.Node)
	case t.Node == "":
		return fmt.Sprintf("instance %q of %q", t.ServiceID, t.Service)
	}
	return fmt.Sprintf("instance %q of %q on %q", t.ServiceID, t.Service, t.Node)
}

// Selects reports whether the target includes an instance.
func (t DrainTarget) Selects(s *catalog.Service) bool {
	return catalog.SameName(t.Node, s.Node) && (t.ServiceID == "" || (t.ServiceID == s.ID && catalog.SameName(t.Service, s.Name)))
}

// Validate validates the target of a command.
func (t DrainTarget) Validate() error {
	if t == (DrainTarget{}) || (t.Service == "") != (t.ServiceID == "") {
		return invalidDrain("it needs a node, or both a service and an instance ID")
	}
	for _, name := range [][2]string{{"node name", t.Node}, {"service name", t.Service}, {"instance ID", t.ServiceID}} {
		if err := checkDrainText(name[0], name[1], maxDrainName); err != nil {
			return err
		}
	}
	return nil
}

func checkDrainText(field, text string, limit int) error {
	switch {
	case len(text) > limit:
		return invalidDrain("the limit for the %s is %d bytes, got %d", field, limit, len(text))
	case !utf8.ValidString(text) || strings.Contains(text, "\x00"):
		return invalidDrain("the %s %.64q must be UTF-8 without NUL characters", field, text)
	}
	return nil
}

func invalidDrain(format string, args ...any) error {
	return &mvcc.Error{Code: mvcc.Invalid, Text: "Invalid drain: " + fmt.Sprintf(format, args...)}
}

// Drain takes an instance, or all instances of a node, out of service discovery until the drain is
// deleted. It is stored independently of the catalog and of traffic policies, and takes precedence
// over a policy.
type Drain struct {
	Target DrainTarget `codec:"Target"`
	Reason string      `codec:"Reason"`
	// At is when the drain was written, in Unix milliseconds. By identifies the client that wrote
	// it. The history of changes has the same information, but a drain usually lasts longer than
	// that history is kept.
	At    int64       `codec:"At"`
	By    mvcc.Origin `codec:"By"`
	Index uint64      `codec:"Index"`
}

// drainSet holds drains by the key of their target. The zero value is empty.
type drainSet struct{ mvcc.Map[*Drain] }

func (d drainSet) empty() bool { return d == drainSet{} || d.Len() == 0 }

func (d drainSet) get(t DrainTarget) *Drain {
	found, _ := d.Get(t.key(), nil)
	return found
}

// of returns the drain that applies to an instance, or nil. If both the instance and its node are
// drained, it returns the node's drain.
func (d drainSet) of(s *catalog.Service) *Drain {
	if d.empty() {
		return nil
	}
	if found := d.get(DrainTarget{Node: s.Node}); found != nil {
		return found
	}
	return d.get(DrainTarget{s.Node, s.Name, s.ID})
}

// DrainsOf returns the drains that apply to an instance: first its node's drain, then its own.
// Either may be absent.
func (t Table) DrainsOf(s *catalog.Service) []*Drain {
	if t.drains.of(s) == nil {
		return nil
	}
	both := []*Drain{t.drains.get(DrainTarget{Node: s.Node}), t.drains.get(DrainTarget{s.Node, s.Name, s.ID})}
	return slices.DeleteFunc(both, func(d *Drain) bool { return d == nil })
}

// NodeDrain returns the drain of a whole node, or nil.
func (t Table) NodeDrain(node string) *Drain {
	if t.drains.empty() {
		return nil
	}
	return t.drains.get(DrainTarget{Node: node})
}

// TrafficIndex returns the Raft index of the last change to any drain or traffic policy.
func (t Table) TrafficIndex(w *mvcc.Watch) uint64 { return t.mark(markTraffic, w) }

// Drains is the query for all drains. The result is a [][DrainStatus], in which the drains of nodes
// come first.
type Drains struct {
	// Target, if set, selects only the drains that [Table.DrainsFor] returns. A server of release
	// 0.17 ignores the field, and returns all drains.
	Target *DrainTarget `codec:"Target,omitempty"`
}

// DrainStatus is a drain with the state of its target.
type DrainStatus struct {
	Drain *Drain `codec:"Drain"`
	// Registered reports whether the node or instance is in the catalog.
	Registered bool `codec:"Registered"`
}

// Drains returns the result of a [Drains] query without a target.
func (t Table) Drains(c catalog.Table, w *mvcc.Watch) ([]DrainStatus, uint64) {
	all := make([]DrainStatus, 0, t.drains.Len())
	for _, d := range t.drains.Prefix("", nil) {
		all = append(all, DrainStatus{d, isRegistered(c, d.Target)})
	}
	return all, t.drainsIndex(c, all, w)
}

// DrainsFor is like [Table.Drains], but returns only the drain of one target. A target without a
// node stands for its instance on every node, and can therefore have several drains.
func (t Table) DrainsFor(c catalog.Table, target DrainTarget, w *mvcc.Watch) ([]DrainStatus, uint64) {
	prefix := target.key()
	if target.Node == "" {
		prefix = drainPrefix(target.Service)
	}
	var found []DrainStatus
	for _, d := range t.drains.Prefix(prefix, nil) {
		if target.includes(d.Target) {
			found = append(found, DrainStatus{d, isRegistered(c, d.Target)})
		}
	}
	return found, t.drainsIndex(c, found, w)
}

// drainsIndex returns the index of a list of drains. The catalog affects only a list that is not
// empty, through the field Registered.
func (t Table) drainsIndex(c catalog.Table, list []DrainStatus, w *mvcc.Watch) uint64 {
	if len(list) == 0 {
		return t.TrafficIndex(w)
	}
	return max(t.TrafficIndex(w), c.NodesIndex(w), c.ServicesIndex(w))
}

func isRegistered(c catalog.Table, t DrainTarget) bool {
	if t.ServiceID == "" {
		n, _ := c.Node(&catalog.NodeQuery{Name: t.Node}, nil)
		return n != nil
	}
	s := c.Instance(t.Node, t.ServiceID)
	return s != nil && t.Selects(s)
}

// SetDrain stores a drain, replacing any drain with the same target.
func (x *Txn) SetDrain(d Drain) {
	d.Index = x.index
	x.drains.Set(d.Target.key(), &d)
	x.touchTraffic()
}

// DeleteDrain deletes the drain of a target.
func (x *Txn) DeleteDrain(t DrainTarget) {
	x.drains.Delete(t.key())
	x.touchTraffic()
}
