package api

import (
	"net/http"
	"slices"
	"strings"

	"github.com/muster-sd/muster/health"
)

// localHealth is the health of an instance that is registered with this agent, as the endpoints
// under /v1/agent/health/service return it.
type localHealth struct {
	AggregatedStatus string
	Service          *agentServiceShape
	Checks           lazyList[*localHealthCheck]
}

// localHealthCheck is the JSON form of a check in a [localHealth]. It has the format that Consul's
// Go client library encodes, which differs from the format of the other endpoints.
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

// localHealthDefinition is the Definition of a [localHealthCheck]. It always holds zero values,
// because these endpoints do not report how a check is run.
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

// maintenance is the aggregated status of an instance that is in maintenance mode, or whose node
// is.
const maintenance = "maintenance"

// aggregateHealth returns the health of an instance. The aggregated status is the worst status
// among the instance's checks, unless the instance or its node is in maintenance mode.
func aggregateHealth(e health.Entry, dc string) *localHealth {
	out := &localHealth{Service: newAgentService(e.Service, dc)}
	out.Checks = lazily(e.Checks, newLocalHealthCheck, nil)
	out.AggregatedStatus = string(e.Worst())
	if e.InMaintenance() {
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

// severity ranks an aggregated status. A higher number is a worse status.
func severity(status string) int {
	return slices.Index([]string{string(health.Passing), string(health.Warning), string(health.Critical), maintenance}, status)
}

// healthStatusCode returns the HTTP status that reports an aggregated status to a load balancer.
func healthStatusCode(status string) int {
	switch status {
	case string(health.Passing):
		return http.StatusOK
	case string(health.Warning):
		return http.StatusTooManyRequests
	}
	return http.StatusServiceUnavailable
}

// agentHealthByID returns the health of one instance that is registered with this agent.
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

// agentHealthByName returns the health of all instances of a service that are registered with this
// agent. The least healthy instance determines the HTTP status.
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

// checkedInstances is like [Local.Instances], but first waits for the check results that are still
// missing after the agent's start. Otherwise a load balancer would mistake the initial status of a
// check for a failure.
func checkedInstances(c *call, id, name string) []health.Entry {
	c.h.Local.AwaitChecks(c.r.Context(), id, name)
	return c.h.Local.Instances(id, name)
}

// healthResponse returns the response of an agent health endpoint. The body is value as JSON, or
// only reason if the client asks for plain text. reason is also sent in the X-Consul-Reason header.
func (c *call) healthResponse(status int, reason string, value any) any {
	c.w.Header().Set("X-Consul-Reason", reason)
	if c.value("format") == "text" || strings.HasPrefix(c.r.Header.Get("Accept"), "text/plain") {
		return plain{status, []byte(reason)}
	}
	return jsonWithStatus{status, value}
}
