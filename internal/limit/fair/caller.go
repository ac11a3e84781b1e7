// Package fair divides a limit among callers, so that the caller that uses the most of the limit is
// restricted first. DESIGN.md lists the limits that callers share.
package fair

import (
	"context"
	"hash/maphash"
)

// maxDepth is the maximum number of names in the path of a [Caller].
const maxDepth = 4

// Caller identifies the sender of a request by a path of nested groups, such as a token and then an
// address. Each group's share is divided equally among its subgroups. A client that invents many
// names at one level therefore cannot enlarge the share of its group at the levels above.
//
// A Caller stores only hashes of the names. The zero value is the root group, which contains all
// callers.
type Caller struct {
	keys  [maxDepth]uint64
	depth int
}

var seed = maphash.MakeSeed()

// Of returns the caller with a path of up to four names, starting with the outermost group.
func Of(names ...string) Caller {
	c, key := Caller{depth: len(names)}, uint64(0)
	for i, name := range names {
		key = maphash.Comparable(seed, [2]uint64{key, maphash.String(seed, name)})
		c.keys[i] = key
	}
	return c
}

// SourceKey is the context key of a string that names the host or agent that sent a request.
type SourceKey struct{}

// Source returns the value of [SourceKey]. It is empty for the agent's own requests.
func Source(ctx context.Context) string {
	source, _ := ctx.Value(SourceKey{}).(string)
	return source
}
