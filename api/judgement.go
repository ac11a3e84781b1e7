package api

import (
	"context"
	"net/http"
	"slices"
	"strings"

	"github.com/muster-sd/muster/health"
)

// localHealth is what an agent thinks of one of its instances.
type localHealth struct {
	AggregatedStatus string
	Service          *agentServiceShape
	Checks           lazyList[*localHealthCheck]
}

// localHealthCheck is a check as it stands beside a judgement: in the form that the
// public client library writes, which is not that of the other endpoints.
type localHealthCheck struct {
	Node        string
	CheckID     string
	Name        string
	Status      string
	Notes       string
	Output      string
	ServiceID   string
	ServiceName string
	ServiceTags []string
	Type        string
	Definition  localHealthDefinition
	ExposedPort int
	CreateIndex uint64
	ModifyIndex uint64
}

// localHealthDefinition is always that of a check of which no more is told.
type localHealthDefinition struct {
	HTTP                           string
	Header                         map[string][]string
	Method                         string
	Body                           string
	TLSServerName                  string
	TLSSkipVerify                  bool
	TCP                            string
	TCPUseTLS                      bool
	UDP                            string
	GRPC                           string
	OSService                      string
	GRPCUseTLS                     bool
	Interval                       string
	Timeout                        string
	DeregisterCriticalServiceAfter string
}

// maintenance is the judgement on what has been taken out of service.
const maintenance = "maintenance"

// aggregateHealth sums up the checks that decide an instance's health.
func aggregateHealth(e health.Entry, dc string) *localHealth {
	out := &localHealth{Service: newAgentService(e.Service, dc)}
	inMaintenance := false
	for _, check := range e.Checks {
		inMaintenance = inMaintenance || check.ID == health.NodeMaintenance ||
			strings.HasPrefix(check.ID, health.ServiceMaintenancePrefix)
	}
	out.Checks = lazily(e.Checks, newLocalHealthCheck, nil)
	out.AggregatedStatus = string(e.Worst())
	if inMaintenance {
		out.AggregatedStatus = maintenance
	}
	return out
}

func newLocalHealthCheck(c *health.Check) *localHealthCheck {
	out := &localHealthCheck{Node: c.Node, CheckID: c.ID, Name: c.Name, Status: string(c.Status), Notes: c.Notes, Output: c.Output,
		ServiceID: c.ServiceID, ServiceName: c.ServiceName, ExposedPort: c.ExposedPort,
		Definition: localHealthDefinition{Interval: "0s", Timeout: "0s", DeregisterCriticalServiceAfter: "0s"}}
	if len(c.ServiceTags) > 0 {
		out.ServiceTags = c.ServiceTags
	}
	return out
}

// severity orders judgements from good to bad.
func severity(status string) int {
	return slices.Index([]string{string(health.Passing), string(health.Warning), string(health.Critical), maintenance}, status)
}

// healthStatusCode is the status by which load balancers tell a judgement.
func healthStatusCode(status string) int {
	switch status {
	case string(health.Passing):
		return http.StatusOK
	case string(health.Warning):
		return http.StatusTooManyRequests
	}
	return http.StatusServiceUnavailable
}

// agentHealthByID judges one instance.
func agentHealthByID(c *call) (any, error) {
	if c.rest == "" {
		return nil, refuse(http.StatusInternalServerError, "Missing serviceID")
	}
	if found := checkedInstances(c, c.rest, ""); len(found) > 0 {
		j := aggregateHealth(found[0], c.h.Config.Datacenter)
		return c.healthResponse(healthStatusCode(j.AggregatedStatus), j.AggregatedStatus, j), nil
	}
	unknown := &localHealth{AggregatedStatus: string(health.Critical)}
	return c.healthResponse(http.StatusNotFound, "ServiceId "+c.rest+" not found", unknown), nil
}

// agentHealthByName judges all instances of a service here; the worst decides
// the status.
func agentHealthByName(c *call) (any, error) {
	if c.rest == "" {
		return nil, refuse(http.StatusInternalServerError, "Missing service Name")
	}
	all := []*localHealth{}
	worst := string(health.Passing)
	for _, e := range checkedInstances(c, "", c.rest) {
		j := aggregateHealth(e, c.h.Config.Datacenter)
		all = append(all, j)
		if severity(j.AggregatedStatus) > severity(worst) {
			worst = j.AggregatedStatus
		}
	}
	if len(all) == 0 {
		return c.healthResponse(http.StatusNotFound, "ServiceName "+c.rest+" Not Found", all), nil
	}
	return c.healthResponse(healthStatusCode(worst), worst, all), nil
}

// startingLocal is a [Local] whose checks have no results for a moment after the agent's start.
type startingLocal interface {
	AwaitChecks(ctx context.Context, id, name string)
}

// checkedInstances is like [localInstances], but waits for those results. A load balancer would take the
// initial status of a check for a failure.
func checkedInstances(c *call, id, name string) []health.Entry {
	if starting, ok := c.h.Local.(startingLocal); ok {
		starting.AwaitChecks(c.r.Context(), id, name)
	}
	return localInstances(c.h.Local, id, name)
}

// indexedLocal is a [Local] that implements [localInstances] without listing all checks.
type indexedLocal interface {
	Instances(id, name string) []health.Entry
}

// localInstances returns the agent's instance with an ID or, if that is empty, those with a service name. Each has
// the checks of its node, and then its own.
func localInstances(l Local, id, name string) (found []health.Entry) {
	if indexed, ok := l.(indexedLocal); ok {
		return indexed.Instances(id, name)
	}
	owned := map[string][]*health.Check{}
	for _, c := range l.Checks() {
		owned[c.ServiceID] = append(owned[c.ServiceID], c)
	}
	for _, s := range l.Services() {
		if s.ID == id || (id == "" && s.Name == name) {
			found = append(found, health.Entry{Service: s, Checks: slices.Concat(owned[""], owned[s.ID])})
		}
	}
	return found
}

// healthResponse answers with a judgement as JSON, or as its word alone if the client
// wants text.
func (c *call) healthResponse(status int, reason string, value any) any {
	c.w.Header().Set("X-Consul-Reason", reason)
	if c.value("format") == "text" || strings.HasPrefix(c.r.Header.Get("Accept"), "text/plain") {
		return plain{status, []byte(reason)}
	}
	return jsonWithStatus{status, value}
}
