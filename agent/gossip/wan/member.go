package wan

import (
	"crypto/sha256"
	"encoding/hex"
	"maps"
	"net"
	"net/netip"
	"strconv"
	"strings"

	"github.com/muster-sd/muster/agent/gossip"
)

const (
	// PortTag is the LAN tag with a server's WAN gossip port. [Open] sets it once the port is bound.
	PortTag = "wan_join_port"
	// addressTag is the LAN tag with a server's WAN address, if that differs from its LAN address.
	addressTag = "wan_addr"
	// nodeIDTag is the WAN tag with a server's node ID. In the WAN pool, the tag "id" holds the
	// suffix of the member's name instead; see [wireMember].
	nodeIDTag  = "node_id"
	versionTag = "log_vsn"
)

// Server is a member of the WAN pool. Its name is NODE.DATACENTER.
type Server struct {
	gossip.Member
	Datacenter string
	// Address is the server's WAN address with its RPC port.
	Address string
	// Cluster is zero until the server knows its cluster ID.
	Cluster [16]byte
	// Version is the server's protocol version.
	Version int

	wire gossip.Member
}

// Participates reports whether a member of the LAN pool is also in a WAN pool.
func Participates(m gossip.Member) bool { return m.Tags[PortTag] != "" }

// wireMember converts a server of the LAN pool to its entry in the WAN gossip pool, with the
// address at. The entry's name is NODE.DATACENTER/SUFFIX, where the suffix is a hash of the name,
// node ID and address. A server that was replaced or moved therefore gets a new name, and does not
// conflict with its old entry, which memberlist may still consider alive. memberlist cannot move a
// live member, and at WAN timing it takes up to a minute to declare one dead.
func wireMember(lan gossip.Member, at netip.AddrPort) gossip.Member {
	name := lan.Name + "." + datacenter(lan)
	sum := sha256.Sum256([]byte(name + " " + lan.ID + " " + at.String()))
	suffix := hex.EncodeToString(sum[:6])
	tags := maps.Clone(lan.Tags)
	delete(tags, "segment")
	delete(tags, gossip.UnsyncedTag)
	tags[nodeIDTag], tags[PortTag] = lan.ID, strconv.Itoa(int(at.Port()))
	return gossip.Member{Name: name + "/" + suffix, ID: suffix, Addr: at.Addr(), Port: at.Port(), Tags: tags}
}

// newServer converts an entry of the WAN gossip pool to a Server. It is the inverse of
// [wireMember].
func newServer(wire gossip.Member) Server {
	s := Server{
		Member: wire, Datacenter: datacenter(wire), Address: net.JoinHostPort(wire.Addr.String(), wire.Tags["port"]),
		Version: version(wire), wire: wire,
	}
	s.Name, s.ID, s.Tags = strings.TrimSuffix(wire.Name, "/"+wire.ID), wire.Tags[nodeIDTag], maps.Clone(wire.Tags)
	s.Tags["id"] = s.ID
	delete(s.Tags, nodeIDTag)
	if id, err := hex.DecodeString(cluster(wire)); err == nil {
		copy(s.Cluster[:], id)
	}
	return s
}

func datacenter(m gossip.Member) string { return m.Tags["dc"] }

func cluster(m gossip.Member) string { return m.Tags[gossip.ClusterTag] }

func alive(m gossip.Member) bool { return m.Status == gossip.Alive }

func version(m gossip.Member) int {
	n, _ := strconv.Atoi(m.Tags[versionTag])
	return n
}
