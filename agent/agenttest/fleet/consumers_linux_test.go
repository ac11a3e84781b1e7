package fleet

import (
	"bytes"
	"encoding/json"
	"fmt"
	"sync/atomic"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/cluster/membership"
	"github.com/muster-sd/muster/agent/diagnose/consumers"
	"github.com/muster-sd/muster/agent/routing/route"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog/consumer"
	"github.com/muster-sd/muster/health"
)

// simulatedConsumers runs an agent's real code for recording and reporting the consumers of
// services. It simulates one client for each of the first services that the agent watches. That
// client receives every result as soon as the agent does.
type simulatedConsumers struct {
	surveyor *consumers.Surveyor
	has      []atomic.Pointer[consumer.Version]
}

func (c *client) initConsumers() {
	table := consumers.NewTable(nil)
	c.consumers.has = make([]atomic.Pointer[consumer.Version], min(2, len(c.followed)))
	for i := range c.consumers.has {
		has := &c.consumers.has[i]
		has.Store(&consumer.Version{})
		q, _ := state.DecodeQuery(c.followed[i].Query)
		l := consumer.Lookup{Service: q.(*health.ServiceQuery).Service, Channel: consumer.XDS, Address: clientAddr(c.number), Program: c.node.Name}
		table.Streaming(l, func() consumer.Version { return *has.Load() }, nil)
	}
	c.consumers.surveyor = consumers.NewSurveyor(consumers.Config{
		Table: table, Inbox: make(consumers.Inbox, 4), Members: &membership.Members{ID: c.node.ID}, Router: route.Router{Servers: c.store},
	})
}

// Question is a server's request for the consumers of an agent.
type Question struct {
	Agent   int
	Payload []byte
}

// Hear delivers a Question to the agent that it addresses. The parent process calls Hear
// concurrently, after all agents have started.
func (w *Worker) Hear(q Question, _ *int) error {
	w.clients[q.Agent].consumers.surveyor.Inbox.Hear(q.Payload)
	return nil
}

// passQuestion forwards a gossip message that contains a Question to the agent that the message
// names. That is needed because all simulated agents share one gossip address.
func (c *cluster) passQuestion(message []byte) {
	start := bytes.Index(message, []byte(`{"Server":`))
	if start < 0 {
		return
	}
	q := Question{Payload: bytes.Clone(message[start:])}
	var head struct{ To string }
	if json.Unmarshal(q.Payload, &head) != nil {
		return
	}
	if _, err := fmt.Sscanf(head.To, "%08x", &q.Agent); err == nil {
		c.workers[q.Agent/agentsPerWorker].Go("Worker.Hear", q, nil, nil)
	}
}

// surveyConsumers measures listing the consumers of a service. It also measures waiting until
// consumers have seen an instance's removal, for a small service and for the large one.
func (c *cluster) surveyConsumers() {
	c.phase("list", func() {
		var r consumer.Result
		must(c.b, get(c.servers[0], "/v1/consumers/"+largeService, &r))
		report(c.b, "list-consumers", float64(len(r.Consumers)))
		report(c.b, "list-unknown", float64(len(r.Unknown)+r.OmittedUnknown))
	})
	catalog := c.servers[0].Client.Catalog()
	for _, w := range []struct{ phase, service string }{{"wait-small", serviceOf(0)}, {"wait-large", largeService}} {
		_, err := catalog.Register(&api.CatalogRegistration{Node: "extra", Address: "192.0.2.1", Service: &api.AgentService{ID: "extra", Service: w.service}}, nil)
		must(c.b, err)
		c.phase(w.phase, func() {
			_, err := catalog.Deregister(&api.CatalogDeregistration{Node: "extra"}, nil)
			must(c.b, err)
			var r consumer.Result // the agents have only just started, and their records must cover idle
			must(c.b, get(c.servers[0], "/v1/consumers/"+w.service+"?id=extra&wait=15s&idle=1s&grace=0s", &r))
			if !r.Confirmed {
				c.b.Errorf("the wait for %s is not confirmed: %v, %v, %v", w.service, r.Available, r.Consumers[:min(len(r.Consumers), 3)], r.Unknown[:min(len(r.Unknown), 3)])
			}
			report(c.b, w.phase+"-agents", float64(r.Agents))
		})
	}
}
