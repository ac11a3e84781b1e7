package client

import (
	"context"
	"encoding/json"
	"net/url"
	"time"
)

// Overview reports what needs attention in the datacenter, as "muster status" does. It needs no leader. With all, it
// includes healthy services, and its lists are longer. Agents before 0.7 respond with status 404.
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

// Overview describes the nodes and services that the token may read. An instance is available if the agent's DNS
// would return it, unless its service fails open. Texts are for people, and may change between releases.
type Overview struct {
	Datacenter  string
	KnownLeader bool
	// LastContactSeconds is for how long the responding server may have missed changes.
	LastContactSeconds int
	// Held counts the instances that the agent holds because the servers have lost them. The other fields omit them.
	Held int
	// Restricted is set if the token may not read all nodes and services. Limited is set if the servers are too old
	// to report causes and changes.
	Restricted, Limited bool
	Servers, Clients    AgentCount
	Totals              OverviewTotals
	// Causes and Services are ordered worst first, and Changes newest first. Their lengths are limited.
	Causes   []Cause
	Services []ServiceCount
	Changes  []RecentChange
	// HistoryBegins is the time from which all changes are known, or nil.
	HistoryBegins *time.Time
	// Removed has services that lost their last instance within the past hour, and AbsentDrains the drains whose target
	// is not in the catalog. Their lengths are limited. Agents and servers before 0.8 omit both.
	Removed      []RemovedService
	AbsentDrains []AbsentDrain
	// Raw is the response, including any fields of newer releases.
	Raw json.RawMessage `json:"-"`
}

// RemovedService is a service whose last instance was on Node.
type RemovedService struct {
	Service, Node string
	Time          time.Time
	// Lost is set if that instance went with its node, or while it was failing.
	Lost bool
	// Failed is set in the second case. Agents and servers before 0.9 omit it.
	Failed bool
}

// AbsentDrain is the drain of a node or, with ServiceID, of an instance.
type AbsentDrain struct{ Node, ServiceID, Reason string }

// AgentCount counts servers or client agents, and names some of the failed ones.
type AgentCount struct {
	Total, Alive int
	Failed       []string
}

// OverviewTotals are not affected by the limits of the lists.
type OverviewTotals struct {
	Nodes, Services, Instances int
	// Available counts instances, Failing those with a critical cause, and Warned those with a warning.
	Available, Failing, Warned int
	// Attention counts the services with an instance that is unavailable or has a warning, and Down those that get
	// no traffic.
	Attention, Down int
	Causes          int
}

// Cause is one reason why instances need attention.
type Cause struct {
	// Severity is "critical", "planned" or "warning". Service is empty if the cause concerns whole nodes.
	Kind, Severity, Service, Text string
	// Check and Output are those of one of the checks. For a drain or maintenance mode, Output is the reason.
	Check, Output string
	// Since and Latest are the first and the last onset, or nil if it precedes the history.
	Since, Latest       *time.Time
	Instances, Canaries int
	// Nodes and Services list some of the affected ones, the latter worst first.
	NodeCount, ServiceCount int
	Nodes                   []string
	Services                []AffectedService
}

// AffectedService is a service of a [Cause], which accounts for Affected of its instances.
type AffectedService struct {
	Name                       string
	Affected, Available, Total int
	FailOpen                   bool
}

// ServiceCount counts the instances of a service. Canaries match a percentage rule below 50%.
type ServiceCount struct {
	Name                                                   string
	Total, Available, Critical, Warning, Drained, Canaries int
	FailOpen                                               bool
	// Causes holds positions in [Overview.Causes].
	Causes []int
}

// RecentChange is a change to Count instances or nodes. Its time, names and output are those of the latest one.
type RecentChange struct {
	Time                     time.Time
	Kind, Severity           string
	Service, Node, ServiceID string
	Text, Output             string
	Count                    int
}
