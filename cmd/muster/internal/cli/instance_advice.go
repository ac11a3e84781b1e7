package cli

import (
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/catalog/bridge"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/shared"
)

// WithInstanceAdvice replaces the agent's error for an instance that it does not have with the cause: the nodes
// that have the ID, or the instances of the service with that name. The first match is the message, and the others are
// advice. It returns other errors, and those whose cause is unknown, unchanged.
func WithInstanceAdvice(err error, client *api.Client, id string) error {
	if status, ok := errors.AsType[api.StatusError](err); !ok || status.Code != http.StatusNotFound {
		return err
	}
	own, elsewhere, named := findInstances(client, id)
	lines := own
	if len(own) > 0 {
		lines = slices.Concat(own, elsewhere) // either may be meant
	} else if lines = elsewhere; len(elsewhere) == 0 {
		lines = named
	}
	if len(lines) == 0 {
		return err
	}
	if more := len(lines) - maxAdvisedInstances; more > 0 {
		lines = append(lines[:maxAdvisedInstances], fmt.Sprintf("%d more instances match.", more))
	}
	cause, others, _ := strings.Cut(strings.Join(lines, "\n")+"\n", "\n")
	return WithAdvice(errors.New(cause), others)
}

// findInstances describes this agent's instances of the service named id, the instances in the catalog with that
// ID, and those with that name. Advice is optional, so it ignores errors.
func findInstances(client *api.Client, id string) (own, elsewhere, named []string) {
	local, _ := client.Agent().Services()
	for _, key := range slices.Sorted(maps.Keys(local)) {
		if s := local[key]; s.ID != id && strings.EqualFold(s.Service, id) {
			own = append(own, fmt.Sprintf("%q is the name of a service. This agent has its instance %q.", id, s.ID))
		}
	}
	// A filter cannot escape a quotation mark, but accepts backquotes.
	services, _, _ := client.Catalog().Services(&api.QueryOptions{Filter: fmt.Sprintf("ServiceID == %#q", id)})
	names := slices.Sorted(maps.Keys(services))
	if names = names[:min(len(names), maxAdvisedInstances)]; !slices.Contains(names, id) {
		names = append(names, id)
	}
	for _, name := range names {
		entries, _, _ := client.Health().Service(name, "", false, nil)
		for _, e := range entries {
			if e.Service.ID == id {
				elsewhere = append(elsewhere, fmt.Sprintf("%q is registered on the node %q%s.", id, e.Node.Node, nodeAdvice(e)))
			} else if name == id {
				named = append(named, fmt.Sprintf("%q is the name of a service. Its instance %q is on the node %q%s.", id, e.Service.ID, e.Node.Node, nodeAdvice(e)))
			}
		}
	}
	return own, elsewhere, named
}

// nodeAdvice says where an instance can be changed, as a clause that follows the name of its node.
func nodeAdvice(e *api.ServiceEntry) string {
	switch meta := e.Node.Meta; {
	case slices.ContainsFunc(e.Checks, func(c *api.HealthCheck) bool { return c.CheckID == health.SerfHealth }):
		return ": run this command there"
	case meta[shared.NodeMeta] != "":
		return ", which is shared: run this command at one of its servers"
	case meta[bridge.NodeMeta] != "":
		return ", which belongs to a bridge: change the instance at its source"
	}
	return ", which has no agent: use PUT /v1/catalog/deregister or /v1/catalog/register"
}
