package health

import (
	"maps"

	"github.com/muster-sd/muster/catalog"
)

// Tally holds the instance counts of each service and node, from which [Table.Summarize] builds a
// [Summary]. It is immutable.
type Tally struct {
	services []catalog.Derived[*serviceTally]
	// nodes holds the counts of each node that has instances, by node name. The Name, Address and
	// Status fields are not set.
	nodes map[string]NodeSummary
}

type serviceTally struct {
	summary   ServiceSummary
	instances []talliedInstance
}

type talliedInstance struct {
	service                    *catalog.Service
	node                       string
	status                     Status
	drained, withDrain, canary bool
	inMaintenance              bool
}

// Tally counts the instances in t and c. old is the tally of another version of the tables, or nil.
// Its counts are reused, so that only the services that differ between the two versions are read.
func (t Table) Tally(c catalog.Table, old *Tally) *Tally {
	next := &Tally{nodes: map[string]NodeSummary{}}
	if old != nil {
		next.services, next.nodes = old.services, maps.Clone(old.nodes)
	}
	var dropped []*serviceTally
	next.services, dropped = catalog.Derive(c, next.services, func(service string) *serviceTally {
		s := t.tallyService(c, service)
		next.countOnNodes(s, 1)
		return s
	})
	for _, s := range dropped {
		next.countOnNodes(s, -1)
	}
	return next
}

// countOnNodes adds the instances of a service to their nodes, or subtracts them if sign is -1.
func (t *Tally) countOnNodes(s *serviceTally, sign int) {
	for _, i := range s.instances {
		n := t.nodes[i.node]
		if n.add(i, sign); n == (NodeSummary{}) {
			delete(t.nodes, i.node)
		} else {
			t.nodes[i.node] = n
		}
	}
}

func (t Table) tallyService(c catalog.Table, service string) *serviceTally {
	entries, _ := t.join(c, &ServiceQuery{Service: service}, nil)
	traffic := t.traffic(service)
	if traffic.policy != nil && traffic.policy.MinHealthyPercent > 0 {
		traffic = traffic.withFailOpen(entries)
	}
	instances := make([]talliedInstance, len(entries))
	for n := range entries {
		e := &entries[n]
		drained := traffic.drained(e.Service)
		instances[n] = talliedInstance{
			service: e.Service, node: e.Node.Name, status: e.countedStatus(), inMaintenance: e.InMaintenance(),
			drained: drained, withDrain: t.drains.of(e.Service) != nil, canary: !drained && isCanaryShare(traffic.policy.shareOf(e.Service)),
		}
	}
	return newServiceTally(instances, traffic.failOpen)
}

func newServiceTally(instances []talliedInstance, failOpen bool) *serviceTally {
	s := &serviceTally{ServiceSummary{FailOpen: failOpen}, instances}
	named := catalog.TagsOf(func(yield func(*catalog.Service) bool) {
		for _, i := range instances {
			if !yield(i.service) {
				return
			}
		}
	})
	if len(named) > 0 {
		s.summary.Name, s.summary.Tags = named[0].Name, named[0].Tags
	}
	for _, i := range instances {
		s.summary.add(i)
	}
	return s
}

func (s *ServiceSummary) add(i talliedInstance) {
	s.Counts.add(i.status, 1)
	if i.drained {
		s.Drained++
	}
	if i.drained && i.status == Critical {
		s.DrainedCritical++
	}
	if i.withDrain {
		s.WithDrain++
	}
	if i.canary {
		s.Canaries++
	}
}

func (n *NodeSummary) add(i talliedInstance, sign int) {
	n.Counts.add(i.status, sign)
	if i.drained {
		n.Drained += sign
	}
	if i.drained && i.status == Critical {
		n.DrainedCritical += sign
	}
}
