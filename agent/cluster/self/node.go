// Package self describes the local agent: its catalog node, gossip tags, status and gauges.
package self

import (
	"fmt"
	"maps"
	"net/netip"
	"strconv"
	"strings"

	"github.com/muster-sd/muster/agent/cluster/membership"
	"github.com/muster-sd/muster/agent/config"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/internal/version"
)

// Metadata keys that every agent's node has. Clients compare the whole metadata map, so these keys
// must be present.
const (
	metaVersion = "consul-version"
	metaSegment = "consul-network-segment"
)

// Node returns this agent's node as it should appear in the catalog.
func Node(c *config.Config, id string) catalog.Node {
	addresses := map[string]string{}
	maps.Copy(addresses, c.TaggedAddresses)
	addresses["lan"] = c.AdvertiseAddr.String()
	addresses["wan"] = c.AdvertiseAddrWAN.String()
	for kind, addr := range map[string]netip.Addr{
		"lan_ipv4": c.AdvertiseIPv4, "lan_ipv6": c.AdvertiseIPv6,
		"wan_ipv4": c.AdvertiseWANIPv4, "wan_ipv6": c.AdvertiseWANIPv6,
	} {
		if addr.IsValid() {
			addresses[kind] = addr.String()
		}
	}
	meta := map[string]string{metaVersion: version.Consul, metaSegment: ""}
	maps.Copy(meta, c.NodeMeta)
	n := catalog.Node{
		ID: id, Name: c.NodeName, Address: c.AdvertiseAddr.String(),
		TaggedAddresses: addresses, Meta: meta, Locality: c.Locality,
	}
	// Trim white space from the addresses, as the servers do when they store the node. Otherwise
	// every anti-entropy sync would find a difference.
	n.TrimAddresses()
	return n
}

// Member returns this agent's gossip member, with the tags that it advertises. port is the number
// of the server port, and is used only on a server.
func Member(c *config.Config, id string, port int) gossip.Member {
	tags := map[string]string{
		"role": gossip.RoleClient, "dc": c.Datacenter, "id": id,
		"build": version.Consul + ":" + buildRevision(), version.Tag: version.Muster, "segment": "",
		"vsn": strconv.Itoa(gossip.ProtocolCur), "vsn_min": "2", "vsn_max": "3",
	}
	if c.AdvertiseReconnectTimeout > 0 {
		tags["rc_tm"] = c.AdvertiseReconnectTimeout.String()
	}
	m := gossip.Member{Name: c.NodeName, ID: id, Addr: c.AdvertiseAddr, Tags: tags}
	if !c.Server {
		return m
	}
	maps.Copy(tags, map[string]string{
		"role": gossip.RoleServer, "port": strconv.Itoa(port), "raft_vsn": "3", "acls": "0", "ft_fs": "1", "ft_si": "1",
		membership.VersionTag: strconv.Itoa(state.ProtocolVersion),
	})
	if c.ACL.Enabled {
		tags["acls"] = "1"
	}
	if c.TLS.Internal.CertFile != "" {
		tags["use_tls"] = "1"
	}
	switch {
	case c.Bootstrap || c.Dev:
		tags["bootstrap"] = "1"
	case c.BootstrapExpect > 0:
		tags["expect"] = strconv.Itoa(c.BootstrapExpect)
	}
	if c.Ports.SerfWAN > 0 {
		tags["wan_join_port"] = strconv.Itoa(c.Ports.SerfWAN)
	}
	return m
}

// buildRevision returns the source revision for the gossip tag "build", cut or padded to eight
// characters.
func buildRevision() string {
	revision, _, _ := strings.Cut(version.Revision(), "+")
	return fmt.Sprintf("%.8s", revision+"00000000")
}
