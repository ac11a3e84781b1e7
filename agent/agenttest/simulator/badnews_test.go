package simulator

import (
	"fmt"
	"strings"
	"time"
)

// badNewsTime is how long an unavailable instance may stay in DNS while the cluster is healthy.
const badNewsTime = 3 * time.Second

// checkBadNews takes instances out of service in every possible way, and verifies that they leave
// DNS in time. Depending on the history's features, it does so while the servers' memory is full,
// the instances' token is revoked, or a bridge is frozen.
func (d *discovery) checkBadNews() {
	c, agents := pick(d.rand, d.clients...), d.agents()
	send := func(line, body string) {
		if _, err := d.request(d.ctx, c, line, body, nil); err != nil {
			d.fail("%s at %s: %v", line, c.name, err)
		}
	}
	news := [][2]string{
		{"PUT /v1/agent/check/fail/service:#", ""},
		{"PUT /v1/agent/service/maintenance/#?enable=true", ""},
		{"PUT /v1/agent/check/register", `{"Name": "probe", "ServiceID": "#", "TTL": "1h"}`},
		{"PUT /v1/agent/service/deregister/#", ""},
	}
	var owner token // the token of the instances and of the bridge
	if d.with[withACLs] {
		owner = d.createToken(`{"Policies": [{"Name": "global-management"}]}`)
	}
	for i := range news {
		id := fmt.Sprint("last", i)
		d.model[c.name+"-"+id] = d.newAddress()
		send("PUT /v1/agent/service/register?token="+owner.SecretID, registration(id, d.model[c.name+"-"+id]))
	}
	// Wait longer if there was a restore. An agent that missed the announcement of the restore
	// repairs the catalog only at its next full sync.
	d.awaitModel(agents, catchUpTime+time.Duration(min(d.reference.last().restores, 1))*2*time.Minute)
	if d.with[withACLs] {
		d.revoke(c, owner)
	}
	if d.with[withFullMemory] {
		tag := strings.Repeat("x", 20_000)
		d.fill("PUT /v1/kv/fill/#", tag)
		d.checkRoomForDiscovery(c)
		d.fill("PUT /v1/catalog/register", `{"Node": "filler", "Address": "192.0.2.3", "Service": {"Service": "#", "Tags": ["`+tag+`"]}}`)
		send("PUT /v1/agent/service/register", `{"Name": "refused", "ID": "a"}`)
		d.trace.add("bad news meets full servers")
	}
	for _, i := range d.rand.Perm(len(news)) {
		id := fmt.Sprint("last", i)
		send(strings.ReplaceAll(news[i][0], "#", id), strings.ReplaceAll(news[i][1], "#", id))
		d.model[c.name+"-"+id] = ""
		d.awaitModel(agents, badNewsTime)
	}
	send("PUT /v1/agent/maintenance?enable=true", "")
	for key := range d.model {
		if strings.HasPrefix(key, c.name+"-") {
			d.model[key] = ""
		}
	}
	d.awaitModel(agents, badNewsTime)
	d.awaitCopies()
	d.trace.add("bad news has reached DNS")
	if d.with[withFullMemory] {
		d.awaitRequest(d.leaderOrAny(), "PUT /v1/catalog/deregister", `{"Node": "filler"}`)
	}
}

type token struct{ AccessorID, SecretID string }

func (h *history) createToken(definition string) (created token) {
	h.await("a token is created", convergeTime, func() error {
		_, err := h.request(h.ctx, h.leaderOrAny(), "PUT /v1/acl/token", definition, &created)
		return err
	})
	return created
}

// revoke deletes the token with which a client agent's instances were registered. The agent is left
// with an agent token that may write only its node. If the history has a bridge, the bridge uses
// the deleted token too, and stops updating.
func (d *discovery) revoke(c *server, owner token) {
	node := d.createToken(fmt.Sprintf(`{"NodeIdentities": [{"NodeName": %q, "Datacenter": "dc1"}]}`, c.name))
	d.awaitRequest(c, "PUT /v1/agent/token/agent", fmt.Sprintf(`{"Token": %q}`, node.SecretID))
	if d.with[withBridge] {
		d.defineBridge(owner.SecretID)
	}
	d.awaitRequest(d.leaderOrAny(), "DELETE /v1/acl/token/"+owner.AccessorID, "")
	d.trace.add("bad news meets a revoked token")
	if d.with[withBridge] {
		d.await("the bridge is frozen", convergeTime, func() error {
			r, err := d.request(d.ctx, d.leaderOrAny(), "GET /v1/bridge/grpc", "", nil)
			if strings.Contains(r.body, `"Frozen":""`) {
				return fmt.Errorf("its status is %s", r.body)
			}
			return err
		})
		d.trace.add("bad news meets a frozen bridge")
	}
}

// checkRoomForDiscovery deploys an instance while the KV store is full.
func (d *discovery) checkRoomForDiscovery(c *server) {
	d.model[c.name+"-deployed"] = d.newAddress()
	d.awaitRequest(c, "PUT /v1/agent/service/register", registration("deployed", d.model[c.name+"-deployed"]))
	d.awaitModel(d.agents(), badNewsTime)
}
