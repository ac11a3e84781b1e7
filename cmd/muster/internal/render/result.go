package render

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/watch"
)

// result is the decoded response to a query. It is immutable, and has at most one of its lists.
type result struct {
	index    uint64
	hash     [sha256.Size]byte // of the response and of filtered
	filtered bool              // ACLs have removed entries

	instances []Instance
	services  []Service
	keys      []Pair
}

// Instance is an instance of a service as a template sees it. The manual lists the fields.
type Instance struct {
	ID, Name, Address  string
	Port               int
	Tags               []string
	ServiceMeta        map[string]string
	Node, NodeAddress  string
	NodeMeta           map[string]string
	Status             string
	Weights            api.AgentWeights
	Weight, FullWeight int

	drained, failOpen bool
}

// Service is an element of the function "services".
type Service struct {
	Name string
	Tags []string
}

// Pair is an element of the functions "ls" and "tree". Key is relative to the directory.
type Pair struct{ Key, Path, Value string }

func (r *result) isEmpty() bool { return len(r.instances)+len(r.services)+len(r.keys) == 0 }

// decode fills in the list for a type of watch.
func (r *result) decode(kind string, data []byte) (err error) {
	switch kind {
	case watch.Service:
		r.instances, err = decodeInstances(data)
	case watch.Services:
		var tags map[string][]string
		err = json.Unmarshal(data, &tags)
		for _, name := range slices.Sorted(maps.Keys(tags)) {
			r.services = append(r.services, Service{name, slices.Sorted(slices.Values(tags[name]))})
		}
	default:
		if kind == watch.Key {
			data = fmt.Appendf(nil, "[%s]", data)
		}
		var entries api.KVPairs
		err = json.Unmarshal(data, &entries)
		for _, e := range entries {
			if e != nil { // a missing key is null
				r.keys = append(r.keys, Pair{Path: e.Key, Value: string(e.Value)})
			}
		}
	}
	if err != nil {
		return fmt.Errorf("cannot decode the response: %w", err)
	}
	return nil
}

func decodeInstances(data []byte) ([]Instance, error) {
	var entries []struct {
		Node              api.Node
		Service           api.AgentService
		Checks            api.HealthChecks
		Drained, FailOpen bool
	}
	if err := json.Unmarshal(data, &entries); err != nil {
		return nil, err
	}
	instances := make([]Instance, len(entries))
	for i := range entries {
		e := &entries[i]
		in := Instance{
			ID: e.Service.ID, Name: e.Service.Service, Address: cmp.Or(e.Service.Address, e.Node.Address), Port: e.Service.Port,
			Tags: e.Service.Tags, ServiceMeta: e.Service.Meta, Node: e.Node.Node, NodeAddress: e.Node.Address, NodeMeta: e.Node.Meta,
			Status: cmp.Or(e.Checks.AggregatedStatus(), api.HealthCritical), Weights: e.Service.Weights, Weight: e.Service.Weights.Passing, drained: e.Drained, failOpen: e.FailOpen,
		}
		if in.Status == api.HealthWarning && !in.failOpen {
			in.Weight = in.Weights.Warning
		}
		instances[i] = in
	}
	slices.SortFunc(instances, func(a, b Instance) int { return cmp.Or(cmp.Compare(a.Node, b.Node), cmp.Compare(a.ID, b.ID)) })
	return instances, nil
}
