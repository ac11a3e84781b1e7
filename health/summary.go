package health

import (
	"slices"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/internal/mvcc"
)

// SummaryQuery is the query for a health summary of all services and nodes. The result is a
// *[Summary].
type SummaryQuery struct{}

// Summary is a health summary of all services and nodes. Both lists are sorted by name.
type Summary struct {
	Services []ServiceSummary `codec:"Services"`
	Nodes    []NodeSummary    `codec:"Nodes"`
}

// Counts holds the number of instances with each status. An instance's status is the worst status
// of its own checks and its node's checks. An unknown status counts as a warning.
type Counts struct {
	Passing  int `codec:"Passing"`
	Warning  int `codec:"Warning"`
	Critical int `codec:"Critical"`
}

// ServiceSummary holds a service's distinct tags and the counts of its instances.
type ServiceSummary struct {
	Name   string   `codec:"Name"`
	Tags   []string `codec:"Tags"`
	Counts Counts   `codec:"Counts"`
	// Drained is the number of drained instances, which Counts includes.
	Drained  int  `codec:"Drained,omitempty"`
	FailOpen bool `codec:"FailOpen,omitempty"`
	// WithDrain is the number of drained instances that a [Drain] covers. The other drained
	// instances are drained by the service's policy.
	WithDrain int `codec:"WithDrain,omitempty"`
	// DrainedCritical counts the drained instances that are also critical.
	DrainedCritical int `codec:"DrainedCritical,omitempty"`
	// Canaries counts the instances for which [Entry.Canary] is true.
	Canaries int `codec:"Canaries,omitempty"`
}

// Available returns the number of instances that are neither critical nor drained. [Distribute]
// sends traffic to these instances, and to others only if the service fails open.
func (s *ServiceSummary) Available() int { return s.Counts.available(s.Drained - s.DrainedCritical) }

// NodeSummary describes the health of a node. Status is the worst status of its node-level checks,
// where an unknown status counts as a warning. Counts covers the instances on the node.
type NodeSummary struct {
	Name    string `codec:"Name"`
	Address string `codec:"Address"`
	Status  Status `codec:"Status"`
	Counts  Counts `codec:"Counts"`
	// Drained is the number of drained instances on the node, and DrainedCritical is how many of
	// those are also critical.
	Drained         int `codec:"Drained,omitempty"`
	DrainedCritical int `codec:"DrainedCritical,omitempty"`
}

// Available returns the number of instances on the node that are neither critical nor drained.
func (n *NodeSummary) Available() int { return n.Counts.available(n.Drained - n.DrainedCritical) }

// SummaryIndex returns the Raft index of the last change to anything that a [Summary] shows.
func (t Table) SummaryIndex(c catalog.Table, w *mvcc.Watch) uint64 {
	return max(t.Index(w), c.NodesIndex(w), t.mark(markTraffic, w))
}

// Summarize builds a summary from a tally, which must have been computed from t and c. seesNode and
// seesService report whether the caller may read a node or service, and nil allows all.
//
// If both are nil, Summarize reads no instances, so its cost depends only on the numbers of nodes
// and services.
func (t Table) Summarize(c catalog.Table, tally *Tally, seesNode, seesService func(name string) bool) *Summary {
	nodes, _ := c.Nodes(&catalog.Nodes{}, nil)
	out := &Summary{Services: make([]ServiceSummary, 0, len(tally.services)), Nodes: make([]NodeSummary, 0, len(nodes))}
	for _, n := range nodes {
		if seesNode == nil || seesNode(n.Name) {
			summary, own := tally.nodes[n.Name], Entry{Checks: t.owned(n.Name, "")}
			summary.Name, summary.Address, summary.Status = n.Name, n.Address, own.countedStatus()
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

// hideInstances returns a function that removes from a service's tally the instances that the
// caller may not read. That function also subtracts those instances from the counts in nodes, which
// lists the nodes that the caller may read. allNodes is set if that is every node.
func hideInstances(nodes []NodeSummary, allNodes bool, seesService func(name string) bool) func(*serviceTally) *serviceTally {
	byName := make(map[string]*NodeSummary, len(nodes))
	for i := range nodes {
		byName[nodes[i].Name] = &nodes[i]
	}
	return func(s *serviceTally) *serviceTally {
		seesFirst := seesService == nil || seesService(s.summary.Name)
		hidden := func(i talliedInstance) bool {
			sees := seesFirst
			// This instance has registered the service's name in another letter case than the
			// summary shows. Check the ACLs for the instance's own spelling.
			if seesService != nil && i.service.Name != s.summary.Name {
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

// available returns the number of instances that are neither critical nor drained. drained is the
// number of drained instances that are not critical.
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
