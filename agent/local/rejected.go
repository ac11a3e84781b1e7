package local

import (
	"cmp"
	"slices"
	"strings"

	"github.com/muster-sd/muster/internal/mvcc"
)

// Rejection is a registration that the catalog rejected.
type Rejection struct {
	// Kind is "node", "service" or "check".
	Kind, ID string
	// Service is the name of the service that the entry belongs to, or empty.
	Service string
	// Cause is the text of the catalog's error. It is empty for an ACL denial.
	Cause string `json:",omitempty"`
	// Denial explains an ACL denial in one sentence, such as "Its token lacks node:write." It does
	// not identify the token.
	Denial string `json:",omitempty"`
	// Permission is the ACL permission that the token lacks, such as "node:write". It is empty if
	// there is no valid token.
	Permission string `json:",omitempty"`
	// Full is set if the servers lacked memory or disk space.
	Full bool `json:",omitempty"`
}

func newRejection(kind, id, service string, err error) Rejection {
	r := Rejection{Kind: kind, ID: id, Service: service, Full: mvcc.CodeOf(err) == mvcc.DiskFull}
	if denied(err) {
		r.Denial, r.Permission = describeDenial(err.Error())
	} else if err != nil {
		r.Cause = err.Error()
	}
	return r
}

// describeDenial parses the message of an ACL denial, and returns the values for the Denial and
// Permission fields of a [Rejection]. Parsing is safe because the message cannot change: clients
// depend on it.
func describeDenial(text string) (sentence, permission string) {
	who, permission, lacks := strings.Cut(text, " lacks permission '")
	permission, _, _ = strings.Cut(permission, "'")
	switch {
	case lacks && strings.Contains(who, "anonymous"):
		return "It has no token.", ""
	case lacks:
		return "Its token lacks " + permission + ".", permission
	case strings.Contains(text, "ACL not found"):
		return "Its token does not exist, or has expired.", ""
	}
	return "", ""
}

// Rejections returns the node, instances and checks that the catalog has rejected. It omits the
// checks of rejected instances.
func (r *Registry) Rejections() []Rejection {
	r.table.mu.Lock()
	defer r.table.mu.Unlock()
	var out []Rejection
	if r.nodeRejection != nil {
		out = append(out, newRejection("node", r.name, "", r.nodeRejection))
	}
	for id, s := range r.services {
		// A withheld instance is omitted, because the rejected node-level check that caused it is
		// listed instead.
		if s.refused && !s.withheld() {
			out = append(out, newRejection("service", id, s.row.Name, s.rejection))
		}
	}
	for id, c := range r.checks {
		if s := r.services[c.row.ServiceID]; c.refused && (s == nil || !s.refused) {
			out = append(out, newRejection("check", id, c.row.ServiceName, c.rejection))
		}
	}
	slices.SortFunc(out, func(a, b Rejection) int {
		return cmp.Or(cmp.Compare(a.Service, b.Service), cmp.Compare(a.ID, b.ID))
	})
	return out
}
