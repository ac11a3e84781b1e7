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

// WithInstanceAdvice explains the agent's 404 error for an unknown service instance ID. The usual
// causes are that the instance is registered on another node, or that id is the name of a service
// rather than an instance ID.
//
// It looks for such instances, and returns an error that describes the first match, with the other
// matches as its advice. It returns err unchanged if err is not a 404 error or nothing matches.
func WithInstanceAdvice(err error, client *api.Client, id string) error {
	if status, ok := errors.AsType[api.StatusError](err); !ok || status.Code != http.StatusNotFound {
		return err
	}
	own, elsewhere, named := findInstances(client, id)
	lines := own
	if len(own) > 0 {
		lines = slices.Concat(own, elsewhere) // the user may have meant an instance of either kind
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

// findInstances returns one sentence for each instance that the user may have meant by id:
//
//   - own describes this agent's instances of the service that is named id.
//   - elsewhere describes the instances in the catalog whose ID is id.
//   - named describes the other instances in the catalog of the service that is named id.
//
// It ignores errors, because the advice is optional.
func findInstances(client *api.Client, id string) (own, elsewhere, named []string) {
	local, _ := client.Agent().Services()
	for _, key := range slices.Sorted(maps.Keys(local)) {
		if s := local[key]; s.ID != id && strings.EqualFold(s.Service, id) {
			own = append(own, fmt.Sprintf("%q is the name of a service. This agent has its instance %q.", id, s.ID))
		}
	}
	// The filter language has no escape for a quotation mark inside a string, but it accepts the
	// backquoted strings that %#q produces.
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

// nodeAdvice returns a clause that tells the user where the instance e can be changed. The caller
// appends it to the name of the instance's node.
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
