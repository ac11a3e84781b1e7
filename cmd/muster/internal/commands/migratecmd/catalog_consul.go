package migratecmd

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/backoff"
)

// These types are the JSON formats of Consul's catalog. Each embeds Muster's row type, and adds the
// fields that Consul names differently.
type (
	nodeRow    = catalog.Node
	serviceRow = catalog.Service
	consulNode struct {
		nodeRow
		Node string
	}
	consulService struct {
		serviceRow
		Service string
		Connect struct{ Native bool }
		Proxy   struct{} // set only for service mesh instances
	}
	consulCheck struct {
		health.Check
		CheckID string
	}
	consulRegistration struct {
		consulNode
		NodeMeta map[string]string
		Service  *consulService
		Checks   []consulCheck
	}
)

func (n *consulNode) row() catalog.Node {
	n.Name = n.Node
	return n.nodeRow
}

func (s *consulService) row(node string) catalog.Service {
	s.Node, s.Name, s.Native = node, s.Service, s.Connect.Native
	return s.serviceRow
}

func (c *consulCheck) row() health.Check {
	c.ID = c.CheckID
	return c.Check
}

// instanceCache holds Consul's service instances, with the index of the service list at which they
// were read. Check updates are far more frequent than instance changes and do not raise that index,
// so the cache usually stays valid. A change of a check's status then costs only three catalog
// requests.
type instanceCache struct {
	index     uint64
	instances []*catalog.Service
}

// readCatalog reads Consul's catalog into s.hosts. Each instance gets a set of checks that it
// really had at one moment. To ensure that, readCatalog reads the checks first, and uses the cached
// instances only if the index of the service list is still unchanged afterwards.
func (s *side) readCatalog(ctx context.Context, cache *instanceCache) error {
	var nodes []consulNode
	var checks []consulCheck
	var services map[string][]string
	for _, l := range []struct {
		route string
		out   any
	}{{routeChecks, &checks}, {routeNodes, &nodes}, {routeServices, &services}} {
		if err := s.list(ctx, l.route, l.out); err != nil {
			return err
		}
	}
	if len(nodes) == 0 {
		return errors.New("the Consul catalog is empty, although it should list at least the Consul servers")
	}
	s.hosts = hosts{}
	for _, n := range nodes {
		s.hosts.addNode(n.row())
	}
	index := s.indexes[routeServices]
	cached := index != 0 && index == cache.index
	for _, c := range checks {
		if cached || c.ServiceID == "" {
			s.hosts.addCheck(c.row())
		}
	}
	if !cached {
		instances, err := s.readInstances(ctx, slices.Collect(maps.Keys(services)))
		if err != nil {
			return err
		}
		*cache = instanceCache{index, instances}
	}
	for _, instance := range cache.instances {
		s.hosts.addService(*instance)
	}
	return nil
}

// readInstances returns the instances of services, and adds their nodes and checks to s.hosts. It
// reads health/service, because that is the only route that returns instances atomically with their
// checks.
func (s *side) readInstances(ctx context.Context, services []string) (instances []*catalog.Service, err error) {
	var mu sync.Mutex
	err = inParallel(ctx, len(services), func(ctx context.Context, i int) error {
		var entries []struct {
			Node    consulNode
			Service consulService
			Checks  []consulCheck
		}
		if _, err := s.client.get(ctx, "health/service/"+url.PathEscape(services[i]), &entries); err != nil {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		for _, e := range entries {
			s.hosts.addNode(e.Node.row())
			for _, c := range e.Checks {
				s.hosts.addCheck(c.row())
			}
			row := e.Service.row(e.Node.Node)
			instances = append(instances, &row)
		}
		return nil
	})
	return instances, err
}

func newConsulRegistration(r *health.Register) *consulRegistration {
	out := &consulRegistration{consulNode: consulNode{r.Node, r.Node.Name}, NodeMeta: r.Node.Meta}
	out.Name, out.Meta = "", nil
	if r.Service != nil {
		s := &consulService{serviceRow: *r.Service, Service: r.Service.Name}
		s.Connect.Native, s.Native, s.Name = s.Native, false, ""
		out.Service = s
	}
	for _, c := range r.Checks {
		id := c.ID
		c.ID, c.Node = "", r.Node.Name
		out.Checks = append(out.Checks, consulCheck{c, id})
	}
	return out
}

// writeToConsul applies the changes of -write-back. A node that Consul rejects does not hold up
// the others.
func (p *pass) writeToConsul(ctx context.Context) error {
	if len(p.consulChanges) == 0 {
		return nil
	}
	// Read Consul's members again, because an agent may have joined during the import. Consul has
	// no conditional registration, so a copy would overwrite that agent's node. If an agent joins
	// between this read and the write, its next anti-entropy sync repairs its node.
	now, err := p.consul.readCluster(ctx)
	if err == nil {
		err = now.checkSame(p.source.servers)
	}
	if err != nil {
		return err
	}
	var mu sync.Mutex
	var failed []line
	err = inParallel(ctx, len(p.consulChanges), func(ctx context.Context, i int) error {
		change := &p.consulChanges[i]
		if now.members[strings.ToLower(change.name)].live() {
			return nil
		}
		err := p.consul.changeNode(ctx, change)
		if statusOf(err) == 0 {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		failed = append(failed, line{conflict, kindNode, change.name, err.Error()})
		return nil
	})
	if err == nil && len(failed) > 0 { // a plain error, not a permanentError, so that -follow retries
		err = errors.New("the copy to Muster is complete, but Consul rejected these nodes:" + formatSubjects(failed))
	}
	return err
}

func (c *client) changeNode(ctx context.Context, change *nodeChange) error {
	for _, r := range change.register {
		if err := c.put(ctx, "catalog/register", newConsulRegistration(&r), nil); err != nil {
			return err
		}
	}
	for _, d := range change.deregister {
		if err := c.put(ctx, "catalog/deregister", d, nil); err != nil {
			return err
		}
	}
	return nil
}

// deadMember is a gossip member that has left or failed in one cluster and is alive in the other
// cluster.
type deadMember struct {
	client *client
	name   string
}

// remove prunes the member and waits for the leader to deregister its node.
func (m deadMember) remove(ctx context.Context) error {
	name := cli.EscapePath(m.name)
	if _, err := m.client.do(ctx, http.MethodPut, "agent/force-leave/"+name+"?prune", nil, nil, 0); err != nil && statusOf(err) != http.StatusNotFound {
		return err
	}
	for deadline := time.Now().Add(pruneTimeout); backoff.Sleep(ctx, pruneInterval) && time.Now().Before(deadline); {
		var checks []consulCheck
		_, err := m.client.get(ctx, "health/node/"+name, &checks)
		if err != nil || !slices.ContainsFunc(checks, func(c consulCheck) bool { return c.CheckID == health.SerfHealth }) {
			return err
		}
	}
	return ctx.Err()
}
