// Package overview computes what needs attention in a datacenter, for "muster status" and the Web UI: the causes
// of unavailable instances, the services that they affect, and the latest changes.
//
// Only services whose [health.ServiceSummary] shows a problem are read in detail. [health.Distribute] decides
// which of their instances are available. Times are in Unix milliseconds.
package overview

// Query is the request for a health overview. Its result is a *[Report].
type Query struct {
	// All includes healthy services, and raises the limits of the lists.
	All bool `codec:"All"`
	// OnlyPassing makes instances with warnings unavailable.
	OnlyPassing bool `codec:"OnlyPassing,omitempty"`
}

// Report is the health overview of a datacenter. It covers only the nodes and services that the
// caller may read. Causes, Services and Changes are never nil.
type Report struct {
	// Restricted is set if the caller's token does not allow reading all nodes and services. It is
	// set even if the token happens to hide nothing.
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
	// Removed lists the services that have recently lost their last instance, in the order of
	// [Removals.List].
	Removed      []Removal     `codec:"Removed,omitempty"`
	AbsentDrains []AbsentDrain `codec:"AbsentDrains,omitempty"`
	// Starts lists the instances that are waiting for their first check result. The other fields
	// count these instances as failing, until [Report.At] reclassifies those whose result is not
	// yet overdue.
	Starts []Start `codec:"Starts,omitempty"`
}

// Agents counts servers or client agents, and names some of the failed ones.
type Agents struct {
	Total  int      `codec:"Total"`
	Alive  int      `codec:"Alive"`
	Failed []string `codec:"Failed"`
}

// Add counts one agent. If the agent is not alive, Add also lists its name in Failed, up to
// maxNames names.
func (a *Agents) Add(name string, alive bool) {
	a.Total++
	if alive {
		a.Alive++
	} else if len(a.Failed) < maxNames {
		a.Failed = append(a.Failed, truncate(name))
	}
}

// Totals holds the overall counts of a report. The counts are complete even if the report's lists
// are truncated.
type Totals struct {
	Nodes     int `codec:"Nodes"`
	Services  int `codec:"Services"`
	Instances int `codec:"Instances"`
	// Available is the number of available instances. Failing is the number of instances whose
	// cause has the severity [Critical].
	Available int `codec:"Available"`
	Failing   int `codec:"Failing"`
	// Warned is the number of instances whose cause has the severity [Warning].
	Warned int `codec:"Warned,omitempty"`
	// Attention is the number of services with an instance that is unavailable or has a warning.
	// Down is the number of services of which no instance gets traffic.
	Attention int `codec:"Attention"`
	Down      int `codec:"Down"`
	Causes    int `codec:"Causes"`
}

// Service counts the instances of a service by their state. If the service fails open, its failing
// instances get traffic, but still do not count as Available.
type Service struct {
	Name      string `codec:"Name"`
	Total     int    `codec:"Total"`
	Available int    `codec:"Available"`
	Critical  int    `codec:"Critical"`
	Warning   int    `codec:"Warning"`
	Drained   int    `codec:"Drained"`
	Canaries  int    `codec:"Canaries"`
	FailOpen  bool   `codec:"FailOpen"`
	// Causes holds the indexes in [Report.Causes] of the causes that affect this service, up to
	// maxNames of them.
	Causes []int `codec:"Causes"`
}

func (s *Service) needsAttention() bool { return s.Available < s.Total || s.Warning > 0 }

// lost returns the fraction of the service's instances that are unavailable.
func (s *Service) lost() float64 { return float64(s.Total-s.Available) / float64(s.Total) }

// Kind classifies a cause or a change.
type Kind string

// The kinds that both a [Cause] and a [Change] can have.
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

// The kinds that only a [Change] can have.
const (
	NodeJoined   Kind = "node-joined"
	NodeRemoved  Kind = "node-removed"
	Registered   Kind = "registered"
	Updated      Kind = "updated"
	Deregistered Kind = "deregistered"
)

// Severity grades a cause or a change.
type Severity string

// The severities. OK and Info occur only in a [Change].
const (
	Critical Severity = "critical"
	Planned  Severity = "planned" // a drain, maintenance mode or a starting instance
	Warning  Severity = "warning" // the instances are still available
	OK       Severity = "ok"
	Info     Severity = "info"
)

// Cause is one reason why instances need attention, such as a failed node or a failing check. Each
// instance is counted under at most one cause.
type Cause struct {
	Kind     Kind     `codec:"Kind"`
	Severity Severity `codec:"Severity"`
	// Service is empty if the cause concerns whole nodes.
	Service string `codec:"Service" json:",omitempty"`
	// Text is a phrase for people, which may change between releases.
	Text string `codec:"Text"`
	// Check and Output are the name and the output of one affected check, as an example. For a
	// drain or maintenance mode, Output is the reason that the operator gave.
	Check  string `codec:"Check" json:",omitempty"`
	Output string `codec:"Output" json:",omitempty"`
	// Since is the time at which the problem began on the first affected node or instance, and
	// Latest the time at which it began on the last one. Zero means that the time is before the
	// start of the retained history.
	Since  int64 `codec:"Since"`
	Latest int64 `codec:"Latest"`
	// Instances counts the affected instances. Canaries counts those among them that are canaries.
	Instances int `codec:"Instances"`
	Canaries  int `codec:"Canaries"`
	// NodeCount and ServiceCount are the numbers of affected nodes and services. Nodes and Services
	// list up to maxNames of them. Services is ordered worst first.
	NodeCount    int        `codec:"NodeCount"`
	Nodes        []string   `codec:"Nodes"`
	ServiceCount int        `codec:"ServiceCount"`
	Services     []Affected `codec:"Services"`
}

// Affected describes one service that a [Cause] affects. Its field Affected is the number of the
// service's instances that are counted under that cause.
type Affected struct {
	Name      string `codec:"Name"`
	Affected  int    `codec:"Affected"`
	Available int    `codec:"Available"`
	Total     int    `codec:"Total"`
	FailOpen  bool   `codec:"FailOpen" json:",omitempty"`
}

// Change is a recent event, such as a registration or a failed check. Similar events are merged,
// and Count is the number of instances or nodes involved. The time, the names and the output come
// from the latest merged event.
type Change struct {
	Time     int64    `codec:"Time"`
	Kind     Kind     `codec:"Kind"`
	Severity Severity `codec:"Severity"`
	// Service is empty for a change to nodes. Node is empty for a change to a traffic policy.
	Service   string `codec:"Service" json:",omitempty"`
	Node      string `codec:"Node" json:",omitempty"`
	ServiceID string `codec:"ServiceID" json:",omitempty"`
	// Text is a phrase for people, which may change between releases. Output is the check's output,
	// or the reason that the operator gave for a drain or maintenance mode.
	Text   string `codec:"Text"`
	Output string `codec:"Output" json:",omitempty"`
	Count  int    `codec:"Count"`
}

// limits holds the maximum lengths of a report's lists.
type limits struct{ causes, services, changes int }

func (q *Query) limits() limits {
	if q.All {
		return limits{causes: 1000, services: 10_000, changes: 100}
	}
	return limits{causes: 50, services: 100, changes: 20}
}
