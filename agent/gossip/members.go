package gossip

import (
	"net/netip"
	"slices"
	"strconv"
	"time"
)

// members maps member names to their records.
type members map[string]*record

// find returns the record of the member that key names, or nil if the member is unknown or the
// record describes another run of its agent.
func (m members) find(key incarnationKey) *record {
	if r := m[key.name]; r != nil && r.meta.incarnation == key.incarnation {
		return r
	}
	return nil
}

// alive returns the live members, except for the named one.
func (m members) alive(without string) []*record {
	var out []*record
	for _, r := range m {
		if r.name != without && r.status == Alive {
			out = append(out, r)
		}
	}
	return out
}

// anyoneAt reports whether memberlist considers some member at the address alive.
func (m members) anyoneAt(at netip.AddrPort) bool {
	for _, r := range m {
		if r.listedAlive && r.addrPort() == at {
			return true
		}
	}
	return false
}

// hasNewerName reports whether the node with the given ID is known under a different name, and that
// record is alive or has changed its status after the time at.
func (t *table) hasNewerName(id, name string, at time.Time) bool {
	return slices.ContainsFunc(t.byID[id], func(r *record) bool { return r.name != name && (r.listedAlive || r.since.After(at)) })
}

// freeName returns an unused name of the form "name-2", to suggest in an error message.
func (m members) freeName(name string) string {
	for i := 2; ; i++ {
		other := name + "-" + strconv.Itoa(i)
		if m[other] == nil {
			return other
		}
	}
}
