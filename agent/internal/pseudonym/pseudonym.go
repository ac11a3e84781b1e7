// Package pseudonym names the services of a node for a caller who may drain the node, but may not read them.
//
// Such a caller must wait for the clients of each service, and released programs do that by sending back the names that
// the drain returned. A pseudonym therefore works in place of a name, and every server resolves it without further state.
package pseudonym

import (
	"fmt"
	"strings"

	"github.com/muster-sd/muster/catalog"
)

// Unknown stands for something that has no pseudonym, such as a service that has just left the node. It resolves to nothing.
const Unknown = "(hidden)"

// Is reports whether a name has the form of a pseudonym.
func Is(name string) bool { return strings.HasPrefix(name, "(hidden") }

// Table maps the names of a node's services, in lower case, to their pseudonyms.
type Table map[string]string

// Of returns the pseudonyms of the services of a node.
//
// A pseudonym consists of the index at which an instance was registered, and of the service's rank among those with that
// index. A hash of the name could be guessed. It also has their number, so that none comes to mean another service when one of them leaves.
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
	if p, ok := t[strings.ToLower(service)]; ok {
		return p
	}
	return Unknown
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
