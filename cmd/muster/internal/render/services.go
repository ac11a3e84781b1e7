package render

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/watch"
)

// statusFilters are the words of a service's filter.
var statusFilters = []string{api.HealthPassing, api.HealthWarning, api.HealthCritical, api.HealthMaint, api.HealthAny}

// parseService parses the arguments of the function "service".
func parseService(arguments []string) (q query, statuses []string, err error) {
	rest, filter, _ := strings.Cut(strings.Join(arguments, "|"), "|")
	rest, q.datacenter, _ = strings.Cut(rest, "@")
	if q.name = rest; strings.Contains(rest, ".") {
		q.tag, q.name, _ = strings.CutLast(rest, ".")
	}
	// consul-template has further options after those two characters.
	if q.name == "" || strings.ContainsAny(q.name+q.datacenter, "~?") {
		return q, nil, fmt.Errorf("%q must have the form [TAG.]NAME[@DATACENTER][|FILTER]", strings.Join(arguments, "|"))
	}
	for status := range strings.SplitSeq(cmp.Or(filter, api.HealthPassing), ",") {
		if status = strings.TrimSpace(status); !slices.Contains(statusFilters, status) {
			return q, nil, fmt.Errorf("the filter %q must be a list of %s", filter, strings.Join(statusFilters, ", "))
		}
		statuses = append(statuses, status)
	}
	q.kind, q.passing = watch.Service, slices.Equal(statuses, []string{api.HealthPassing})
	return q, statuses, nil
}

func (r *round) service(arguments ...string) (instances []Instance, err error) {
	q, statuses, err := parseService(arguments)
	if err != nil {
		return nil, err
	}
	found, err := r.data.get(r.ctx, q)
	if err != nil {
		return nil, err
	}
	largest := maxWeight
	for _, in := range found.instances {
		// The agent has applied the filter "passing". Evaluating the checks again would drop the
		// instances of a service that fails open.
		matches := q.passing || slices.Contains(statuses, api.HealthAny) || slices.Contains(statuses, in.Status) ||
			(in.failOpen && slices.Contains(statuses, api.HealthPassing))
		if matches && !in.drained {
			instances, largest = append(instances, in), max(largest, in.Weight)
		}
	}
	for i, in := range instances {
		instances[i].FullWeight = max(1, in.Weight)
		instances[i].Weight = max(1, int(math.Round(float64(in.Weight)*maxWeight/float64(largest))))
	}
	return instances, nil
}

func (r *round) services() ([]Service, error) {
	found, err := r.data.get(r.ctx, query{kind: watch.Services})
	if err != nil {
		return nil, err
	}
	// Most templates pass each name to "service", so one such name would fail every round.
	return slices.DeleteFunc(slices.Clone(found.services), func(s Service) bool {
		unusable := strings.ContainsAny(s.Name, "~?@|") || strings.HasSuffix(s.Name, ".")
		if unusable {
			r.log.once(warning, s.Name, fmt.Sprintf("Warning: omitting the service %q, because a template cannot query that name.", s.Name))
		}
		return unusable
	}), nil
}

func byTag(instances []Instance) map[string][]Instance {
	tagged := map[string][]Instance{}
	for _, in := range instances {
		for _, tag := range slices.Compact(slices.Sorted(slices.Values(in.Tags))) {
			tagged[tag] = append(tagged[tag], in)
		}
	}
	return tagged
}
