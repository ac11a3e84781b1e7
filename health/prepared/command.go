package prepared

import (
	"fmt"
	"time"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/mvcc"
)

// Create is the command that stores a new prepared query. The query's ID must be unused. Its
// CreateIndex and ModifyIndex are ignored.
type Create struct {
	Query Query `codec:"Query"`
}

// Update is the command that replaces the prepared query with the same ID.
type Update struct {
	Query Query `codec:"Query"`
}

// Delete is the command that removes a prepared query.
type Delete struct {
	ID string `codec:"ID"`
}

// Validate returns an error if the query can never be executed. Clients depend on the error messages.
//
// Templates are validated here, before the command enters the Raft log, and not when it is applied.
// Whether an expression parses depends on the server's release, but all servers must apply a
// command in the same way.
func (q *Query) Validate() error {
	refuse := func(format string, args ...any) error { return invalid("Invalid prepared query: "+format, args...) }
	f := &q.Service.Failover
	switch size := q.size(); {
	case size > maxSize:
		return refuse("it has %d bytes; the limit is %d", size, maxSize)
	case len(q.Name) > maxName:
		return refuse("its name has %d bytes; the limit is %d", len(q.Name), maxName)
	case !q.Named() && q.Session == "":
		return refuse("Must be bound to a session")
	case q.Token == acl.HiddenSecret:
		return refuse("Bad Token '%s', it looks like a query definition with a redacted token was submitted", "<hidden>")
	case q.Service.Service == "":
		return refuse("Must provide a Service name to query")
	case f.NearestN < 0:
		return refuse("Bad NearestN '%d', must be >= 0", f.NearestN)
	case len(f.Targets) > 0 && (f.NearestN != 0 || len(f.Datacenters) > 0):
		return refuse("Targets cannot be populated with NearestN or Datacenters")
	}
	if q.TTL != "" {
		ttl, err := time.ParseDuration(q.TTL)
		if err != nil {
			return refuse("Bad DNS TTL '%s': %v", q.TTL, err)
		}
		if ttl < 0 {
			return refuse("DNS TTL '%d', must be >=0", ttl)
		}
	}
	if err := q.validateTemplate(); err != nil {
		return invalid("raft apply failed: failed compiling template: %v", err)
	}
	return nil
}

func invalid(format string, args ...any) error {
	return &mvcc.Error{Code: mvcc.Invalid, Text: fmt.Sprintf(format, args...)}
}
