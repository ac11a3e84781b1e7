package integration_test

import (
	"fmt"
	"net/http"
	"testing"

	core "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/catalog/consumer"
)

func TestConsumersAcknowledge(t *testing.T) {
	t.Parallel()
	a := agenttest.Start(t, agenttest.XDS())
	register(t, a, 1, "")
	names := []string{"web", "none.web"}
	first := assignments(names[0])
	first.Node = &core.Node{Id: "envoy-1"}
	c := open(t, dial(t, a), first)
	// reply acknowledges or rejects a response, and returns once the agent has handled that
	// request. To know that, it sends a second request and waits for the response.
	barriers := 0
	reply := func(version, nonce string, rejection error, names ...string) {
		t.Helper()
		r := assignments(names...)
		r.VersionInfo, r.ResponseNonce, r.ErrorDetail = version, nonce, status.Convert(rejection).Proto()
		barriers++
		_, _ = c.Send(r), c.Send(&request{TypeUrl: typeCluster, ResourceNames: []string{fmt.Sprint(barriers)}})
		for c.next().TypeUrl != typeCluster {
		}
	}
	state := func(query string) string {
		t.Helper()
		var r consumer.Result
		if err := a.GetJSON(t.Context(), "/v1/consumers/web"+query, &r); err != nil || len(r.Consumers) != 1 {
			t.Fatalf("got %+v, %v", r, err)
		}
		return fmt.Sprint(r.Consumers[0].Program, " ", r.Consumers[0].Channel, " ", r.Consumers[0].State)
	}
	expect := func(step, query, want string) {
		t.Helper()
		if got := state(query); got != "envoy-1 xDS "+want {
			t.Errorf("%s: got %q, want %s", step, got, want)
		}
	}
	accepted := c.next().Nonce
	expect("sent", "", "behind")
	reply(accepted, accepted, nil, "web")
	expect("accepted", "", "current")

	register(t, a, 2, "")
	rejected := c.next().Nonce
	reply(accepted, rejected, status.Error(codes.InvalidArgument, "no"), "web")
	expect("rejected", "", "behind")
	_ = c.Send(&request{TypeUrl: typeAssignment, ResourceNames: names, VersionInfo: accepted, ResponseNonce: rejected})
	accepted = c.next().Nonce
	reply(accepted, accepted, nil, names...)
	expect("accepted another resource", "", "behind")

	// The result for the tag "none" stays empty, so its blocking query does not return. Only the
	// wait for consumers makes its feed read the new index.
	register(t, a, 3, "")
	accepted = c.next().Nonce
	reply(accepted, accepted, nil, names...)
	expect("accepted a later update", "?wait=1m&idle=1ms&grace=0s", "current")
	register(t, a, 3, `, "Meta": {"not": "in the assignment"}`)
	expect("needs no update", "?wait=1m&idle=1ms&grace=0s", "current")
}

func TestClientWithDeletedTokenIsNamed(t *testing.T) {
	t.Parallel()
	const accessor, secret = "00000000-0000-4000-8000-000000000006", "00000000-0000-4000-8000-000000000007"
	a := agenttest.Start(t, agenttest.XDS(), agenttest.Token("root"),
		agenttest.HCL(`acl { enabled = true default_policy = "allow" tokens { initial_management = "root" } }`))
	register(t, a, 1, "")
	a.Put(t, "/v1/acl/token", `{"AccessorID": "`+accessor+`", "SecretID": "`+secret+`"}`)
	c := open(t, dial(t, a), assignments("web"), "x-consul-token", secret)
	c.expect("web 0//1=1[1]")
	if _, body, err := a.Do(t.Context(), http.MethodDelete, "/v1/acl/token/"+accessor, nil); err != nil {
		t.Fatal(body, err)
	}
	c.expectError(codes.Unauthenticated, "ACL not found")
	expectText(t, a, "/v1/consumers/web?idle=1ms", `"denied"`)
}
