package api

import (
	"net/http"
	"strconv"
	"time"

	"github.com/muster-sd/muster/kv/mvcc"
)

// raftProtocol is the Raft protocol version that the API reports for every server.
const raftProtocol = "3"

// requireOperator wraps a handler so that it responds with status 501 if [Deps.Operator] is nil.
// Otherwise it adds the caller's token to the request's context, and calls the handler.
func requireOperator(serve handler) handler {
	return func(c *call) (any, error) {
		if c.h.Operator == nil {
			return unimplemented(c)
		}
		c.passToken()
		return serve(c)
	}
}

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
		shown := raftServer{s.ID, s.Node, s.Address, s.Leader, raftProtocol, s.Voter, s.LastIndex}
		if shown.Node == "" {
			shown.Node = textUnknownServer
		}
		servers = append(servers, shown)
	}
	return struct {
		Servers []raftServer
		Index   uint64
	}{servers, known.Index}, nil
}

// removePeer removes one server from the Raft configuration.
func removePeer(c *call) (any, error) {
	p := PeerName{ID: c.value("id"), Address: c.value("address")}
	switch {
	case p == PeerName{}:
		return nil, badRequest(textNoPeer)
	case p.ID != "" && p.Address != "":
		return nil, badRequest(textTwoPeers)
	}
	err := c.h.Operator.RemovePeer(c.r.Context(), c.datacenter(), p)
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
	err := c.h.Operator.TransferLeader(c.r.Context(), c.datacenter(), id)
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

// span is a duration that is always encoded as a JSON string, such as "10s".
type span time.Duration

// MarshalJSON encodes the duration as a string with units.
func (s span) MarshalJSON() ([]byte, error) {
	return strconv.AppendQuote(nil, time.Duration(s).String()), nil
}

// UnmarshalJSON accepts a string with a unit, or integer nanoseconds.
func (s *span) UnmarshalJSON(b []byte) error { return (*duration)(s).UnmarshalJSON(b) }

// autopilotConfig is the JSON form of [AutopilotConfig].
type autopilotConfig struct {
	CleanupDeadServers      bool
	LastContactThreshold    span
	MaxTrailingLogs         uint64
	MinQuorum               uint
	ServerStabilizationTime span
	RedundancyZoneTag       string
	DisableUpgradeMigration bool
	UpgradeVersionTag       string
	CreateIndex             uint64
	ModifyIndex             uint64
}

func newAutopilotConfig(a AutopilotConfig) autopilotConfig {
	return autopilotConfig{
		a.CleanupDeadServers, span(a.LastContactThreshold), a.MaxTrailingLogs, a.MinQuorum, span(a.ServerStabilizationTime),
		a.RedundancyZoneTag, a.DisableUpgradeMigration, a.UpgradeVersionTag, a.CreateIndex, a.ModifyIndex,
	}
}

// config converts a request body to an AutopilotConfig. It ignores CreateIndex and ModifyIndex.
func (a autopilotConfig) config() AutopilotConfig {
	return AutopilotConfig{
		CleanupDeadServers:      a.CleanupDeadServers,
		LastContactThreshold:    time.Duration(a.LastContactThreshold),
		MaxTrailingLogs:         a.MaxTrailingLogs,
		MinQuorum:               a.MinQuorum,
		ServerStabilizationTime: time.Duration(a.ServerStabilizationTime),
		RedundancyZoneTag:       a.RedundancyZoneTag,
		DisableUpgradeMigration: a.DisableUpgradeMigration,
		UpgradeVersionTag:       a.UpgradeVersionTag,
	}
}

// getAutopilot returns the Autopilot configuration.
func getAutopilot(c *call) (any, error) {
	o, err := c.nonBlockingOptions()
	if err != nil {
		return nil, err
	}
	config, err := c.h.Operator.AutopilotConfig(c.r.Context(), o)
	return valueOrError(newAutopilotConfig(config), err)
}

// putAutopilot replaces the Autopilot configuration. A field that the request body omits gets its
// default value, not its previous value.
func putAutopilot(c *call) (any, error) {
	var cas *uint64
	if c.has("cas") {
		index, err := strconv.ParseUint(c.value("cas"), 10, 64)
		if err != nil {
			return nil, badRequest("Error parsing cas value: %q is not an index", c.value("cas"))
		}
		cas = &index
	}
	body := newAutopilotConfig(DefaultAutopilot())
	if err := c.decode(&body); err != nil {
		return nil, err
	}
	for _, field := range []struct {
		name  string
		value span
	}{{"LastContactThreshold", body.LastContactThreshold}, {"ServerStabilizationTime", body.ServerStabilizationTime}} {
		if field.value < 0 {
			return nil, badRequest("%s must not be negative, got %s", field.name, time.Duration(field.value))
		}
	}
	if body.MinQuorum > maxMinQuorum {
		return nil, badRequest("MinQuorum must be at most %d, got %d", maxMinQuorum, body.MinQuorum)
	}
	return valueOrError(c.h.Operator.SetAutopilot(c.r.Context(), c.writeOptions(), body.config(), cas))
}

// serverHealth is the JSON form of one server's health, as the leader sees it.
type serverHealth struct {
	ID          string
	Name        string
	Address     string
	SerfStatus  string
	Version     string
	Leader      bool
	LastContact span
	LastTerm    uint64
	LastIndex   uint64
	Healthy     bool
	Voter       bool
	StableSince time.Time
}

// autopilotHealth returns the health of the servers. It responds with status 429 if the cluster is
// unhealthy, for clients that look only at the status.
func autopilotHealth(c *call) (any, error) {
	o, err := c.nonBlockingOptions()
	if err != nil {
		return nil, err
	}
	health, err := c.h.Operator.AutopilotHealth(c.r.Context(), o)
	if err != nil {
		return nil, err
	}
	servers := make([]serverHealth, 0, len(health.Servers))
	for _, s := range health.Servers {
		servers = append(servers, serverHealth{
			s.ID, s.Name, s.Address, s.Status, s.Version, s.Leader, span(s.LastContact), s.LastTerm, s.LastIndex,
			s.Healthy, s.Voter, s.StableSince.UTC(),
		})
	}
	status := http.StatusOK
	if !health.Healthy {
		status = http.StatusTooManyRequests
	}
	return jsonWithStatus{status, struct {
		Healthy          bool
		FailureTolerance int
		Servers          []serverHealth
	}{health.Healthy, health.FailureTolerance, servers}}, nil
}

// autopilotServer is the JSON form of one server in the response of autopilotState.
type autopilotServer struct {
	ID          string
	Name        string
	Address     string
	NodeStatus  string
	Version     string
	LastContact span
	LastTerm    uint64
	LastIndex   uint64
	Healthy     bool
	Reason      string `json:",omitempty"`
	StableSince time.Time
	ReadReplica bool
	Status      string
	Meta        map[string]string
	NodeType    string
}

func newAutopilotServer(s ServerHealth) autopilotServer {
	status := "non-voter"
	switch {
	case s.Leader:
		status = "leader"
	case s.Voter:
		status = "voter"
	}
	meta := s.Meta
	if meta == nil {
		meta = map[string]string{}
	}
	return autopilotServer{
		ID: s.ID, Name: s.Name, Address: s.Address, NodeStatus: s.Status, Version: s.Version,
		LastContact: span(s.LastContact), LastTerm: s.LastTerm, LastIndex: s.LastIndex,
		Healthy: s.Healthy, Reason: s.Reason, StableSince: s.StableSince.UTC(), Status: status, Meta: meta,
		// Muster has no other node types. Every server becomes a voter once it is stable.
		NodeType: "voter",
	}
}

// autopilotState returns the health of the servers, keyed by server ID.
func autopilotState(c *call) (any, error) {
	o, err := c.nonBlockingOptions()
	if err != nil {
		return nil, err
	}
	state, err := c.h.Operator.AutopilotState(c.r.Context(), o)
	if err != nil {
		return nil, err
	}
	leader, voters := "", []string{}
	servers := make(map[string]autopilotServer, len(state.Servers))
	for _, s := range state.Servers {
		servers[s.ID] = newAutopilotServer(s)
		if s.Voter {
			voters = append(voters, s.ID)
		}
		if s.Leader {
			leader = s.ID
		}
	}
	return struct {
		Healthy                    bool
		FailureTolerance           int
		OptimisticFailureTolerance int
		Servers                    map[string]autopilotServer
		Leader                     string
		Voters                     []string
	}{state.Healthy, state.FailureTolerance, state.OptimisticFailureTolerance, servers, leader, voters}, nil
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

func newUsage(u Usage) usage {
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
