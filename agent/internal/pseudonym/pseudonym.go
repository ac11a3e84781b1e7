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
// A pseudonym consists of the index at which an instance was registered, and its rank among the services with that index. A hash of
// the name could be guessed. If one of those services leaves, the last rank no longer resolves, so a wait for all of them
// fails and cannot be confirmed without one.
func Of(c catalog.Table, node string) Table {
	t, ranks := Table{}, map[uint64]int{}
	if detail, _ := c.NodeServices(&catalog.NodeServices{Node: node}, nil); detail != nil {
		for _, s := range detail.Services {
			if name := strings.ToLower(s.Name); t[name] == "" {
				ranks[s.CreateIndex]++
				t[name] = fmt.Sprintf("(hidden-%d-%d)", s.CreateIndex, ranks[s.CreateIndex])
			}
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
