// Package pseudonym provides substitute names for the services of a node. They are shown to a
// caller who may drain the node, but whose ACLs do not allow reading its services.
//
// After a drain, such a caller must wait until the clients of each service have stopped using the
// node. Released programs do that by sending back the service names that the drain returned. A
// pseudonym is therefore accepted in place of a name, and every server can resolve it from the
// catalog alone.
package pseudonym

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/muster-sd/muster/catalog"
)

// Unknown is the placeholder for a service that has no pseudonym, such as one that has just left
// the node. It never resolves to a service.
const Unknown = "(hidden)"

// Is reports whether a name has the form of a pseudonym.
func Is(name string) bool { return strings.HasPrefix(name, "(hidden") }

// Table maps the names of a node's services, in lower case, to their pseudonyms.
type Table map[string]string

// Of returns the pseudonyms of the services of a node.
//
// A pseudonym is not a hash of the name, because a caller could guess the name and check the hash.
// It consists of the index at which the service's instance was registered, the service's rank among
// the services with that index, and the number of those services. Including that number ensures
// that a pseudonym does not pass to another service when one of them leaves.
func Of(c catalog.Table, node string) Table {
	t, groups := Table{}, map[uint64][]string{}
	detail, _ := c.NodeServices(&catalog.NodeServices{Node: node}, nil)
	if detail == nil {
		return t
	}
	for _, s := range detail.Services {
		if name := strings.ToLower(s.Name); t[name] == "" {
			t[name], groups[s.CreateIndex] = Unknown, append(groups[s.CreateIndex], name)
		}
	}
	for index, names := range groups {
		for rank, name := range names {
			t[name] = fmt.Sprintf("(hidden-%d-%d-%d)", index, rank+1, len(names))
		}
	}
	return t
}

// For returns the pseudonym of a service, or [Unknown].
func (t Table) For(service string) string {
	return cmp.Or(t[strings.ToLower(service)], Unknown)
}

// Resolve returns the service that a pseudonym stands for.
func (t Table) Resolve(pseudonym string) (service string, ok bool) {
	for service, p := range t {
		if p == pseudonym {
			return service, true
		}
	}
	return "", false
}
