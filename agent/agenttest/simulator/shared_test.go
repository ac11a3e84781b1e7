package simulator

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/health"
)

const (
	sharedNode = "apps"
	// probedInstances of the service "probed" have HTTP checks of one target.
	probedInstances = 4
	// probeTime is how long a change of the target may take to reach DNS, if a member has just failed.
	probeTime = 15 * time.Second
)

// target is the HTTP server that the shared node's checks probe.
type target struct {
	failing atomic.Bool
	// healthySince is the position, in the reference's list of states, of the first state in which
	// all instances of the target are registered.
	healthySince int
}

// prepareSharedNode starts the target, and registers its instances at different servers.
func (h *history) prepareSharedNode() {
	host := h.network.Host("target", netip.MustParseAddr("10.0.9.1"))
	l, _ := host.Listen(80) // cannot fail, because the host is new
	web := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if h.target.failing.Load() {
			w.WriteHeader(http.StatusInternalServerError)
		}
	})}
	context.AfterFunc(h.ctx, func() { web.Close() })
	h.tasks.Go(func() { _ = web.Serve(l) })
	for n := range probedInstances {
		h.awaitRequest(h.servers[n%len(h.servers)], "PUT /v1/agent/service/register", fmt.Sprintf(`{"Name": "probed", "ID": "probed-%d", "Address": "192.0.2.%[1]d",
			"Check": {"HTTP": "http://10.0.9.1:80", "Interval": "2s", "Timeout": "1s", "Status": "passing"}}`, n))
	}
	h.target.healthySince = h.reference.position()
}

// startSharedClients registers, reports and deregisters at any server during the faults.
func (c *clients) startSharedClients() {
	c.repeat(500*time.Millisecond, func(r *rand.Rand) { c.write(c.load, sharedStore{c.history, pick(r, c.servers...)}, "rolled", unique()) })
	c.repeat(500*time.Millisecond, func(r *rand.Rand) { c.read(c.load, sharedStore{c.history, pick(r, c.servers...)}, "rolled") })
	c.startHolder(c.registerSharedTTL)
	c.repeat(2*time.Second, c.deregisterShared)
}

// sharedStore keeps each value in the tag of a shared instance.
type sharedStore consulStore

func (s sharedStore) put(ctx context.Context, key, value string) error {
	_, err := s.h.request(ctx, s.server, "PUT /v1/agent/service/register", fmt.Sprintf(`{"Name": %q, "Address": "192.0.2.1", "Tags": [%q]}`, key, value), nil)
	return err
}

func (s sharedStore) get(ctx context.Context, key string) (string, error) {
	var service struct{ Tags []string }
	_, err := s.h.request(ctx, s.server, "GET /v1/agent/service/"+key, "", &service)
	if errors.Is(err, errNotFound) {
		err = nil
	}
	return strings.Join(service.Tags, ""), err
}

func (sharedStore) lookUp(v *state.View, key string) string {
	if s := v.SharedInstance(sharedNode, key); s != nil {
		return strings.Join(s.Tags, "")
	}
	return ""
}

// deregisterShared checks that any server deregisters an instance, and that this is final.
func (c *clients) deregisterShared(r *rand.Rand) {
	ctx, cancel := context.WithTimeout(c.load, 2*requestTime)
	defer cancel()
	id, restores := unique(), c.reference.last().restores
	body := fmt.Sprintf(`{"Name": "brief", "ID": %q, "Address": "192.0.2.1", "Check": {"HTTP": "http://10.0.9.1:80", "Interval": "1s"}}`, id)
	if _, err := c.request(ctx, pick(r, c.servers...), "PUT /v1/agent/service/register", body, nil); err != nil || !sleep(ctx, upTo(r, time.Second)) {
		return
	}
	_, err := c.request(ctx, pick(r, c.servers...), "PUT /v1/agent/service/deregister/"+id, "", nil)
	sleep(c.load, time.Second)
	switch last := c.reference.last(); {
	case last.restores != restores:
	case errors.Is(err, errNotFound):
		c.fail("a member does not know the shared instance %s", id)
	case err == nil && last.SharedInstance(sharedNode, id) != nil:
		c.fail("the shared instance %s exists after its deregistration", id)
	}
}

// registerSharedTTL treats the passing status of a TTL check as a lease.
func (c *clients) registerSharedTTL(ctx context.Context, r *rand.Rand) (*lease, error) {
	id, granted := unique(), c.reference.position()
	body := fmt.Sprintf(`{"Name": "reporting", "ID": %q, "Address": "192.0.2.1", "Check": {"TTL": "%v", "Status": "passing"}}`, id, ttl)
	if _, err := c.request(ctx, pick(r, c.servers...), "PUT /v1/agent/service/register", body, nil); err != nil {
		return nil, err
	}
	has := func(v *state.View, status health.Status) bool {
		check := v.SharedCheck(sharedNode, "service:"+id)
		return check != nil && check.Status == status
	}
	return &lease{
		kind: "shared TTL check", promise: ttl, everywhere: true,
		exists: func(v *state.View) bool { return has(v, health.Passing) },
		renew: func(ctx context.Context, server int) error {
			_, err := c.request(ctx, c.servers[server], "PUT /v1/agent/check/pass/service:"+id, "", nil)
			if slices.ContainsFunc(c.reference.since(granted), func(at step) bool { return has(at.View, health.Critical) }) {
				return errCreated
			}
			return err
		},
	}, nil
}

// checkSharedNode verifies that no server fault has made a healthy instance of the shared node
// fail, and that cutting one server's link to the target does not either. The health checks must
// then detect a real failure.
func (h *history) checkSharedNode(r *rand.Rand) {
	h.await("all servers are members", probeTime, func() error {
		for _, s := range h.present() {
			if h.reference.current().Shared.Member(sharedNode, s.id).ID == "" {
				return fmt.Errorf("%s is none", s.name)
			}
		}
		return nil
	})
	const outage = 4 * time.Second
	h.network.CutFor(pick(r, h.present()...).name, "target", outage)
	sleep(h.ctx, outage)
	for _, at := range h.reference.since(h.target.healthySince) {
		for n := range probedInstances {
			if c := at.SharedCheck(sharedNode, fmt.Sprint("service:probed-", n)); c == nil || c.Status != health.Passing {
				h.fail("at index %d, the check of a healthy shared instance is %+v", at.Index, c)
			}
		}
	}
	h.target.failing.Store(true)
	h.await("the failing shared instances have left DNS", probeTime, func() error {
		addresses, err := h.resolve(h.ctx, h.leaderOrAny(), "probed")
		if err == nil && len(addresses) > 0 {
			err = fmt.Errorf("it has %v", addresses)
		}
		return err
	})
}
