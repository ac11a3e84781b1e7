package cli

import (
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/catalog/bridge"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/shared"
	"github.com/muster-sd/muster/internal/text/wording"
)

// WithInstanceAdvice explains the agent's 404 error for an unknown service instance ID. The usual
// causes are that the instance is registered on another node, or that id is the name of a service
// rather than an instance ID.
//
// It looks for such instances, and returns an error that names them. It returns err unchanged if
// err is not a 404 error or nothing matches.
func WithInstanceAdvice(err error, client *api.Client, id string) error {
	if status, ok := errors.AsType[api.StatusError](err); !ok || status.Code != http.StatusNotFound {
		return err
	}
	own, elsewhere, named := findInstances(client, id)
	var lines []string
	if len(own) > 0 {
		lines = append(lines, fmt.Sprintf("%q is the name of a service. This agent has its %s %s.", id, wording.Plural(len(own), "instance", "instances"), wording.List(own, maxAdvisedInstances)))
	}
	// Also name the other nodes that have an instance with this ID. The user may have meant one of
	// those, even if this agent has a service of that name.
	for _, group := range groupByAdvice(elsewhere) {
		var nodes []string
		for _, e := range group {
			nodes = append(nodes, strconv.Quote(e.Node.Node))
		}
		lines = append(lines, fmt.Sprintf("%q is registered on the %s %s%s.", id, wording.Plural(len(nodes), "node", "nodes"), wording.List(nodes, maxAdvisedInstances), nodeAdvice(group[0], len(group))))
	}
	if len(lines) == 0 {
		for _, group := range groupByAdvice(named) {
			lines = append(lines, describeInstances(group))
		}
		if len(lines) == 0 {
			return err
		}
		lines[0] = fmt.Sprintf("%q is the name of a service. %s", id, lines[0])
	}
	cause, others, _ := strings.Cut(strings.Join(lines, "\n")+"\n", "\n")
	return WithAdvice(errors.New(cause), others)
}

// findInstances returns the instances that the user may have meant by id:
//
//   - own has the quoted IDs of this agent's instances of the service that is named id.
//   - elsewhere has the instances in the catalog whose ID is id.
//   - named has the other instances in the catalog of the service that is named id.
//
// It ignores errors, because the advice is optional.
func findInstances(client *api.Client, id string) (own []string, elsewhere, named []*api.ServiceEntry) {
	local, _ := client.Agent().Services()
	for _, key := range slices.Sorted(maps.Keys(local)) {
		if s := local[key]; s.ID != id && strings.EqualFold(s.Service, id) {
			own = append(own, strconv.Quote(s.ID))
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
				elsewhere = append(elsewhere, e)
			} else if name == id {
				named = append(named, e)
			}
		}
	}
	return own, elsewhere, named
}

// groupByAdvice groups the instances whose nodes need the same advice.
func groupByAdvice(instances []*api.ServiceEntry) [][]*api.ServiceEntry {
	var groups [][]*api.ServiceEntry
	for _, e := range instances {
		i := slices.IndexFunc(groups, func(group []*api.ServiceEntry) bool { return nodeAdvice(group[0], 1) == nodeAdvice(e, 1) })
		if i < 0 {
			i = len(groups)
			groups = append(groups, nil)
		}
		groups[i] = append(groups[i], e)
	}
	return groups
}

// describeInstances returns a sentence that names the instances of one group and their nodes.
func describeInstances(group []*api.ServiceEntry) string {
	if len(group) == 1 {
		return fmt.Sprintf("Its instance %q is on the node %q%s.", group[0].Service.ID, group[0].Node.Node, nodeAdvice(group[0], 1))
	}
	var instances []string
	for _, e := range group {
		instances = append(instances, fmt.Sprintf("%q (node %q)", e.Service.ID, e.Node.Node))
	}
	return fmt.Sprintf("Its instances %s are on other nodes%s.", wording.List(instances, maxAdvisedInstances), nodeAdvice(group[0], len(group)))
}

// nodeAdvice returns a clause that tells the user where the instance e can be changed. The caller
// appends it to the names of count nodes that are of the same kind as the node of e.
func nodeAdvice(e *api.ServiceEntry, count int) string {
	switch meta := e.Node.Meta; {
	case slices.ContainsFunc(e.Checks, func(c *api.HealthCheck) bool { return c.CheckID == health.SerfHealth }):
		return ": run this command there"
	case meta[shared.NodeMeta] != "":
		return wording.Plural(count, ", which is shared: run this command at one of its servers", ", which are shared: run this command at one of their servers")
	case meta[bridge.NodeMeta] != "":
		return wording.Plural(count, ", which belongs to a bridge", ", which belong to bridges") + ": change the instance at its source"
	}
	return wording.Plural(count, ", which has", ", which have") + " no agent: use PUT /v1/catalog/deregister or /v1/catalog/register"
}
