package prepared

import (
	"fmt"
	"slices"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
)

// ExecuteRemote is the query with which another datacenter fails over to this one. It carries the
// service selection of a prepared query that is stored there. The result is a *[Found].
type ExecuteRemote struct {
	Service Service `codec:"Service"`
}

// Validate returns an error if the request exceeds the size limit of a stored query.
func (e *ExecuteRemote) Validate() error {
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

// Failure is the error that one failover datacenter has returned.
type Failure struct {
	Datacenter string     `codec:"Datacenter"`
	Cause      mvcc.Error `codec:"Cause"`
}

// Err returns an error if f has no instances, but a failover datacenter that could not be queried
// may have some. Front ends return that error to their clients instead of the empty result.
//
// Servers still send the empty result to client agents, because it tells their caches which
// instances are certainly gone.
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

// Order returns the datacenters to fail over to, in the order in which to try them. known lists all
// other known datacenters, nearest first.
//
// As in Consul, a datacenter that f lists twice is tried twice, but one that NearestN has already
// selected is not repeated.
func (f *Failover) Order(known []string) []string {
	n := min(max(f.NearestN, 0), len(known))
	order, rest := slices.Clone(known[:n]), known[n:]
	for _, name := range f.Listed() {
		if slices.Contains(rest, name) {
			order = append(order, name)
		}
	}
	return order
}

// Listed returns the datacenters that f selects by name, in the configured order.
func (f *Failover) Listed() []string {
	names := slices.Clone(f.Datacenters)
	for _, t := range f.Targets {
		if t.Peer == "" {
			names = append(names, t.Datacenter)
		}
	}
	return slices.DeleteFunc(names, func(name string) bool { return name == "" })
}
