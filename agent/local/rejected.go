package local

import (
	"cmp"
	"slices"
)

// Rejection is a registration that the catalog rejected.
type Rejection struct {
	// Kind is "node", "service" or "check".
	Kind, ID string
	// Service is the name of the service that the entry belongs to, or empty.
	Service string
	// Cause is the error for an instance that was rejected for a reason other than ACLs.
	Cause string `json:",omitempty"`
}

// Rejections returns the rejected registrations, without the checks of rejected instances.
func (r *Registry) Rejections() []Rejection {
	r.table.mu.Lock()
	defer r.table.mu.Unlock()
	var out []Rejection
	if r.nodeDenied {
		out = append(out, Rejection{Kind: "node", ID: r.name})
	}
	for id, s := range r.services {
		if s.refused {
			e := Rejection{Kind: "service", ID: id, Service: s.row.Name}
			if s.rejection != nil && !denied(s.rejection) {
				e.Cause = s.rejection.Error()
			}
			out = append(out, e)
		}
	}
	for id, c := range r.checks {
		if s := r.services[c.row.ServiceID]; c.refused && (s == nil || !s.refused) {
			out = append(out, Rejection{Kind: "check", ID: id, Service: c.row.ServiceName})
		}
	}
	slices.SortFunc(out, func(a, b Rejection) int {
		return cmp.Or(cmp.Compare(a.Service, b.Service), cmp.Compare(a.ID, b.ID))
	})
	return out
}
