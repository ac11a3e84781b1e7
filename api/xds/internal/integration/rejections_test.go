package integration_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	core "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	discovery "github.com/envoyproxy/go-control-plane/envoy/service/discovery/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/api/apitype"
)

func TestRejectionLeavesOtherServicesWorking(t *testing.T) {
	t.Parallel()
	a := agenttest.Start(t, agenttest.XDS())
	register(t, a, 1, `, "Tags": ["bad", "good"]`)
	names := []string{"bad.web", "good.web", "web"}
	all := []string{"bad.web 0//1=1[1]", "good.web 0//1=1[1]", "web 0//1=1[1]"}
	open(t, dial(t, a), assignments(names...)).expect(all...) // running feeds give the next stream a single response

	first := assignments(names...)
	first.Node = &core.Node{Id: "edge-1"}
	c := open(t, dial(t, a), first)
	reply := func(to *discovery.DiscoveryResponse, reject bool) {
		r := assignments(names...)
		if r.VersionInfo, r.ResponseNonce = to.Nonce, to.Nonce; reject {
			r.VersionInfo, r.ErrorDetail = "", status.New(codes.Internal, "too round").Proto()
		}
		_ = c.Send(r)
	}
	together := c.next()
	if len(together.Resources) != len(names) {
		t.Fatalf("got %v", together)
	}
	reply(together, true)
	var got []string
	for range names {
		alone := c.next()
		if len(alone.Resources) != 1 {
			t.Fatalf("got %v", alone)
		}
		got = append(got, c.describe(alone.Resources[0]))
		reply(alone, got[len(got)-1] == all[0])
	}
	if slices.Sort(got); !slices.Equal(got, all) {
		t.Errorf("got %q", got)
	}
	_ = c.Send(&request{TypeUrl: typeCluster, ResourceNames: []string{"web"}})
	if next := c.next(); next.TypeUrl != typeCluster {
		t.Errorf("the rejected assignment was repeated: %v", next)
	}

	expectRejections := func(want int) {
		t.Helper()
		agenttest.Eventually(t, "the doctor's findings", func() error {
			var d apitype.Diagnosis
			err := a.GetJSON(t.Context(), "/v1/operator/doctor", &d)
			found := slices.DeleteFunc(d.Findings, func(f apitype.Finding) bool { return f.Kind != "xds-rejected" })
			if err != nil || len(found) != want || want > 0 && !strings.Contains(found[0].Summary, `rejected "bad.web": too round`) {
				return fmt.Errorf("got %+v, %v", found, err)
			}
			return nil
		})
	}
	expectRejections(1)
	register(t, a, 2, `, "Tags": ["bad"]`)
	for range 2 { // bad.web is still sent alone
		reply(c.next(), false)
	}
	expectRejections(0)
}
