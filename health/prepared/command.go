package prepared

import (
	"fmt"
	"time"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/kv/mvcc"
)

// Create writes a query, whose ID must be new. The indexes in it mean nothing.
type Create struct {
	Query Query `codec:"Query"`
}

// Update replaces the query that has the same ID.
type Update struct {
	Query Query `codec:"Query"`
}

// Delete removes a query.
type Delete struct {
	ID string `codec:"ID"`
}

// Check refuses a query that can never be carried out. Clients know the texts. Templates are
// tried here and not where commands are applied: whether an expression can be read depends on
// the program's version, and all servers have to do the same.
func (q *Query) Check() error {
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
