// Package xdstest has helpers for the tests of the xDS front end.
package xdstest

import (
	"fmt"
	"strings"
	"testing"

	eds "github.com/envoyproxy/go-control-plane/envoy/config/endpoint/v3"
)

// Describe validates an assignment and returns its localities as "PRIORITY/ZONE/RANK=WEIGHT[PORT...]".
func Describe(t testing.TB, a *eds.ClusterLoadAssignment) string {
	t.Helper()
	if err := a.ValidateAll(); err != nil {
		t.Error(err)
	}
	var parts []string
	for _, l := range a.Endpoints {
		var ports []uint32
		var sum uint32
		for _, e := range l.LbEndpoints {
			ports, sum = append(ports, e.GetEndpoint().Address.GetSocketAddress().GetPortValue()), sum+e.LoadBalancingWeight.Value
		}
		if sum != l.LoadBalancingWeight.Value {
			t.Errorf("the locality %v does not have the weight of its endpoints", l)
		}
		parts = append(parts, fmt.Sprintf("%d/%s/%s=%d%v", l.Priority, l.Locality.Zone, l.Locality.SubZone, sum, ports))
	}
	return strings.Join(parts, " ")
}
