// Package overview computes what needs attention in a datacenter, for "muster status" and the Web UI: the causes
// of unavailable instances, the services that they affect, and the latest changes.
//
// Only services whose [health.ServiceSummary] shows a problem are read in detail. [health.Distribute] decides
// which of their instances are available. Times are in Unix milliseconds.
package overview

// Query asks for a *[Report].
type Query struct {
	// All includes healthy services, and raises the limits of the lists.
	All bool `codec:"All"`
	// OnlyPassing makes instances with warnings unavailable. Servers before 0.9 ignore it.
	OnlyPassing bool `codec:"OnlyPassing,omitempty"`
}

// Report describes the nodes and services that a caller may read. Causes, Services and Changes are never nil.
type Report struct {
	// Restricted is set if the caller may not read all nodes and services, whether or not any are hidden.
	Restricted bool   `codec:"Restricted"`
	Servers    Agents `codec:"Servers"`
	Clients    Agents `codec:"Clients"`
	Totals     Totals `codec:"Totals"`
	// Causes and Services are ordered worst first, and Changes newest first.
	Causes   []Cause   `codec:"Causes"`
	Services []Service `codec:"Services"`
	Changes  []Change  `codec:"Changes"`
	// HistoryBegins is the time from which all changes are known, or zero.
	HistoryBegins int64 `codec:"HistoryBegins"`
	// Servers before 0.8 omit the following. Removed is ordered like [Removals.List].
	Removed      []Removal     `codec:"Removed,omitempty"`
	AbsentDrains []AbsentDrain `codec:"AbsentDrains,omitempty"`
	// Starts is for [Report.At]. The other fields count these instances as failing.
	Starts []Start `codec:"Starts,omitempty"`
}

// Agents counts servers or client agents, and names some of the failed ones.
type Agents struct {
	Total  int      `codec:"Total"`
	Alive  int      `codec:"Alive"`
	Failed []string `codec:"Failed"`
}

// Add counts an agent.
func (a *Agents) Add(name string, alive bool) {
	a.Total++
	if alive {
		a.Alive++
	} else if len(a.Failed) < maxNames {
		a.Failed = append(a.Failed, cut(name))
	}
}

// Totals are not affected by the limits of the lists.
type Totals struct {
	Nodes     int `codec:"Nodes"`
	Services  int `codec:"Services"`
	Instances int `codec:"Instances"`
	// Available counts instances, and Failing those whose cause is [Critical].
	Available int `codec:"Available"`
	Failing   int `codec:"Failing"`
	// Warned counts the instances whose cause is [Warning]. Servers before 0.9 omit it.
	Warned int `codec:"Warned,omitempty"`
	// Attention counts the services with an instance that is unavailable or has a warning, and Down those that get
	// no traffic.
	Attention int `codec:"Attention"`
	Down      int `codec:"Down"`
	Causes    int `codec:"Causes"`
}

// Service counts the instances of a service. Available omits those that get traffic only because it fails open.
type Service struct {
	Name      string `codec:"Name"`
	Total     int    `codec:"Total"`
	Available int    `codec:"Available"`
	Critical  int    `codec:"Critical"`
	Warning   int    `codec:"Warning"`
	Drained   int    `codec:"Drained"`
	Canaries  int    `codec:"Canaries"`
	FailOpen  bool   `codec:"FailOpen"`
	// Causes holds the first positions in [Report.Causes] that affect the service.
	Causes []int `codec:"Causes"`
}

func (s *Service) needsAttention() bool { return s.Available < s.Total || s.Warning > 0 }

// lost returns the share of the instances that are unavailable.
func (s *Service) lost() float64 { return float64(s.Total-s.Available) / float64(s.Total) }

// Kind classifies a cause or a change.
type Kind string

// The kinds of both causes and changes.
const (
	NodeFailed      Kind = "node-failed"
	NodeMaintenance Kind = "node-maintenance"
	NodeDrain       Kind = "node-drain"
	NodeCheck       Kind = "node-check"
	Maintenance     Kind = "maintenance"
	Drain           Kind = "drain"
	Policy          Kind = "policy"
	Check           Kind = "check"
)

// starting is the kind of a cause whose instances await their first check result.
const starting Kind = "starting"

// The kinds of changes only.
const (
	NodeJoined   Kind = "node-joined"
	NodeRemoved  Kind = "node-removed"
	Registered   Kind = "registered"
	Updated      Kind = "updated"
	Deregistered Kind = "deregistered"
)

// Severity grades a cause or a change.
type Severity string

// The severities. Only changes have the last two.
const (
	Critical Severity = "critical"
	Planned  Severity = "planned" // a drain, maintenance mode or a start
	Warning  Severity = "warning" // the instances are still available
	OK       Severity = "ok"
	Info     Severity = "info"
)

// Cause is one reason why instances need attention. Each instance counts for at most one.
type Cause struct {
	Kind     Kind     `codec:"Kind"`
	Severity Severity `codec:"Severity"`
	// Service is empty if the cause concerns whole nodes.
	Service string `codec:"Service" json:",omitempty"`
	// Text is a phrase for people, which may change between releases.
	Text string `codec:"Text"`
	// Check and Output are those of one of the checks. For a drain or maintenance mode, Output is the reason.
	Check  string `codec:"Check" json:",omitempty"`
	Output string `codec:"Output" json:",omitempty"`
	// Since and Latest are the first and the last onset among the nodes or instances. Zero means that it precedes
	// the history.
	Since  int64 `codec:"Since"`
	Latest int64 `codec:"Latest"`
	// Instances counts the affected instances, including Canaries.
	Instances int `codec:"Instances"`
	Canaries  int `codec:"Canaries"`
	// Nodes and Services list some of the affected ones, the latter worst first.
	NodeCount    int        `codec:"NodeCount"`
	Nodes        []string   `codec:"Nodes"`
	ServiceCount int        `codec:"ServiceCount"`
	Services     []Affected `codec:"Services"`
}

// Affected is a service of a [Cause], which accounts for Affected of its instances.
type Affected struct {
	Name      string `codec:"Name"`
	Affected  int    `codec:"Affected"`
	Available int    `codec:"Available"`
	Total     int    `codec:"Total"`
	FailOpen  bool   `codec:"FailOpen" json:",omitempty"`
}

// Change is a change to Count instances or nodes. Its time, names and output are those of the latest one.
type Change struct {
	Time     int64    `codec:"Time"`
	Kind     Kind     `codec:"Kind"`
	Severity Severity `codec:"Severity"`
	// Service is empty for a change to nodes, and Node for one to a traffic policy.
	Service   string `codec:"Service" json:",omitempty"`
	Node      string `codec:"Node" json:",omitempty"`
	ServiceID string `codec:"ServiceID" json:",omitempty"`
	// Text and Output are as in [Cause].
	Text   string `codec:"Text"`
	Output string `codec:"Output" json:",omitempty"`
	Count  int    `codec:"Count"`
}

// limits holds the lengths of the lists of a report.
type limits struct{ causes, services, changes int }

func (q *Query) limits() limits {
	if q.All {
		return limits{causes: 1000, services: 10_000, changes: 100}
	}
	return limits{causes: 50, services: 100, changes: 20}
}
