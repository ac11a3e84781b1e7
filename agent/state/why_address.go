package state

import (
	"net/netip"
	"slices"

	"github.com/muster-sd/muster/catalog"
)

// InstanceName identifies an instance.
type InstanceName struct {
	Node    string `codec:"Node"`
	ID      string `codec:"ID"`
	Service string `codec:"Service"`
}

// endpoint is the address at which an instance listens. node is set only if host refers to a
// different machine on each node, as a loopback address does.
type endpoint struct {
	host, node string
	port       int
}

func (v *View) endpointOf(s *catalog.Service) endpoint {
	host := s.Address
	if host == "" {
		n, _ := v.Catalog.Node(&catalog.NodeQuery{Name: s.Node}, nil)
		host = n.Address
	}
	e := endpoint{host: fold(host), port: s.Port}
	ip, err := netip.ParseAddr(host)
	if err == nil && ip.Is6() {
		e.host = ip.Unmap().String()
	}
	if ip.IsLoopback() || e.host == "localhost" || e.host == "" {
		e.node = fold(s.Node)
	}
	return e
}

// findSameAddress sets [Reason.SameAddress] for the instances of one service.
func (v *View) findSameAddress(reasons []Reason) {
	hosts, others := map[string]bool{}, map[endpoint][]InstanceName{}
	for i := range reasons {
		if s := reasons[i].Service; s.Port != 0 {
			at := v.endpointOf(s)
			hosts[at.host], others[at] = true, nil
		}
	}
	for host := range hosts {
		for _, s := range slices.Concat(v.Catalog.InstancesAt(host), v.Catalog.InstancesAt("::ffff:"+host)) {
			at := v.endpointOf(s)
			if found, wanted := others[at]; wanted && len(found) < maxWhySameAddress && !catalog.SameName(s.Name, reasons[0].Service.Name) {
				others[at] = append(found, InstanceName{s.Node, s.ID, s.Name})
			}
		}
	}
	for i := range reasons {
		reasons[i].SameAddress = others[v.endpointOf(reasons[i].Service)]
	}
}
