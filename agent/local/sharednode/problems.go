package sharednode

import (
	"maps"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"

	"github.com/muster-sd/muster/catalog/acl"
)

// Problems describes a server's problems with its shared node, which only that server can observe.
// It is sent as JSON in the server's report for "muster doctor".
type Problems struct {
	// Node is the value of the server's setting shared_node.
	Node string `json:",omitempty"`
	// Join is the reason why the server cannot join the shared node, or empty.
	Join string `json:",omitempty"`
	// HiddenFromDNS is set if the DNS token can read the server's own node, but not the shared one.
	HiddenFromDNS bool `json:",omitempty"`
	// Own lists the instances that would leave discovery if this server failed, because they were
	// registered through the HTTP API on the server's own node. It is ordered by ID.
	//
	//   - If the server has a shared node, Own lists the instances that could not be moved to that
	//     node.
	//   - Otherwise, Own lists the instances whose addresses belong to other hosts.
	Own []OwnInstance `json:",omitempty"`
}

// OwnInstance is a registration on a server's own node.
type OwnInstance struct {
	ID, Service string
	// Reason says why the instance has not moved to the shared node. It is empty if the server has
	// no shared node.
	Reason string `json:",omitempty"`
}

// Problems returns the current problems.
func (m *Member) Problems() Problems {
	m.mu.Lock()
	stayed, joinErr := m.unmoved, m.joinErr
	m.mu.Unlock()
	p := Problems{Node: m.cfg.Settings.SharedNode()}
	if p.Node == "" {
		p.Own = m.foreignInstances()
		return p
	}
	if joinErr != nil {
		p.Join = joinErr.Error()
	}
	p.HiddenFromDNS = m.hiddenFromDNS(p.Node)
	for _, id := range slices.Sorted(maps.Keys(stayed)) {
		if own := m.cfg.Own.ClientService(id); own != nil {
			p.Own = append(p.Own, OwnInstance{id, own.Service.Name, stayed[id].reason})
		}
	}
	return p
}

func (m *Member) hiddenFromDNS(node string) bool {
	return m.dnsReads(m.cfg.Self.Name) && !m.dnsReads(node)
}

// dnsReads reports whether this server's DNS token may read a node.
func (m *Member) dnsReads(node string) bool {
	if m.cfg.Enforcer == nil {
		return true
	}
	caller, err := m.cfg.Enforcer.Authorizer(m.cfg.Replica.Machine.View(), m.cfg.Tokens.DNS())
	return err == nil && caller.Decide(acl.Node, node, acl.Read).Allowed
}

// foreignInstances returns the instances that were registered with this server through the HTTP
// API, but run on other hosts. It returns nil in a cluster with a single server, because no other
// server could take over the registrations.
func (m *Member) foreignInstances() (foreign []OwnInstance) {
	if len(m.cfg.Replica.Node.Peers()) < 2 {
		return nil
	}
	hostname, _ := os.Hostname()
	interfaces, _ := net.InterfaceAddrs()
	here := []string{"", "localhost", firstLabel(hostname), firstLabel(m.cfg.Self.Name), m.cfg.Address.String()}
	for _, a := range interfaces {
		address, _, _ := strings.Cut(a.String(), "/")
		here = append(here, address)
	}
	for _, s := range m.cfg.Own.Services() {
		host := firstLabel(s.Address)
		ip, err := netip.ParseAddr(s.Address)
		if err == nil {
			host = ip.Unmap().String()
		}
		if !ip.IsLoopback() && !slices.Contains(here, host) && !m.cfg.Own.FileService(s.ID) {
			foreign = append(foreign, OwnInstance{ID: s.ID, Service: s.Name})
		}
	}
	return foreign
}

func firstLabel(name string) string {
	label, _, _ := strings.Cut(strings.ToLower(name), ".")
	return label
}
