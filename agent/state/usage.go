package state

import (
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/internal/text/lettercase"
)

// Usage is the query for the numbers of nodes, services and instances. The result is a
// *[UsageCounts].
type Usage struct{}

// UsageCounts holds the numbers of nodes, services and instances (Consul API documentation, page
// "Operator: Usage").
type UsageCounts struct {
	Nodes int `codec:"Nodes"`
	// Services counts distinct names.
	Services         int `codec:"Services"`
	ServiceInstances int `codec:"ServiceInstances"`
	// BillableServiceInstances counts the instances other than the servers themselves and the
	// proxies and gateways of a service mesh.
	BillableServiceInstances int `codec:"BillableServiceInstances"`
	// ConnectServiceInstances counts the service mesh instances for each of the [MeshKinds].
	ConnectServiceInstances map[string]int `codec:"ConnectServiceInstances"`
}

// connectNative is the key in [UsageCounts.ConnectServiceInstances] for instances that implement
// the service mesh protocol themselves, without a proxy.
const connectNative = "connect-native"

// MeshKinds returns the kinds of service mesh instances. [UsageCounts.ConnectServiceInstances]
// always has an entry for each of them.
func MeshKinds() []string {
	return []string{"api-gateway", connectNative, "connect-proxy", "ingress-gateway", "mesh-gateway", "terminating-gateway"}
}

// usage executes a [Usage] query.
func (v *View) usage(w *mvcc.Watch) (*UsageCounts, uint64) {
	instances, index := v.Catalog.Instances(&catalog.Instances{}, w)
	u := &UsageCounts{
		Nodes:                   v.Catalog.CountNodes(),
		ServiceInstances:        len(instances),
		ConnectServiceInstances: map[string]int{},
	}
	for _, kind := range MeshKinds() {
		u.ConnectServiceInstances[kind] = 0
	}
	last := ""
	for i, in := range instances {
		s := in.Service
		if name := lettercase.Lower(s.Name); i == 0 || name != last {
			u.Services++
			last = name
		}
		if s.Native {
			u.ConnectServiceInstances[connectNative]++
		}
		_, mesh := u.ConnectServiceInstances[s.Kind]
		if mesh {
			u.ConnectServiceInstances[s.Kind]++
		}
		if !mesh && !catalog.SameName(s.Name, catalog.ServerService) {
			u.BillableServiceInstances++
		}
	}
	return u, index
}
