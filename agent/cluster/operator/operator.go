// Package operator implements the operator API: Raft membership, leadership transfer and
// Autopilot. It also transfers leadership away from a server whose disk is full, and repairs a
// server whose state has diverged.
package operator

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"

	"github.com/muster-sd/muster/agent/routing/forward"
	"github.com/muster-sd/muster/agent/routing/remote"
	"github.com/muster-sd/muster/agent/routing/route"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/internal/mvcc"
)

// PhraseMinQuorum is a stable log phrase. Operators search logs for it, so it must not change.
const PhraseMinQuorum = "MinQuorum of autopilot is more than there are voters: no voter that fails is removed until there are more"

// Operator implements [apitype.Operator]. It forwards requests that this agent cannot serve itself to
// the leader.
type Operator struct {
	Store apitype.Store
	// Servers sends requests to the other servers.
	Servers *forward.Store
	// Remote reaches other datacenters.
	Remote *remote.Router
	// Server executes operations locally. It is nil on a client agent.
	Server *Server
	// Initial is the Autopilot configuration that applies until one is stored.
	Initial state.AutopilotConfig
	Logger  *slog.Logger
}

var _ apitype.Operator = (*Operator)(nil)

// RaftConfiguration returns the servers in the Raft configuration.
func (o *Operator) RaftConfiguration(ctx context.Context, r mvcc.ReadOptions) (out apitype.RaftConfiguration, err error) {
	err = o.do(ctx, r.Datacenter, r.Token, operation{Name: opConfiguration, Stale: r.Mode == mvcc.Stale}, &out)
	return out, err
}

// RemovePeer removes a server from the Raft configuration.
func (o *Operator) RemovePeer(ctx context.Context, w mvcc.WriteOptions, p apitype.PeerName) error {
	return o.do(ctx, w.Datacenter, w.Token, operation{Name: opRemove, ID: p.ID, Address: p.Address}, nil)
}

// TransferLeader makes another server the leader.
func (o *Operator) TransferLeader(ctx context.Context, w mvcc.WriteOptions, id string) error {
	return o.do(ctx, w.Datacenter, w.Token, operation{Name: opTransfer, ID: id}, nil)
}

// AutopilotHealth returns the health of the servers as seen by the leader.
func (o *Operator) AutopilotHealth(ctx context.Context, r mvcc.ReadOptions) (apitype.AutopilotHealth, error) {
	s, err := o.AutopilotState(ctx, r)
	return s.AutopilotHealth, err
}

// AutopilotState is like [Operator.AutopilotHealth], but returns more detail.
func (o *Operator) AutopilotState(ctx context.Context, r mvcc.ReadOptions) (out apitype.AutopilotState, err error) {
	err = o.do(ctx, r.Datacenter, r.Token, operation{Name: opHealth}, &out)
	return out, err
}

// AutopilotConfig returns the Autopilot configuration.
func (o *Operator) AutopilotConfig(ctx context.Context, r mvcc.ReadOptions) (apitype.AutopilotConfig, error) {
	stored, _, err := apitype.Read[*state.AutopilotConfig](ctx, o.Store, r, &state.Autopilot{})
	if err != nil {
		return apitype.AutopilotConfig{}, err
	}
	if stored == nil {
		return shownAutopilot(o.Initial), nil
	}
	return shownAutopilot(*stored), nil
}

// SetAutopilot stores the Autopilot configuration.
func (o *Operator) SetAutopilot(ctx context.Context, w mvcc.WriteOptions, c apitype.AutopilotConfig, cas *uint64) (bool, error) {
	cmd := &state.SetAutopilot{Config: state.AutopilotConfig{
		CleanupDeadServers: c.CleanupDeadServers, LastContactThreshold: c.LastContactThreshold, MaxTrailingLogs: c.MaxTrailingLogs,
		MinQuorum: uint64(c.MinQuorum), ServerStabilizationTime: c.ServerStabilizationTime, RedundancyZoneTag: c.RedundancyZoneTag,
		DisableUpgradeMigration: c.DisableUpgradeMigration, UpgradeVersionTag: c.UpgradeVersionTag,
	}}
	if cas != nil {
		cmd.CAS, cmd.Index = true, *cas
	}
	r, err := o.Store.Apply(ctx, w, cmd)
	if err == nil && r.OK && !mvcc.IsRemote(w.Datacenter, o.Servers.Datacenter) {
		o.warnOfQuorum(ctx, w.Token, c.MinQuorum)
	}
	return r.OK, err
}

// warnOfQuorum logs a warning if MinQuorum exceeds the number of voters. The operator may be
// expecting more servers to join, but until they do, Autopilot removes no failed server.
func (o *Operator) warnOfQuorum(ctx context.Context, token string, least uint) {
	if least <= 1 {
		return
	}
	now, err := o.RaftConfiguration(ctx, mvcc.ReadOptions{Token: token, Mode: mvcc.Stale})
	if err != nil {
		return // the configuration was stored regardless
	}
	voters := uint(0)
	for _, s := range now.Servers {
		if s.Voter {
			voters++
		}
	}
	if least > voters {
		o.Logger.Warn(PhraseMinQuorum, "min_quorum", least, "voters", voters,
			"detail", "MinQuorum exceeds the number of voters, so Autopilot will not remove failed servers")
	}
}

func shownAutopilot(c state.AutopilotConfig) apitype.AutopilotConfig {
	return apitype.AutopilotConfig{
		CleanupDeadServers: c.CleanupDeadServers, LastContactThreshold: c.LastContactThreshold, MaxTrailingLogs: c.MaxTrailingLogs,
		MinQuorum: uint(c.MinQuorum), ServerStabilizationTime: c.ServerStabilizationTime, RedundancyZoneTag: c.RedundancyZoneTag,
		DisableUpgradeMigration: c.DisableUpgradeMigration, UpgradeVersionTag: c.UpgradeVersionTag,
		CreateIndex: c.CreateIndex, ModifyIndex: c.ModifyIndex,
	}
}

// do executes an operation in a datacenter, and decodes its result into v unless that is nil.
func (o *Operator) do(ctx context.Context, dc, token string, op operation, v any) error {
	body, err := json.Marshal(op)
	if err != nil {
		return err
	}
	router := route.Router{Servers: o.Servers, Remote: o.Remote}
	if o.Server != nil {
		router.Handler = o.Server.Serve
	}
	body, err = router.Call(ctx, mvcc.ReadOptions{Datacenter: dc, Token: token}, op.method(), body)
	if err != nil || v == nil {
		return err
	}
	if err := json.Unmarshal(body, v); err != nil {
		return fmt.Errorf("cannot decode the result of %s: %w", op.Name, err)
	}
	return nil
}
