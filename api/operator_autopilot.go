package api

import (
	"encoding/json/jsontext"
	"net/http"
	"strconv"
	"time"

	"github.com/muster-sd/muster/api/apitype"
)

// span is a duration that is always encoded as a JSON string, such as "10s".
type span time.Duration

// MarshalJSON encodes the duration as a string with units.
func (s span) MarshalJSON() ([]byte, error) {
	return strconv.AppendQuote(nil, time.Duration(s).String()), nil
}

// UnmarshalJSONFrom accepts a string with a unit, or integer nanoseconds.
func (s *span) UnmarshalJSONFrom(in *jsontext.Decoder) error {
	return (*duration)(s).UnmarshalJSONFrom(in)
}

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

func newAutopilotConfig(a apitype.AutopilotConfig) autopilotConfig {
	return autopilotConfig{
		a.CleanupDeadServers, span(a.LastContactThreshold), a.MaxTrailingLogs, a.MinQuorum, span(a.ServerStabilizationTime),
		a.RedundancyZoneTag, a.DisableUpgradeMigration, a.UpgradeVersionTag, a.CreateIndex, a.ModifyIndex,
	}
}

// config converts a request body to an AutopilotConfig. It ignores CreateIndex and ModifyIndex.
func (a autopilotConfig) config() apitype.AutopilotConfig {
	return apitype.AutopilotConfig{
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

func newAutopilotServer(s apitype.ServerHealth) autopilotServer {
	status := "non-voter"
	switch {
	case s.Leader:
		status = "leader"
	case s.Voter:
		status = "voter"
	}
	return autopilotServer{
		ID: s.ID, Name: s.Name, Address: s.Address, NodeStatus: s.Status, Version: s.Version,
		LastContact: span(s.LastContact), LastTerm: s.LastTerm, LastIndex: s.LastIndex,
		Healthy: s.Healthy, Reason: s.Reason, StableSince: s.StableSince.UTC(), Status: status, Meta: nonNilMap(s.Meta),
		// Muster has no other node types. Every server becomes a voter once it is stable.
		NodeType: "voter",
	}
}

// autopilotReport is the response of GET /v1/operator/autopilot/state.
type autopilotReport struct {
	Healthy                    bool
	FailureTolerance           int
	OptimisticFailureTolerance int
	Servers                    map[string]autopilotServer
	Leader                     string
	Voters                     []string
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
	return autopilotReport{state.Healthy, state.FailureTolerance, state.OptimisticFailureTolerance, servers, leader, voters}, nil
}
