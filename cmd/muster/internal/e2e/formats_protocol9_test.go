package e2e

// This file creates and checks the data that log protocol 9 added, in release 0.5.

import (
	"context"
	"fmt"
	"math"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
)

// inSharedNode is the setting that makes a server a member of the shared node "apps", on which a
// [sharedService] is registered.
const inSharedNode = `shared_node = "apps"`

// joinSharedNode adds inSharedNode to a running server's configuration, and reloads it.
func joinSharedNode(t *testing.T, p *proctest.Agent) {
	t.Helper()
	if err := os.WriteFile(p.File(), []byte(readPage(t, p.File())+inSharedNode), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := p.Client.Agent().Reload(); err != nil {
		t.Fatal(err)
	}
}

// sharedService is the name of a service on a shared node. Its instances have their ports in their IDs: 91 has
// a passing TTL check, 92 a passing HTTP check, 93 is in maintenance, and 94 was deregistered.
type sharedService string

func createSharedService(t *testing.T, p *proctest.Agent, stub kubernetesStub, name string) sharedService {
	t.Helper()
	s := sharedService(name + "-shared")
	register := func(port int, check string) recordedChange {
		return recordedChange{"/v1/agent/service/register", fmt.Sprintf(
			`{"Name":%q,"ID":%q,"Address":"10.5.0.1","Port":%d,"Tags":["two words"],"Meta":{"k":"ß"},"Checks":[%s]}`, s, s.id(port), port, check)}
	}
	sendChanges(t, p, []recordedChange{
		register(91, `{"TTL":"24h","DeregisterCriticalServiceAfter":"48h"}`),
		register(92, fmt.Sprintf(`{"HTTP":"%s/namespaces/check/services","Method":"HEAD","Header":{"Authorization":["Bearer %s"]},
			"TLSSkipVerify":true,"Interval":"1s","Timeout":"30s"}`, stub.url, kubernetesStubJWT)),
		register(93, ""),
		register(94, ""),
		{"/v1/agent/check/pass/service:" + s.id(91) + "?note=reported", ""},
		{"/v1/agent/service/maintenance/" + s.id(93) + "?enable=true&reason=moves", ""},
		{"/v1/agent/service/deregister/" + s.id(94), ""},
	})
	s.expectPorts(t, p, 91, 92)
	return s
}

func (s sharedService) id(port int) string { return fmt.Sprintf("%s-%d", s, port) }

func (s sharedService) expectPorts(t *testing.T, p *proctest.Agent, want ...uint16) {
	t.Helper()
	expectPorts(t, p, string(s)+".service.consul.", want...)
}

// use checks that the instances are on the shared node, and that a member's agent endpoints still change them.
func (s sharedService) use(t *testing.T, p *proctest.Agent) {
	t.Helper()
	s.expectPorts(t, p, 91, 92)
	if node, _, err := p.Client.Catalog().Node("apps", nil); err != nil || node == nil || node.Services[s.id(91)] == nil {
		t.Errorf("the shared node is %+v, %v; want it to have %s", node, err, s.id(91))
	}
	sendChanges(t, p, []recordedChange{
		{"/v1/agent/check/fail/service:" + s.id(91), ""},
		{"/v1/agent/service/deregister/" + s.id(92), ""},
		{"/v1/agent/service/maintenance/" + s.id(93) + "?enable=false", ""},
	})
	s.expectPorts(t, p, 93)
}

// percentService is the name of a service whose traffic policy gives a percentage to a canary.
type percentService string

func createPercentService(t *testing.T, p *proctest.Agent, name string) percentService {
	t.Helper()
	s := percentService(name + "-percent")
	sendChanges(t, p, []recordedChange{
		s.register("canary"), s.register("stable"),
		{"/v1/traffic/" + string(s), `{"Weights":[{"Tag":"canary","Percent":12.5}]}`},
	})
	s.expectShare(t, p, 2)
	return s
}

func (s percentService) register(id string) recordedChange {
	return recordedChange{"/v1/catalog/register", fmt.Sprintf(
		`{"Node":%q,"Address":"10.6.0.1","Service":{"ID":%q,"Service":%[1]q,"Tags":[%[2]q],"Port":80}}`, s, id)}
}

// expectShare waits until the canary has 12.5% of the service's total weight. It compares the
// ratio, because the scale of the weights may differ between versions.
func (s percentService) expectShare(t *testing.T, p *proctest.Agent, instances int) {
	t.Helper()
	eventually(t, settleLimit, "the canary of "+string(s)+" gets 12.5%", func(context.Context) error {
		entries, _, err := p.Client.Health().Service(string(s), "", true, nil)
		var canary, total float64
		for _, e := range entries {
			if total += float64(e.Service.Weights.Passing); e.Service.ID == "canary" {
				canary = float64(e.Service.Weights.Passing)
			}
		}
		if err == nil && (len(entries) != instances || total == 0 || math.Abs(canary/total-0.125) > 0.005) {
			err = fmt.Errorf("it has the weight %v of %v, among %d instances", canary, total, len(entries))
		}
		return err
	})
}

// use checks that the canary keeps its share when the service grows, which a weight would not do.
func (s percentService) use(t *testing.T, p *proctest.Agent) {
	t.Helper()
	s.expectShare(t, p, 2)
	sendChanges(t, p, []recordedChange{s.register("added")})
	s.expectShare(t, p, 3)
}

// nameClaim is the name of a Kubernetes bridge for all namespaces, and of a service whose name the
// namespace "owner" has claimed. The owner's Service has no endpoints, so only the stored claim
// prevents an older Service in the namespace "rival" from taking the name.
type nameClaim string

func createNameClaim(t *testing.T, p *proctest.Agent, stub kubernetesStub, name string) nameClaim {
	t.Helper()
	c := nameClaim(name + "-claimed")
	define := func(stage string) {
		sendChanges(t, p, []recordedChange{{"/v1/bridge/" + string(c), fmt.Sprintf(
			`{"Format":"kubernetes","Token":"fixture-management","Host":%q,"CACert":%q,"ServiceAccountJWT":"%s.%s.jwt"}`,
			stub.url, stub.certificate, c, stage)}})
	}
	define("alone")
	expectPorts(t, p, kubernetesBridge(c).service()+".service.consul.", 87) // claims are stored before instances
	define("contested")
	c.expectRefusal(t, p)
	return c
}

// serveNameClaim responds to a Kubernetes list request for all namespaces. The request's bearer
// token holds the name of the [nameClaim], and says whether the rival Service exists.
func serveNameClaim(w http.ResponseWriter, r *http.Request) {
	name, stage, _ := strings.Cut(strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer "), ".")
	var items []string
	add := func(namespace, service string, year int, endpoints string) {
		if strings.HasSuffix(r.URL.Path, "/services") {
			items = append(items, stubService(namespace, service, year))
		} else {
			items = append(items, stubSlice(namespace, service, endpoints))
		}
	}
	add(name, kubernetesBridge(name).service(), 2020, stubEndpoint)
	add("owner", name, 2020, "")
	if stage == "contested.jwt" {
		add("rival", name, 2010, stubEndpoint)
	}
	fmt.Fprintf(w, stubList, strings.Join(items, ","))
}

func (c nameClaim) expectRefusal(t *testing.T, p *proctest.Agent) {
	t.Helper()
	eventually(t, settleLimit, "the bridge skips rival/"+string(c), func(ctx context.Context) error {
		var status struct{ Skipped []struct{ Path string } }
		err := p.Get(ctx, "/v1/bridge/"+string(c), &status)
		if err == nil && (len(status.Skipped) != 1 || status.Skipped[0].Path != "rival/"+string(c)) {
			err = fmt.Errorf("it skips %v", status.Skipped)
		}
		return err
	})
	expectPorts(t, p, string(c)+".service.consul.")
}

// use checks that the Service in the namespace "rival" still cannot take the name after the bridge
// has read its API server.
func (c nameClaim) use(t *testing.T, p *proctest.Agent) {
	t.Helper()
	kubernetesBridge(c).use(t, p)
	c.expectRefusal(t, p)
}
