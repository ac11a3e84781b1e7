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
// seen.
func (t Table) Summary(c catalog.Table, seesNode, seesService func(name string) bool, w *mvcc.Watch) (*Summary, uint64) {
	index := t.SummaryIndex(c, w)
	out := &Summary{Services: []ServiceSummary{}, Nodes: []NodeSummary{}}
	nodes, _ := c.Nodes(&catalog.Nodes{}, nil)
	places := make(map[string]int, len(nodes))
	for _, n := range nodes {
		if seesNode(n.Name) {
			own := Entry{Checks: t.owned(n.Name, "")}
			places[n.Name] = len(out.Nodes)
			out.Nodes = append(out.Nodes, NodeSummary{Name: n.Name, Address: n.Address, Status: own.Worst()})
		}
	}
	instances, _ := c.Instances(&catalog.Instances{}, nil)
	var traffic Traffic
	for _, in := range instances {
		place, ok := places[in.Node.Name]
		if !ok || !seesService(in.Service.Name) {
			continue
		}
		own := Entry{Checks: t.owned(in.Node.Name, in.Service.ID)}
		status := worse(out.Nodes[place].Status, own.Worst())
		last := len(out.Services) - 1
		if last < 0 || fold(out.Services[last].Name) != fold(in.Service.Name) {
			traffic = t.availability(c, in.Service.Name)
			out.Services = append(out.Services, ServiceSummary{Name: in.Service.Name, Tags: []string{}, FailOpen: traffic.failOpen})
			last++
		}
		service := &out.Services[last]
		for _, tag := range in.Service.Tags {
			if !slices.Contains(service.Tags, tag) {
				service.Tags = append(service.Tags, tag)
			}
		}
		node := &out.Nodes[place]
		if traffic.drained(in.Service) {
			service.Drained++
			node.Drained++
			if status == Critical {
				service.DrainedCritical++
				node.DrainedCritical++
			}
		} else if traffic.policy.canary(in.Service) {
			service.Canaries++
		}
		if t.drains.of(in.Service) != nil {
			service.WithDrain++
		}
		service.Counts.add(status)
		node.Counts.add(status)
	}
	return out, index
}

// available subtracts the drained instances that are not critical from all that are not.
func (c Counts) available(drained int) int { return max(0, c.Passing+c.Warning-drained) }

func (c *Counts) add(s Status) {
	switch s {
	case Critical:
		c.Critical++
	case Warning:
		c.Warning++
	default:
		c.Passing++
	}
}

// worse returns the worse one of two statuses that affect health.
func worse(a, b Status) Status {
	if a == Critical || b == Critical {
		return Critical
	}
	if a == Warning || b == Warning {
		return Warning
	}
	return Passing
}
