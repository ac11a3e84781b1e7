package prepared

import (
	"fmt"
	"slices"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/kv/mvcc"
)

// ExecuteRemote selects instances for a query that is stored in another datacenter. The result is
// a *[Found].
type ExecuteRemote struct {
	Service Service `codec:"Service"`
}

// Check applies the limits of a stored query.
func (e *ExecuteRemote) Check() error {
	if size := (&Query{Service: e.Service}).size(); size > maxSize {
		return invalid("Invalid prepared query: it has %d bytes; the limit is %d", size, maxSize)
	}
	return nil
}

// Run returns the matching instances and the index of their last change. They have no distances,
// because the coordinates of different datacenters are not comparable.
func (e *ExecuteRemote) Run(c catalog.Table, h health.Table, w *mvcc.Watch) (*Found, uint64) {
	q := Query{Service: e.Service}
	q.Service.Near = ""
	return q.execute(c, h, &Execute{}, 0, w)
}

// Failure is the error of one failover datacenter.
type Failure struct {
	Datacenter string     `codec:"Datacenter"`
	Cause      mvcc.Error `codec:"Cause"`
}

// Err returns an error if f has no instances although a failover datacenter may have some. Front ends return it instead
// of the empty result. Servers send the result itself, because it tells a cache which instances have certainly gone.
func (f *Found) Err() error {
	if f == nil || len(f.Entries) > 0 || len(f.Failures) == 0 {
		return nil
	}
	first := f.Failures[0]
	return &mvcc.Error{Code: mvcc.Unreachable,
		Text: fmt.Sprintf("the prepared query found no instance, but its failover to datacenter %q failed: %s", first.Datacenter, first.Cause.Text)}
}

// Enabled reports whether f selects any failover target.
func (f *Failover) Enabled() bool { return f.NearestN > 0 || len(f.Datacenters)+len(f.Targets) > 0 }

// Order returns the datacenters to try, given the other known ones with the nearest first. As in
// Consul, a name that is listed twice counts twice, but one that NearestN selected is not repeated.
func (f *Failover) Order(known []string) []string {
	n := min(max(f.NearestN, 0), len(known))
	order, rest := slices.Clone(known[:n]), known[n:]
	for _, name := range f.Datacenters {
		if slices.Contains(rest, name) {
			order = append(order, name)
		}
	}
	for _, t := range f.Targets {
		if t.Peer == "" && slices.Contains(rest, t.Datacenter) {
			order = append(order, t.Datacenter)
		}
	}
	return order
}
