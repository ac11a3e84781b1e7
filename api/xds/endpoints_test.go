package xds

import (
	"math"
	"net/netip"
	"slices"
	"testing"

	eds "github.com/envoyproxy/go-control-plane/envoy/config/endpoint/v3"

	"github.com/muster-sd/muster/api/xds/internal/xdstest"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
)

func entry(address string, port, weight int, zone string) health.Entry {
	return health.Entry{Node: &catalog.Node{Address: "10.0.0.1"}, MaxOverloadPercent: 50, Service: &catalog.Service{
		Address: address, Port: port, Weights: catalog.Weights{Passing: weight, Warning: 1}, Locality: &catalog.Locality{Zone: zone},
	}}
}

func TestAssignments(t *testing.T) {
	type entries = []health.Entry
	drained, critical, tagged := entry("", 8, 0, ""), entry("", 9, 1, ""), entry("db.example.com", 7, 1, "")
	drained.Reweighted, critical.Checks = true, []*health.Check{{Status: health.Critical}}
	tagged.Service.TaggedAddresses = map[string]catalog.ServiceAddress{"lan_ipv4": {Address: "10.0.0.7"}}
	additional := entry("", 6, 1, "")
	additional.Service.TaggedAddresses = map[string]catalog.ServiceAddress{"lan_ipv6": {Address: "fd00::6"}}
	if got, _ := additional.Endpoint(""); got.String() != "10.0.0.1:6" {
		t.Errorf("an instance with an additional address is at %v, want its node's address", got)
	}
	for _, tt := range []struct {
		name, caller, want string
		entries            entries
	}{
		{"none", "", "", entries{drained, critical}},
		{"by rank", "", "0//1=190[1 3] 0//2=5[2]", entries{entry("", 3, 95, ""), entry("", 2, 5, ""), entry("", 1, 95, "")}},
		{"weight zero", "", "0//1=2[2] 1//1-1=1[1]", entries{entry("", 1, 0, ""), entry("", 2, 2, "")}},
		{"only weight zero", "", "0//1=2[1 2]", entries{entry("", 1, 0, ""), entry("", 2, 0, "")}},
		{"duplicates", "", "0//1=5[1]", entries{entry("", 1, 0, ""), entry("10.0.0.1", 1, 2, ""), entry("::ffff:10.0.0.1", 1, 3, "")}},
		{"unusable", "", "0//1=2[7 1]", entries{entry("db.example.com", 2, 1, ""), entry("", 0, 1, ""), entry("", 70000, 1, ""), entry("fe80::1%eth0", 1, 1, ""), tagged}},
		{"zones", "", "0/?/1=1[2] 0/a/1=1[1]", entries{entry("", 1, 1, "a"), entry("", 2, 1, "\xff")}},
		{"preferred zone", "b", "0/b/1=1[2] 1/a/1-1=1[1]", entries{entry("", 1, 1, "a"), entry("", 2, 1, "b")}},
		{"spill", "b", "0/a/1=65280[1] 0/b/1=11520[2]", entries{entry("", 1, 95, "a"), entry("", 2, 5, "b")}},
		{"unusable in the caller's zone", "b", "0/a/1=1[1]", entries{entry("", 1, 1, "a"), entry("host", 2, 1, "b")}},
	} {
		var a eds.ClusterLoadAssignment
		if err := encodeAssignment("web", plain, endpointsOf(tt.entries, health.Caller{Zone: tt.caller})).UnmarshalTo(&a); err != nil {
			t.Fatal(err)
		}
		if got := xdstest.Describe(t, &a); got != tt.want {
			t.Errorf("%s: got %q, want %q", tt.name, got, tt.want)
		}
	}
}

func TestDialects(t *testing.T) {
	canary := []health.Entry{entry("", 1, 9, "a"), entry("", 2, 1, "a"), entry("", 3, 5, "b")}
	for _, tt := range []struct {
		userAgent, zone, want string
		entries               []health.Entry
	}{
		{"envoy", "", "0/a/=10[1 2] 0/b/=5[3]", canary},
		{"envoy", "a", "0/a/=10[1 2] 1/b/=5[3]", canary},
		{"envoy", "", "", nil},
		{"gRPC Java", "", "0/a/1=9[1] 0/a/2=1[2] 0/b/1=5[3]", canary},
		{"gRPC Java", "", "0//1=1[0]", nil},
		{"gRPC Go", "", "", nil},
	} {
		var a eds.ClusterLoadAssignment
		if err := encodeAssignment("web", dialectOf(tt.userAgent), endpointsOf(tt.entries, health.Caller{Zone: tt.zone})).UnmarshalTo(&a); err != nil {
			t.Fatal(err)
		}
		if got := xdstest.Describe(t, &a); got != tt.want {
			t.Errorf("%s in zone %q: got %q, want %q", tt.userAgent, tt.zone, got, tt.want)
		}
	}
}

func TestWeightsFit32Bits(t *testing.T) {
	entries := append(slices.Repeat([]health.Entry{entry("", 1, catalog.MaxWeight, "")}, 70_000), entry("", 2, 1, ""))
	if got := endpointsOf(entries, health.Caller{}); len(got) != 2 || got[1].weight != 1 || got[0].weight >= math.MaxUint32 || got[0].weight < 1<<30 {
		t.Errorf("got %+v", got)
	}
}

func TestResourceNamesWithAPort(t *testing.T) {
	for name, want := range map[string][2]string{
		"web":                      {"web", ""},
		"v2.web.service.grpc.port": {"v2.web", "grpc"},
		"web.service.a.b.port":     {"web", "a.b"},
		"v2.port":                  {"v2.port", ""},
		"web.service.grpc":         {"web.service.grpc", ""},
		"web.service..port":        {"web.service..port", ""},
		".service.grpc.port":       {".service.grpc.port", ""},
	} {
		if rest, port := cutPort(name); [2]string{rest, port} != want {
			t.Errorf("%s: got %q and %q, want %q", name, rest, port, want)
		}
	}
}

func TestInternalAddressOfAnotherHost(t *testing.T) {
	e := entry("172.18.0.2", 80, 1, "")
	e.Service.Meta = map[string]string{health.HostOnlyMeta: "172.18.0.0/16"}
	for host, want := range map[string]int{"10.0.0.1": 1, "10.0.0.2": 0} {
		if got := endpointsOf([]health.Entry{e}, health.Caller{Host: netip.MustParseAddr(host)}); len(got) != want {
			t.Errorf("at %s: got %v", host, got)
		}
	}
}
