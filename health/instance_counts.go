package health

import "cmp"

// InstanceCounts holds the numbers of a service's instances by their state, for the metrics.
//
// Each instance counts once. Maintenance takes precedence over a drain, and both take precedence
// over the instance's checks. An operator can therefore stop a drained instance, or its host,
// without adding to the number of critical instances.
type InstanceCounts struct {
	Service string
	// Counts covers the instances that are neither in maintenance nor drained.
	Counts
	Maintenance, Drained int
}

func (c *InstanceCounts) total() int { return c.Passing + c.notPassing() }

func (c *InstanceCounts) notPassing() int { return c.Warning + c.Critical + c.Maintenance + c.Drained }

// MostDegradedFirst orders services by their share of critical instances, the largest first. With
// equal shares, the service with more instances that are not passing comes first.
func MostDegradedFirst(a, b InstanceCounts) int {
	byShare := cmp.Compare(b.Critical*a.total(), a.Critical*b.total())
	return cmp.Or(byShare, cmp.Compare(b.notPassing(), a.notPassing()))
}

func (c *InstanceCounts) count(i talliedInstance) {
	switch {
	case i.inMaintenance:
		c.Maintenance++
	case i.drained:
		c.Drained++
	default:
		c.add(i.status, 1)
	}
}

// InstanceCounts returns the counts of each service that has instances, sorted by name.
func (t *Tally) InstanceCounts() []InstanceCounts {
	all := make([]InstanceCounts, 0, len(t.services))
	for _, s := range t.services {
		counts := InstanceCounts{Service: s.Value.summary.Name}
		for _, instance := range s.Value.instances {
			counts.count(instance)
		}
		if counts.total() > 0 {
			all = append(all, counts)
		}
	}
	return all
}
