package simulator

import (
	"fmt"
	"strings"
	"time"
)

// badNewsTime is how long an unavailable instance may stay in DNS while the cluster is healthy.
const badNewsTime = 3 * time.Second

// checkBadNews takes instances out of service in every way, while everything that the history's features can
// fill, refuse or freeze is so.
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
	for i := range news {
		id := fmt.Sprint("last", i)
		d.model[c.name+"-"+id] = d.newAddress()
		send("PUT /v1/agent/service/register", registration(id, d.model[c.name+"-"+id]))
	}
	// An agent that missed the announcement of a restore repairs the catalog at its next full sync.
	d.awaitModel(agents, catchUpTime+time.Duration(min(d.reference.last().restores, 1))*2*time.Minute)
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

// checkRoomForDiscovery deploys an instance while the KV store is full.
func (d *discovery) checkRoomForDiscovery(c *server) {
	d.model[c.name+"-deployed"] = d.newAddress()
	d.awaitRequest(c, "PUT /v1/agent/service/register", registration("deployed", d.model[c.name+"-deployed"]))
	d.awaitModel(d.agents(), badNewsTime)
}
