package local

import (
	"cmp"
	"slices"
	"strings"

	"github.com/muster-sd/muster/kv/mvcc"
)

// Rejection is a registration that the catalog rejected.
type Rejection struct {
	// Kind is "node", "service" or "check".
	Kind, ID string
	// Service is the name of the service that the entry belongs to, or empty.
	Service string
	// Cause is the error, unless the reason was ACLs.
	Cause string `json:",omitempty"`
	// Denial is a sentence about the token if the reason was ACLs. It does not name the token.
	Denial string `json:",omitempty"`
	// Permission is the one that the token lacks, such as "node:write". It is empty if there is no valid token.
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

// describeDenial interprets the text of a denial, which is fixed because clients compare it.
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

// Rejections returns the rejected registrations, without the checks of rejected instances.
func (r *Registry) Rejections() []Rejection {
	r.table.mu.Lock()
	defer r.table.mu.Unlock()
	var out []Rejection
	if r.nodeRejection != nil {
		out = append(out, newRejection("node", r.name, "", r.nodeRejection))
	}
	for id, s := range r.services {
		if s.refused && !s.withheld() { // otherwise the node's check is listed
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
