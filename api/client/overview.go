package client

import (
	"context"
	"encoding/json"
	"net/url"
	"time"
)

// Overview reports what needs attention in the datacenter, as "muster status" does. It works
// without a leader. If all is true, the result includes healthy services, and its lists have higher
// length limits.
func (c *Client) Overview(ctx context.Context, all bool) (*Overview, error) {
	r := get("/v1/health/overview")
	if all {
		r.query = url.Values{"all": {""}}
	}
	raw, err := fetch[json.RawMessage](ctx, c, r)
	if err != nil {
		return nil, err
	}
	o := &Overview{Raw: *raw}
	if err := decode(o.Raw, o); err != nil {
		return nil, err
	}
	return o, nil
}

// Overview describes the health of the nodes and services that the token may read. An instance
// counts as available if the agent's DNS would return it. A failing instance that DNS returns only
// because its service fails open does not count. The texts are meant for people, and may change
// between releases.
type Overview struct {
	Datacenter  string
	KnownLeader bool
	// LastContactSeconds is the length of time during which the responding server may have missed
	// changes.
	LastContactSeconds int
	// Held is the number of instances that the agent keeps in its discovery results although the
	// servers have lost them. The other fields do not include these instances.
	Held int
	// Restricted is set if the token may not read all nodes and services. Limited is always false.
	Restricted, Limited bool
	Servers, Clients    AgentCount
	Totals              OverviewTotals
	// Causes and Services are ordered worst first, and Changes newest first. Their lengths are limited.
	Causes   []Cause
	Services []ServiceCount
	Changes  []RecentChange
	// HistoryBegins is the time since which the responding server remembers all changes. It may be
	// nil.
	HistoryBegins *time.Time
	// Removed lists the services that lost their last instance within the past hour. AbsentDrains
	// lists the drains whose target is not in the catalog. The lengths of both lists are limited.
	Removed      []RemovedService
	AbsentDrains []AbsentDrain
	// Raw is the response, including any fields of newer releases.
	Raw json.RawMessage `json:"-"`
}

// RemovedService is a service that has lost its last instance. That instance was on Node.
type RemovedService struct {
	Service, Node string
	// Tag is set if only this tag of the service has lost its last instance.
	Tag  string `json:",omitempty"`
	Time time.Time
	// Lost is true if the last instance was removed together with its node, or while it was
	// failing.
	Lost bool
	// Failed is true if the last instance was removed while it was failing.
	Failed bool
}

// AbsentDrain is a drain whose target is not in the catalog. The target is a node, or one instance
// if ServiceID is set.
type AbsentDrain struct{ Node, ServiceID, Reason string }

// AgentCount counts servers or client agents, and names some of the failed ones.
type AgentCount struct {
	Total, Alive int
	Failed       []string
}

// OverviewTotals holds counts for the whole overview. They are complete even if the overview's
// lists were truncated.
type OverviewTotals struct {
	Nodes, Services, Instances int
	// Available, Failing and Warned count the instances that are available, that have a critical
	// [Cause], and that have a warning.
	Available, Failing, Warned int
	// Attention counts the services that have an unavailable instance or an instance with a
	// warning. Down counts the services that get no traffic.
	Attention, Down int
	Causes          int
}

// Cause is one reason why instances need attention.
type Cause struct {
	// Severity is "critical", "planned" or "warning". Service is empty if the cause concerns whole nodes.
	Kind, Severity, Service, Text string
	// Check and Output are the name and the output of one of the affected checks. For a drain or
	// for maintenance mode, Output is the reason that the operator gave.
	Check, Output string
	// Since and Latest are when the first and the most recent of the affected instances developed
	// the problem. A time is nil if it is older than the server's history.
	Since, Latest       *time.Time
	Instances, Canaries int
	// NodeCount and ServiceCount are the numbers of affected nodes and services. Nodes and Services
	// list some of them. Services is ordered worst first.
	NodeCount, ServiceCount int
	Nodes                   []string
	Services                []AffectedService
}

// AffectedService is a service that a [Cause] affects. Affected is the number of the service's
// instances that have this cause.
type AffectedService struct {
	Name                       string
	Affected, Available, Total int
	FailOpen                   bool
}

// ServiceCount counts the instances of a service by state. Canaries counts the instances that match
// a traffic rule with a percentage below 50%.
type ServiceCount struct {
	Name                                                   string
	Total, Available, Critical, Warning, Drained, Canaries int
	FailOpen                                               bool
	// Causes lists the causes that affect the service, as positions in [Overview.Causes].
	Causes []int
}

// RecentChange groups the same kind of change to Count instances or nodes. The time, the names and
// the output describe the latest of those changes.
type RecentChange struct {
	Time                     time.Time
	Kind, Severity           string
	Service, Node, ServiceID string
	Text, Output             string
	Count                    int
}
