package health

import (
	"slices"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/kv/mvcc"
)

// SummaryQuery asks how all services and nodes are. The answer is a *[Summary].
type SummaryQuery struct{}

// Summary says how all services and nodes are, each ordered by name.
type Summary struct {
	Services []ServiceSummary `codec:"Services"`
	Nodes    []NodeSummary    `codec:"Nodes"`
}

// Counts are instances by the worst status of the checks that count for them.
type Counts struct {
	Passing  int `codec:"Passing"`
	Warning  int `codec:"Warning"`
	Critical int `codec:"Critical"`
}

// ServiceSummary is a service with its distinct tags and its instances.
type ServiceSummary struct {
	Name   string   `codec:"Name"`
	Tags   []string `codec:"Tags"`
	Counts Counts   `codec:"Counts"`
	// Drained is the number of drained instances, which Counts includes.
	Drained  int  `codec:"Drained,omitempty"`
	FailOpen bool `codec:"FailOpen,omitempty"`
	// WithDrain counts the drained instances that a [Drain] selects. The policy drains the others.
	WithDrain int `codec:"WithDrain,omitempty"`
	// DrainedCritical counts the drained instances that are also critical. Servers before 0.7 omit it.
	DrainedCritical int `codec:"DrainedCritical,omitempty"`
	// Canaries counts the instances for which [Entry.Canary] is true.
	Canaries int `codec:"Canaries,omitempty"`
}

// Available returns the number of instances that are neither critical nor drained. These are the ones that
// [Distribute] uses, unless the service fails open. With a server before 0.7, it is a lower bound.
func (s *ServiceSummary) Available() int { return s.Counts.available(s.Drained - s.DrainedCritical) }

// NodeSummary is a node, the worst status of its own checks, and the instances on it.
type NodeSummary struct {
	Name    string `codec:"Name"`
	Address string `codec:"Address"`
	Status  Status `codec:"Status"`
	Counts  Counts `codec:"Counts"`
	// Drained and DrainedCritical are as in [ServiceSummary]. Servers before 0.7 omit both.
	Drained         int `codec:"Drained,omitempty"`
	DrainedCritical int `codec:"DrainedCritical,omitempty"`
}

// Available returns the number of instances on the node that are neither critical nor drained.
func (n *NodeSummary) Available() int { return n.Counts.available(n.Drained - n.DrainedCritical) }

// SummaryIndex is the index of the last change of anything that a [Summary] shows.
func (t Table) SummaryIndex(c catalog.Table, w *mvcc.Watch) uint64 {
	return max(t.Index(w), c.NodesIndex(w), t.mark(markTraffic, w))
}

// Summary returns the result of a [SummaryQuery] over the nodes and services that may be
// seen. It reads every instance; see [Tally].
func (t Table) Summary(c catalog.Table, seesNode, seesService func(name string) bool, w *mvcc.Watch) (*Summary, uint64) {
	return t.Summarize(c, t.Tally(c, nil), seesNode, seesService), t.SummaryIndex(c, w)
}

// Summarize returns the summary of the nodes and services that may be seen, from the tally of the same tables. A nil
// function accepts every name. If both are nil, it takes time in proportion to the result.
func (t Table) Summarize(c catalog.Table, tally *Tally, seesNode, seesService func(name string) bool) *Summary {
	nodes, _ := c.Nodes(&catalog.Nodes{}, nil)
	out := &Summary{Services: make([]ServiceSummary, 0, len(tally.services)), Nodes: make([]NodeSummary, 0, len(nodes))}
	for _, n := range nodes {
		if seesNode == nil || seesNode(n.Name) {
			summary, own := tally.nodes[n.Name], Entry{Checks: t.owned(n.Name, "")}
			summary.Name, summary.Address, summary.Status = n.Name, n.Address, own.Worst()
			out.Nodes = append(out.Nodes, summary)
		}
	}
	visible := func(s *serviceTally) *serviceTally { return s }
	if seesNode != nil || seesService != nil {
		visible = hideInstances(out.Nodes, len(out.Nodes) == len(nodes), seesService)
	}
	for _, s := range tally.services {
		if shown := visible(s.Value); len(shown.instances) > 0 {
			out.Services = append(out.Services, shown.summary)
		}
	}
	return out
}

// hideInstances returns a function that leaves only the instances that may be seen, and subtracts the others from
// the visible nodes.
func hideInstances(nodes []NodeSummary, allNodes bool, seesService func(name string) bool) func(*serviceTally) *serviceTally {
	byName := make(map[string]*NodeSummary, len(nodes))
	for i := range nodes {
		byName[nodes[i].Name] = &nodes[i]
	}
	return func(s *serviceTally) *serviceTally {
		seesFirst := seesService == nil || seesService(s.summary.Name)
		hidden := func(i talliedInstance) bool {
			sees := seesFirst
			if seesService != nil && i.service.Name != s.summary.Name { // in another letter case
				sees = seesService(i.service.Name)
			}
			return !sees || (!allNodes && byName[i.node] == nil)
		}
		if !slices.ContainsFunc(s.instances, hidden) {
			return s
		}
		var shown []talliedInstance
		for _, i := range s.instances {
			if !hidden(i) {
				shown = append(shown, i)
			} else if n := byName[i.node]; n != nil {
				n.add(i, -1)
			}
		}
		return newServiceTally(shown, s.summary.FailOpen)
	}
}

// available subtracts the drained instances that are not critical from all that are not.
func (c Counts) available(drained int) int { return max(0, c.Passing+c.Warning-drained) }

func (c *Counts) add(s Status, n int) {
	switch s {
	case Critical:
		c.Critical += n
	case Warning:
		c.Warning += n
	default:
		c.Passing += n
	}
}
