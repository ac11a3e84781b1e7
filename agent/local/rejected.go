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
			out = append(out, Rejection{"service", id, s.row.Name})
		}
	}
	for id, c := range r.checks {
		if s := r.services[c.row.ServiceID]; c.refused && (s == nil || !s.refused) {
			out = append(out, Rejection{"check", id, c.row.ServiceName})
		}
	}
	slices.SortFunc(out, func(a, b Rejection) int {
		return cmp.Or(cmp.Compare(a.Service, b.Service), cmp.Compare(a.ID, b.ID))
	})
	return out
}
