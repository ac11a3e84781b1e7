package api

import (
	"cmp"
	"net/http"
	"time"

	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/internal/mvcc"
)

// raftProtocol is the Raft protocol version that the API reports for every server.
const raftProtocol = "3"

// nonBlockingOptions is like readOptions, for an endpoint that does not support blocking queries.
// It clears the index and the wait time.
func (c *call) nonBlockingOptions() (mvcc.ReadOptions, error) {
	o, err := c.readOptions()
	o.Index, o.Wait = 0, 0
	return o, err
}

// raftServer is the JSON form of a server in the Raft configuration.
type raftServer struct {
	ID              string
	Node            string
	Address         string
	Leader          bool
	ProtocolVersion string
	Voter           bool
	LastIndex       uint64
}

// raftConfiguration lists the servers in the Raft configuration.
func raftConfiguration(c *call) (any, error) {
	o, err := c.nonBlockingOptions()
	if err != nil {
		return nil, err
	}
	known, err := c.h.Operator.RaftConfiguration(c.r.Context(), o)
	if err != nil {
		return nil, err
	}
	servers := make([]raftServer, 0, len(known.Servers))
	for _, s := range known.Servers {
		name := cmp.Or(s.Node, textUnknownServer)
		servers = append(servers, raftServer{s.ID, name, s.Address, s.Leader, raftProtocol, s.Voter, s.LastIndex})
	}
	return struct {
		Servers []raftServer
		Index   uint64
	}{servers, known.Index}, nil
}

// removePeer removes one server from the Raft configuration.
func removePeer(c *call) (any, error) {
	p := apitype.PeerName{ID: c.value("id"), Address: c.value("address")}
	switch {
	case p == apitype.PeerName{}:
		return nil, badRequest(textNoPeer)
	case p.ID != "" && p.Address != "":
		return nil, badRequest(textTwoPeers)
	}
	err := c.h.Operator.RemovePeer(c.r.Context(), c.operation(), p)
	switch {
	case err == nil:
		return empty{}, nil
	case mvcc.CodeOf(err) != mvcc.Unknown:
		return nil, err
	case p.ID != "":
		return nil, refuse(http.StatusInternalServerError, "id %q was not found in the Raft configuration", p.ID)
	}
	return nil, refuse(http.StatusInternalServerError, "address %q was not found in the Raft configuration", p.Address)
}

// transferLeader makes another server the leader.
func transferLeader(c *call) (any, error) {
	id := c.value("id")
	err := c.h.Operator.TransferLeader(c.r.Context(), c.operation(), id)
	switch {
	case err == nil:
		return struct{ Success bool }{true}, nil
	case mvcc.CodeOf(err) != mvcc.Unknown:
		return nil, err
	case id == "" || err.Error() == textNoOtherServer:
		return nil, refuse(http.StatusInternalServerError, textNoOtherServer)
	}
	return nil, refuse(http.StatusInternalServerError, "Could not find address for server id %s", id)
}

// meshKinds lists the kinds of service mesh instances. Clients expect a count for each kind in a
// usage report, even if the count is zero.
var meshKinds = []string{"api-gateway", "connect-native", "connect-proxy", "ingress-gateway", "mesh-gateway", "terminating-gateway"}

// usage is the JSON form of [Usage].
type usage struct {
	Nodes                    int
	Services                 int
	ServiceInstances         int
	ConnectServiceInstances  map[string]int
	BillableServiceInstances int
}

func newUsage(u apitype.Usage) usage {
	connect := make(map[string]int, len(meshKinds))
	for _, kind := range meshKinds {
		connect[kind] = u.Connect[kind]
	}
	return usage{u.Nodes, u.Services, u.Instances, connect, u.Billable}
}

// operatorUsage returns the numbers of registered nodes, services and instances.
func operatorUsage(c *call) (any, error) {
	o, err := c.readOptions()
	if err != nil {
		return nil, err
	}
	counted, meta, err := readDrainable(c, o, c.has("global"), c.h.Operator.Usage)
	if err != nil {
		return nil, err
	}
	c.setMeta(meta, true)
	shown := make(map[string]usage, len(counted))
	for dc, u := range counted {
		shown[dc] = newUsage(u)
	}
	return struct {
		Usage map[string]usage
		// The remaining fields repeat the response headers, for clients that read only the body.
		Index                 uint64
		LastContact           time.Duration
		KnownLeader           bool
		ConsistencyLevel      string
		NotModified           bool
		Backend               int
		ResultsFilteredByACLs bool
	}{
		Usage: shown, Index: max(meta.Index, 1), LastContact: meta.LastContact, KnownLeader: meta.KnownLeader,
		ConsistencyLevel: meta.Mode.String(),
	}, nil
}
