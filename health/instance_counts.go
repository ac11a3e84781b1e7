package health

// InstanceCounts holds the numbers of a service's instances by their state, for the metrics.
//
// Each instance counts once. An instance that an operator has taken out of service counts as in
// maintenance or, failing that, as drained, whatever its checks say. Stopping such an instance, or
// its host, is therefore no failure.
type InstanceCounts struct {
	Service string
	// Counts covers the instances that are neither in maintenance nor drained.
	Counts
	Maintenance, Drained int
}

// Total returns the number of the service's instances.
func (c *InstanceCounts) Total() int {
	return c.Passing + c.Warning + c.Critical + c.Maintenance + c.Drained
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
		if counts.Total() > 0 {
			all = append(all, counts)
		}
	}
	return all
}
