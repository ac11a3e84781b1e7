package e2e

// This file creates and checks the data that log protocol 11 added, in release 0.7.

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
)

// drainedService is the name of a service whose instances are drained (taken out of service) in
// different ways. Each instance has its own node, and the names of both contain the instance's
// port:
//
//   - 131 is available.
//   - 132 is a drained instance.
//   - 133 is on a drained node.
//   - The node of 134 is drained, but not registered.
//   - The instance 135 and the node of 136 are drained until [drainedService.edit] is called.
type drainedService string

func createDrainedService(t *testing.T, p *proctest.Agent, name string) drainedService {
	t.Helper()
	s := drainedService(name + "-drained")
	sendChanges(t, p, []recordedChange{
		s.register(131), s.register(132), s.register(133), s.register(135), s.register(136),
		s.drainInstance(132, "deployment"), s.drainHost(133, false), s.drainHost(134, true),
		s.drainInstance(135, ""), s.drainHost(136, false),
	})
	s.expectPorts(t, p, 131)
	return s
}

func (s drainedService) id(port int) string { return fmt.Sprintf("%s-%d", s, port) }

func (s drainedService) register(port int) recordedChange {
	return recordedChange{"/v1/catalog/register", fmt.Sprintf(
		`{"Node":%q,"Address":"10.10.0.1","Service":{"ID":%[1]q,"Service":%q,"Port":%d}}`, s.id(port), s, port)}
}

// drainInstance returns a request that drains the instance with the given port. The request omits
// the node, so the servers must look it up.
func (s drainedService) drainInstance(port int, reason string) recordedChange {
	return recordedChange{"/v1/drains", fmt.Sprintf(`{"Service":%q,"ServiceID":%q,"Reason":%q}`, s, s.id(port), reason)}
}

func (s drainedService) drainHost(port int, force bool) recordedChange {
	return recordedChange{"/v1/drains", fmt.Sprintf(`{"Node":%q,"Reason":"new disk","Force":%t}`, s.id(port), force)}
}

func (s drainedService) undrain(t *testing.T, p *proctest.Agent, instance, host int) {
	t.Helper()
	sendChange(t, p, http.MethodDelete, recordedChange{path: fmt.Sprintf("/v1/drains?service=%s&id=%s", s, s.id(instance))})
	sendChange(t, p, http.MethodDelete, recordedChange{path: "/v1/drains?node=" + s.id(host)})
}

func (s drainedService) expectPorts(t *testing.T, p *proctest.Agent, want ...uint16) {
	t.Helper()
	expectPorts(t, p, string(s)+".service.consul.", want...)
}

// edit replaces the reason of one drain, and ends the drains of one instance and one node.
func (s drainedService) edit(t *testing.T, p *proctest.Agent) {
	t.Helper()
	sendChanges(t, p, []recordedChange{s.drainInstance(132, "rollback ß")})
	s.undrain(t, p, 135, 136)
	s.expectPorts(t, p, 131, 135, 136)
}

// use checks that the drains left by edit still apply, also to a host that registers only now, and that they can be ended.
func (s drainedService) use(t *testing.T, p *proctest.Agent) {
	t.Helper()
	// Remove two available instances. A UDP response has at most three instances, so they could
	// hide an instance that is wrongly returned.
	for _, port := range []int{131, 135} {
		sendChanges(t, p, []recordedChange{{"/v1/catalog/deregister", fmt.Sprintf(`{"Node":%q}`, s.id(port))}})
	}
	sendChanges(t, p, []recordedChange{s.register(134)})
	s.expectPorts(t, p, 136)
	s.undrain(t, p, 132, 133)
	s.expectPorts(t, p, 132, 133, 136)
}

// recordedCheckAddress is the target of the checks of an [expectingService]. It is part of the recorded data, like
// [recordedKubernetesAddress].
const recordedCheckAddress = "127.0.0.1:11444"

// startCheckTarget serves HTTP at recordedCheckAddress. Call it after starting the Kubernetes stub:
// only one process at a time can hold the stub's fixed port, so no other process is then using
// this address.
func startCheckTarget(t *testing.T, recording bool) {
	t.Helper()
	listener, err := net.Listen("tcp", recordedCheckAddress)
	if err != nil {
		t.Fatal(err)
	}
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case recording:
			fmt.Fprint(w, "state: UP")
		case r.URL.Path == "/status":
			w.WriteHeader(http.StatusUnauthorized)
		default:
			fmt.Fprint(w, "state: DOWN")
		}
	})}}
	server.Start()
	t.Cleanup(server.Close)
}

// expectingService is the name of a service with two HTTP checks, one with ExpectStatus and one with ExpectBody.
// Their target responds differently after the recording, so each changes its status only if it runs with its expectation.
type expectingService string

// withoutExpecting is a URL-encoded filter that omits the checks of an [expectingService] from
// recorded responses.
var withoutExpecting = url.QueryEscape(`Name != "expecting"`)

// createExpectingService registers an expectingService on the agent's shared node if it has one,
// and otherwise on the agent's own node.
func createExpectingService(t *testing.T, p *proctest.Agent, name string) expectingService {
	t.Helper()
	s := expectingService(name + "-expecting")
	check := func(kind, expectation string) string {
		return fmt.Sprintf(`{"CheckID":"%s-%s","Name":"expecting","HTTP":"http://%s/%[2]s","Interval":"1s","Timeout":"30s",%[4]s}`,
			s, kind, recordedCheckAddress, expectation)
	}
	sendChanges(t, p, []recordedChange{{"/v1/agent/service/register", fmt.Sprintf(`{"Name":%q,"Address":"10.11.0.1","Port":121,"Checks":[%s,%s]}`,
		s, check("status", `"ExpectStatus":[204,401]`), check("body", `"ExpectBody":"state: +UP"`))}})
	s.expectCheck(t, p, "status", api.HealthCritical, "204 or 401")
	s.expectCheck(t, p, "body", api.HealthPassing, "state: UP")
	return s
}

func (s expectingService) expectCheck(t *testing.T, p *proctest.Agent, kind, status, output string) {
	t.Helper()
	id := string(s) + "-" + kind
	eventually(t, settleLimit, fmt.Sprintf("%s is %s with %q in its output", id, status, output), func(ctx context.Context) error {
		var checks map[string]struct{ Status, Output string }
		err := p.Get(ctx, "/v1/agent/checks", &checks)
		if c := checks[id]; err == nil && (c.Status != status || !strings.Contains(c.Output, output)) {
			err = fmt.Errorf("it is %+v", c)
		}
		return err
	})
}

// use checks that both checks run with their expectations.
func (s expectingService) use(t *testing.T, p *proctest.Agent) {
	t.Helper()
	s.expectCheck(t, p, "status", api.HealthPassing, "401 Unauthorized")
	s.expectCheck(t, p, "body", api.HealthCritical, "state: +UP")
}

// joiningAgent imitates the first catalog write of an agent that has neither a gossip health check
// nor a finished anti-entropy sync. A snapshot restore must keep this registration.
var joiningAgent = recordedChange{"/v1/catalog/register", `{"Node":"joining","ID":"11111111-2222-4333-8444-000000000011","Address":"10.12.0.1",
	"NodeMeta":{"consul-version":"1.21.0"},"Service":{"Service":"joining","Port":141}}`}
