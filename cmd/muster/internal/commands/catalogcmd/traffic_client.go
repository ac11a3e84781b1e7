package catalogcmd

import (
	"cmp"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"net/url"
	"strings"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/api/client"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/health"
)

// trafficClient reads the traffic policies of services, and the share of traffic that each instance
// gets.
type trafficClient struct {
	connection cli.Connection
	agent      *client.Client // set by connect
}

func (c *trafficClient) connect() (err error) {
	c.agent, err = c.connection.Muster()
	return err
}

func (c *trafficClient) Define(flags *flag.FlagSet) {
	c.connection.DefineServer(flags)
}

func getJSON(connection *cli.Connection, path string, result any) error {
	body, err := connection.Open(context.Background(), path, url.Values{})
	if err != nil {
		return err
	}
	defer body.Close()
	return json.NewDecoder(body).Decode(result)
}

// policy returns the traffic policy of a service, or an empty policy if the service has none.
func (c *trafficClient) policy(service string) (*client.TrafficPolicy, error) {
	p, err := c.agent.TrafficPolicy(context.Background(), service)
	if err != nil {
		return nil, fmt.Errorf("cannot read the traffic policy of %q: %w", service, err)
	}
	return p, nil
}

// instances returns the instances of a service. The entries contain only the fields that are needed
// to match traffic rules and to print tables.
func (c *trafficClient) instances(service string) ([]health.Entry, error) {
	var found []api.ServiceEntry
	if err := getJSON(&c.connection, "/v1/health/service/"+url.PathEscape(service), &found); err != nil {
		return nil, fmt.Errorf("cannot read the instances of %q: %w", service, err)
	}
	entries := make([]health.Entry, len(found))
	for i, f := range found {
		s := &catalog.Service{Node: f.Node.Node, ID: f.Service.ID, Tags: f.Service.Tags}
		s.Locality = (*catalog.Locality)(f.Service.Locality)
		node := &catalog.Node{Locality: (*catalog.Locality)(f.Node.Locality)}
		entries[i] = health.Entry{Node: node, Service: s}
		for _, check := range f.Checks {
			if check.Type != health.TypeDrain {
				entries[i].Checks = append(entries[i].Checks, &health.Check{Status: health.Status(check.Status)})
			}
		}
	}
	return entries, nil
}

// failingOpen returns the set of services that are failing open. Its keys are in lower case,
// because the agent ignores the case of service names.
func (c *trafficClient) failingOpen() (map[string]bool, error) {
	var summary struct {
		Services []struct {
			Name     string
			FailOpen bool
		}
	}
	if err := getJSON(&c.connection, "/v1/health/summary", &summary); err != nil {
		return nil, fmt.Errorf("cannot read the health of the services: %w", err)
	}
	failing := map[string]bool{}
	for _, s := range summary.Services {
		failing[strings.ToLower(s.Name)] = s.FailOpen
	}
	return failing, nil
}

// trafficState is the traffic policy of a service, together with its effect on the instances.
type trafficState struct {
	policy    *health.TrafficPolicy
	shares    *client.Shares
	instances []instance
}

// instance is a service instance with its share of traffic. now is the share after the edit of the
// policy, if any, and before is the share without the edit.
type instance struct {
	*health.Entry
	now, before client.InstanceShare
}

// read returns the policy and shares of a service after the change that preview describes. If
// preview is nil, it returns the current policy and shares.
func (c *trafficClient) read(service string, preview *client.TrafficPreview) (*trafficState, error) {
	entries, err := c.instances(service)
	if err != nil {
		return nil, err
	}
	if preview != nil {
		return newTrafficState(preview.Policy, entries, &preview.Before, &preview.After), nil
	}
	policy, err := c.policy(service)
	if err != nil {
		return nil, err
	}
	shares, err := c.agent.Shares(context.Background(), service)
	if err != nil {
		return nil, fmt.Errorf("cannot read the shares of %q: %w", service, err)
	}
	return newTrafficState(policy, entries, shares, shares), nil
}

func newTrafficState(p *client.TrafficPolicy, entries []health.Entry, before, now *client.Shares) *trafficState {
	byID := func(s *client.Shares) map[[2]string]client.InstanceShare {
		m := make(map[[2]string]client.InstanceShare, len(s.Instances))
		for _, share := range s.Instances {
			m[[2]string{share.Node, share.ServiceID}] = share
		}
		return m
	}
	state, was, is := &trafficState{policy: toHealthPolicy(p), shares: now}, byID(before), byID(now)
	for i, e := range entries {
		id := [2]string{e.Service.Node, e.Service.ID}
		state.instances = append(state.instances, instance{&entries[i], is[id], was[id]})
	}
	return state
}

// toHealthPolicy converts a policy from the API's type to [health.TrafficPolicy], which has the
// methods for matching instances and ordering rules.
func toHealthPolicy(p *client.TrafficPolicy) *health.TrafficPolicy {
	out := &health.TrafficPolicy{
		Service: p.Service, MinHealthyPercent: p.MinHealthyPercent, PreferZone: p.PreferZone, MaxOverloadPercent: p.MaxOverloadPercent,
		WeightMeta: *cmp.Or(p.WeightMeta, new("")), WeightTag: *cmp.Or(p.WeightTag, new("")),
	}
	for _, r := range p.Weights {
		out.Weights = append(out.Weights, health.WeightRule(r))
	}
	return out
}
