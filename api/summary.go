package api

import "github.com/muster-sd/muster/health"

// summary is the response of /v1/health/summary: the health of all services and nodes. Its numbers
// count instances. Each instance is counted under the worst status among its own checks and its
// node's checks.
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

// nodeSummary counts the instances on one node. Status is the worst status among the node's own
// checks.
type nodeSummary struct {
	Name, Address, Status      string
	Passing, Warning, Critical int
	Available                  int
	Drained                    int `json:",omitempty"`
}

// healthSummary returns the health of all services and nodes. The response is small enough that a
// client can fetch it again after every change.
func healthSummary(c *call) (any, error) {
	found, meta, err := readAndSetMeta[*health.Summary](c, &health.SummaryQuery{}, true)
	if err != nil {
		return nil, err
	}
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
