package catalogcmd

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/api/client"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/health"
)

// matchingDrains returns the existing drains that match s.target. An empty node or service name in
// the target matches any name.
func (s *drainSelector) matchingDrains() ([]client.DrainStatus, error) {
	drains, err := s.agent.Drains(context.Background())
	t := s.target
	return slices.DeleteFunc(drains, func(d client.DrainStatus) bool {
		return d.ServiceID != t.ServiceID || (t.Node != "" && !catalog.SameName(d.Node, t.Node)) || (t.Service != "" && !catalog.SameName(d.Service, t.Service))
	}), err
}

// servicesOfID returns the services that have a registered or drained instance with the target's
// ID.
func (s *drainSelector) servicesOfID() ([]string, error) {
	drains, err := s.matchingDrains()
	if err != nil {
		return nil, err
	}
	names := map[string]string{}
	add := func(name string) { names[strings.ToLower(name)] = name }
	for _, d := range drains {
		add(d.Service)
	}
	registered, err := servicesWithInstance(s.agent.Consul(), s.connection.QueryOptions(), s.target.Node, s.target.ServiceID)
	for _, name := range registered {
		add(name)
	}
	return slices.Sorted(maps.Values(names)), err
}

// servicesWithInstance returns the sorted names of the services that have an instance with the
// given ID. If node is not empty, it looks only at that node.
func servicesWithInstance(consul *api.Client, o *api.QueryOptions, node, id string) ([]string, error) {
	if node == "" {
		o.Filter = "ServiceID == " + filterString(id)
		services, _, err := consul.Catalog().Services(o)
		return slices.Sorted(maps.Keys(services)), err
	}
	found, _, err := consul.Catalog().Node(node, o)
	if found == nil || found.Services[id] == nil {
		return nil, err
	}
	return []string{found.Services[id].Service}, nil
}

// findService sets the service name of a target that was given only by its instance ID. It returns
// an error unless exactly one service has such an instance.
func (s *drainSelector) findService() error {
	id := s.target.ServiceID
	services, err := s.servicesOfID()
	switch {
	case err != nil:
		return explainFailure(fmt.Sprintf("find the service of instance %q", id), err)
	case len(services) > 1:
		return fmt.Errorf("%d services have an instance %q (%s); name the service as the last argument", len(services), id, cli.Printable(firstNames(services)))
	case len(services) == 1:
		s.target.Service = services[0]
		return nil
	}
	remedy := "check the ID, or name the service as the last argument"
	if meant := s.similarName(); meant != "" {
		remedy = fmt.Sprintf("did you mean %q?", meant)
	}
	return fmt.Errorf("no instance that the token may read has the ID %q; %s", id, remedy)
}

// similarName suggests a correction for a misspelled node name, service name or instance ID in
// s.target. It returns the similar name with which the target would match an existing drain, or ""
// if there is none.
func (s *drainSelector) similarName() string {
	drains, _ := s.agent.Drains(context.Background()) // ignore errors, because the suggestion is optional
	given := [...]string{s.target.Node, s.target.Service, s.target.ServiceID}
	var candidates [len(given)][]string
	for _, d := range drains {
		names, differing := [...]string{d.Node, d.Service, d.ServiceID}, []int{}
		for i := range given {
			if given[i] != "" && !catalog.SameName(given[i], names[i]) {
				differing = append(differing, i)
			}
		}
		switch {
		case (d.ServiceID == "") != (s.target.ServiceID == ""):
		case len(differing) == 0:
			return ""
		case len(differing) == 1:
			candidates[differing[0]] = append(candidates[differing[0]], names[differing[0]])
		}
	}
	for i, name := range given {
		if meant := cli.Closest(name, candidates[i]); meant != "" {
			return meant
		}
	}
	return ""
}

// noteOtherExclusions prints notes about the other mechanisms that currently take instances out of
// service discovery: traffic rules with weight 0, and maintenance mode. The notes are optional, so
// errors are ignored.
func (s *drainSelector) noteOtherExclusions(out io.Writer) {
	var services, maintained []string
	policies, _ := s.agent.TrafficPolicies(context.Background())
	for _, p := range policies {
		if slices.ContainsFunc(p.Weights, func(r client.WeightRule) bool { return health.WeightRule(r).Drains() }) {
			services = append(services, p.Service)
		}
	}
	if len(services) > 0 {
		fmt.Fprintf(out, "Note: traffic policies with a weight of 0: %s. See \"muster traffic show\".\n", cli.Printable(firstNames(services)))
	}
	checks, _, _ := s.agent.Consul().Health().State(api.HealthCritical, s.connection.QueryOptions())
	for _, c := range checks {
		if c.CheckID == health.NodeMaintenance {
			maintained = append(maintained, "node "+c.Node)
		} else if c.CheckID == health.ServiceMaintenancePrefix+c.ServiceID && c.Type != health.TypeDrain {
			maintained = append(maintained, c.ServiceID+" on "+c.Node)
		}
	}
	if len(maintained) > 0 {
		fmt.Fprintf(out, "Note: in maintenance mode: %s. See \"muster maint\".\n", cli.Printable(firstNames(maintained)))
	}
}
