package api

import "github.com/muster-sd/muster/health"

// summary is how all services and nodes are. Numbers are of instances, by the worst status of
// the checks that count for them.
type summary struct {
	Services []serviceSummary
	Nodes    []nodeSummary
}

type serviceSummary struct {
	Name                       string
	Tags                       []string
	Passing, Warning, Critical int
	// Available counts the instances that are neither critical nor drained.
	Available         int
	Drained, Canaries int  `json:",omitempty"`
	FailOpen          bool `json:",omitempty"`
}

// nodeSummary has the worst status of the node's own checks beside its instances.
type nodeSummary struct {
	Name, Address, Status      string
	Passing, Warning, Critical int
	Available                  int
	Drained                    int `json:",omitempty"`
}

// healthSummary shows how all services and nodes are, in one answer that is small enough to
// be asked for again at every change.
func healthSummary(c *call) (any, error) {
	o, err := c.readOptions()
	if err != nil {
		return nil, err
	}
	found, meta, err := read[*health.Summary](c, o, &health.SummaryQuery{})
	if err != nil {
		return nil, err
	}
	c.setMeta(meta, true)
	return cacheable{meta, func() any {
		out := summary{make([]serviceSummary, len(found.Services)), make([]nodeSummary, len(found.Nodes))}
		for i, s := range found.Services {
			out.Services[i] = serviceSummary{s.Name, s.Tags, s.Counts.Passing, s.Counts.Warning, s.Counts.Critical, s.Available(), s.Drained, s.Canaries, s.FailOpen}
		}
		for i, n := range found.Nodes {
			out.Nodes[i] = nodeSummary{n.Name, n.Address, string(n.Status), n.Counts.Passing, n.Counts.Warning, n.Counts.Critical, n.Available(), n.Drained}
		}
		return out
	}}, nil
}
