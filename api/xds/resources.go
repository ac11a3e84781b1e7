package xds

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"

	cluster "github.com/envoyproxy/go-control-plane/envoy/config/cluster/v3"
	core "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	eds "github.com/envoyproxy/go-control-plane/envoy/config/endpoint/v3"
	listener "github.com/envoyproxy/go-control-plane/envoy/config/listener/v3"
	route "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	router "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/router/v3"
	hcm "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/network/http_connection_manager/v3"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/anypb"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

// Type URLs of the resources.
const (
	typeListener   = "type.googleapis.com/envoy.config.listener.v3.Listener"
	typeCluster    = "type.googleapis.com/envoy.config.cluster.v3.Cluster"
	typeAssignment = "type.googleapis.com/envoy.config.endpoint.v3.ClusterLoadAssignment"
)

// encodeListener returns an API listener that routes every call to the cluster of the same name.
func encodeListener(name string) *anypb.Any {
	everything := &route.Route{
		Match:  &route.RouteMatch{PathSpecifier: &route.RouteMatch_Prefix{}},
		Action: &route.Route_Route{Route: &route.RouteAction{ClusterSpecifier: &route.RouteAction_Cluster{Cluster: name}}},
	}
	manager := &hcm.HttpConnectionManager{
		StatPrefix: "muster",
		RouteSpecifier: &hcm.HttpConnectionManager_RouteConfig{RouteConfig: &route.RouteConfiguration{
			Name:         name,
			VirtualHosts: []*route.VirtualHost{{Name: name, Domains: []string{"*"}, Routes: []*route.Route{everything}}},
		}},
		HttpFilters: []*hcm.HttpFilter{{
			Name:       "envoy.filters.http.router",
			ConfigType: &hcm.HttpFilter_TypedConfig{TypedConfig: encode(&router.Router{})},
		}},
	}
	return encode(&listener.Listener{Name: name, ApiListener: &listener.ApiListener{ApiListener: encode(manager)}})
}

// encodeCluster returns a round-robin cluster whose endpoints come from the same stream.
func encodeCluster(name string) *anypb.Any {
	return encode(&cluster.Cluster{
		Name: name,
		// Lift the limit on concurrent calls. By default gRPC drops all calls beyond 1,024, and
		// clients cannot change that themselves.
		CircuitBreakers:      &cluster.CircuitBreakers{Thresholds: []*cluster.CircuitBreakers_Thresholds{{MaxRequests: wrapperspb.UInt32(math.MaxInt32)}}},
		ClusterDiscoveryType: &cluster.Cluster_Type{Type: cluster.Cluster_EDS},
		EdsClusterConfig: &cluster.Cluster_EdsClusterConfig{EdsConfig: &core.ConfigSource{
			ConfigSourceSpecifier: &core.ConfigSource_Ads{Ads: &core.AggregatedConfigSource{}},
			ResourceApiVersion:    core.ApiVersion_V3,
		}},
	})
}

// encodeAssignment returns the assignment with the given endpoints, grouped into localities by
// priority and zone. For clients other than Envoy, it also groups them by weight, because gRPC
// honors only the weights of localities. It sorts endpoints in place.
func encodeAssignment(name string, d dialect, endpoints []endpoint) *anypb.Any {
	if d == java && len(endpoints) == 0 {
		endpoints = []endpoint{placeholderEndpoint()}
	}
	slices.SortFunc(endpoints, func(a, b endpoint) int {
		return cmp.Or(cmp.Compare(a.priority, b.priority), cmp.Compare(a.zone, b.zone), cmp.Compare(b.weight, a.weight), a.address.Compare(b.address))
	})
	assignment := &eds.ClusterLoadAssignment{ClusterName: name}
	var locality *eds.LocalityLbEndpoints
	rank := 0
	for i, e := range endpoints {
		newZone := i == 0 || e.priority != endpoints[i-1].priority || e.zone != endpoints[i-1].zone
		if newZone {
			rank = 0
		}
		if newZone || (d != envoy && e.weight != endpoints[i-1].weight) {
			rank++
			locality = &eds.LocalityLbEndpoints{
				Locality: &core.Locality{Zone: e.zone, SubZone: subZone(d, e.priority, rank)}, Priority: e.priority, LoadBalancingWeight: wrapperspb.UInt32(0),
			}
			assignment.Endpoints = append(assignment.Endpoints, locality)
		}
		locality.LoadBalancingWeight.Value += uint32(e.weight)
		locality.LbEndpoints = append(locality.LbEndpoints, lbEndpoint(e))
	}
	return encode(assignment)
}

// subZone returns the sub_zone that distinguishes a locality from the others in its zone. It uses
// the rank of the locality's weight within the zone. If it used the weight itself, every change of
// a weight would rename the locality and make clients reconnect.
func subZone(d dialect, priority uint32, rank int) string {
	switch {
	case d == envoy:
		return ""
	case priority > 0:
		// Include the priority, because grpc-java treats localities with the same name as one, even
		// across priorities.
		return fmt.Sprintf("%d-%d", priority, rank)
	}
	return strconv.Itoa(rank)
}

func lbEndpoint(e endpoint) *eds.LbEndpoint {
	address := &core.SocketAddress{Address: e.address.Addr().String(), PortSpecifier: &core.SocketAddress_PortValue{PortValue: uint32(e.address.Port())}}
	return &eds.LbEndpoint{
		HostIdentifier:      &eds.LbEndpoint_Endpoint{Endpoint: &eds.Endpoint{Address: &core.Address{Address: &core.Address_SocketAddress{SocketAddress: address}}}},
		HealthStatus:        core.HealthStatus_HEALTHY,
		LoadBalancingWeight: wrapperspb.UInt32(uint32(e.weight)),
	}
}

// encode wraps m in an Any, and panics if that fails. Only invalid UTF-8 could cause a failure, and
// m has none: resource names come from a decoded request, and endpointsOf replaces invalid bytes in
// zones.
func encode(m proto.Message) *anypb.Any {
	out, err := anypb.New(m)
	if err != nil {
		panic(fmt.Sprintf("xds: cannot encode %T: %v", m, err))
	}
	return out
}
