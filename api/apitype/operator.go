package apitype

import (
	"context"
	"io"
	"time"

	"github.com/muster-sd/muster/internal/mvcc"
)

// Operator reports on the servers of a datacenter, and changes their Raft membership and their
// Autopilot configuration.
//
// Reads take the datacenter and the consistency mode from their options. Except for Usage, they do
// not support blocking queries.
type Operator interface {
	// RaftConfiguration lists the servers in the Raft configuration. Any server can respond to a
	// stale read from its own copy of the configuration.
	RaftConfiguration(ctx context.Context, o mvcc.ReadOptions) (RaftConfiguration, error)
	// RemovePeer removes one server from the Raft configuration. An error with code [mvcc.Unknown]
	// means that the configuration has no server with that ID or address.
	RemovePeer(ctx context.Context, o mvcc.WriteOptions, p PeerName) error
	// TransferLeader transfers leadership to the server with the given ID, or to the most suitable
	// follower if id is empty. It returns once the transfer is complete. An error with code
	// [mvcc.Unknown] means that there is no such server.
	TransferLeader(ctx context.Context, o mvcc.WriteOptions, id string) error
	// AutopilotConfig returns the stored Autopilot configuration with its indexes, or the defaults
	// if no configuration is stored.
	AutopilotConfig(ctx context.Context, o mvcc.ReadOptions) (AutopilotConfig, error)
	// SetAutopilot stores c, ignoring its indexes. If cas is not nil, it stores c only if the
	// stored configuration's ModifyIndex equals *cas. It reports whether c was stored.
	SetAutopilot(ctx context.Context, o mvcc.WriteOptions, c AutopilotConfig, cas *uint64) (bool, error)
	// AutopilotHealth returns the health of the servers, as the leader sees it.
	AutopilotHealth(ctx context.Context, o mvcc.ReadOptions) (AutopilotHealth, error)
	// AutopilotState is like AutopilotHealth, but returns more detail.
	AutopilotState(ctx context.Context, o mvcc.ReadOptions) (AutopilotState, error)
	// Usage counts the registered nodes, services and instances, keyed by datacenter. It covers the
	// datacenter in o, or all known datacenters if global is true. It supports blocking queries.
	Usage(ctx context.Context, o mvcc.ReadOptions, global bool) (map[string]Usage, mvcc.Meta, error)
}

// Snapshots saves the whole replicated state as a snapshot, and restores the state from a snapshot.
type Snapshots interface {
	// Save writes a snapshot to the writer that begin returns. It calls begin once, at the point
	// where only the writing itself can still fail. An earlier error can therefore be sent to the
	// client as an ordinary error response. With a stale read, any server saves its own state, even
	// if there is no leader.
	Save(ctx context.Context, o mvcc.ReadOptions, begin func(mvcc.Meta) io.Writer) error
	// Restore atomically replaces the state of the datacenter in w with the snapshot in r. It checks
	// that the datacenter is known before it reads r. It reads and verifies the whole snapshot before
	// it replaces anything. An error with code [mvcc.Invalid] means that r is not a snapshot, or is
	// damaged.
	Restore(ctx context.Context, w mvcc.WriteOptions, r io.Reader, o RestoreOptions) (RestoreReport, error)
}

// RaftConfiguration lists the servers that are members of the Raft cluster.
type RaftConfiguration struct {
	Servers []RaftServer
	// Index is the index of the Raft log entry that holds this configuration.
	Index uint64
}

// RaftServer is one server in the Raft configuration.
type RaftServer struct {
	ID string
	// Node is the server's node name, or empty if the name is unknown.
	Node string
	// Address is the address of the server's server port, or empty if it is unknown.
	Address string
	Leader  bool
	Voter   bool
	// LastIndex is the index of the last Raft log entry that the server is known to have.
	LastIndex uint64
}

// PeerName identifies a server in the Raft configuration, either by ID or by Address.
type PeerName struct {
	ID string
	// Address is the host and port of the server.
	Address string
}

// AutopilotConfig configures Autopilot, which monitors the servers' health, promotes new servers to
// voters, and removes failed servers.
type AutopilotConfig struct {
	// CleanupDeadServers enables the removal of failed servers, as far as removing them is safe.
	CleanupDeadServers bool
	// LastContactThreshold is how long a server may go without contact from the leader and still
	// count as healthy.
	LastContactThreshold time.Duration
	// MaxTrailingLogs is how many Raft log entries a server may lag behind and still count as
	// healthy.
	MaxTrailingLogs uint64
	// MinQuorum is the minimum number of voters that must remain when failed servers are removed.
	MinQuorum uint
	// ServerStabilizationTime is how long a new server must have been healthy before it becomes a
	// voter.
	ServerStabilizationTime time.Duration
	// The next three fields are stored and returned, but have no effect.
	RedundancyZoneTag       string
	DisableUpgradeMigration bool
	UpgradeVersionTag       string
	// CreateIndex and ModifyIndex are the Raft indexes at which the configuration was first stored
	// and last changed.
	CreateIndex uint64
	ModifyIndex uint64
}

// AutopilotHealth is the health of all servers together.
type AutopilotHealth struct {
	Healthy bool
	// FailureTolerance is how many healthy voters can fail without loss of quorum.
	FailureTolerance int
	// Stalled is true if the leader cannot commit its log entries, so that writes fail.
	Stalled bool `json:",omitempty"`
	Servers []ServerHealth
}

// ServerHealth is the health of one server, as the leader sees it.
type ServerHealth struct {
	ID      string
	Name    string
	Address string
	// Status is the server's state in the gossip pool: alive, leaving, left, failed or none.
	Status  string
	Version string
	Leader  bool
	Voter   bool
	Healthy bool
	// Reason says why the server is not healthy.
	Reason string
	// LastContact is the time since the server last heard from the leader. It is zero for the
	// leader itself.
	LastContact time.Duration
	LastTerm    uint64
	LastIndex   uint64
	// StableSince is when the value of Healthy last changed.
	StableSince time.Time
	// Meta is the node's metadata.
	Meta map[string]string
}

// AutopilotState extends [AutopilotHealth] with a figure that is derived from the servers' health.
type AutopilotState struct {
	AutopilotHealth
	// OptimisticFailureTolerance is like FailureTolerance, but may also count servers that would
	// become voters if others failed. Muster's servers report the same value in both fields.
	OptimisticFailureTolerance int
}

// Usage holds the numbers of nodes, services and instances that are registered in a datacenter.
type Usage struct {
	Nodes int
	// Services is the number of distinct service names, and Instances is the number of instances.
	// Both include the service under which the servers register themselves.
	Services  int
	Instances int
	// Billable is the number of instances, excluding the servers' own service and the proxies and
	// gateways of a service mesh.
	Billable int
	// Connect is the number of service mesh instances of each kind. A missing kind has no
	// instances.
	Connect map[string]int
}

// RestoreOptions are the parameters of a restore.
type RestoreOptions struct {
	// DiscardStores allows restoring a snapshot even if that would erase the data of the etcd or
	// ZooKeeper store.
	DiscardStores bool
	// DiscardRegistrations also rolls back the instances of agents and shared nodes to those in the
	// snapshot. By default, a restore keeps their current instances.
	DiscardRegistrations bool
	// ReviveTokens also restores the ACL tokens that the cluster has deleted since it saved the
	// snapshot. By default, a restore omits them.
	ReviveTokens bool
	// DryRun returns the report or the error of the restore, but changes nothing.
	DryRun bool
}

// RestoreReport is the response to a restore with ?report, and to a dry run.
type RestoreReport struct {
	// RegistrationsKept reports whether the restore keeps the current instances of agents and
	// shared nodes. It is false with DiscardRegistrations.
	RegistrationsKept bool
	// Kept is the number of current instances of agents and shared nodes. Critical and Omitted
	// count instances that were deregistered after the snapshot was taken. The Critical instances
	// are restored with critical checks, and the Omitted instances are not restored.
	Kept, Critical, Omitted int
	// UndoneTokenCount is the number of current ACL tokens that the restore deletes, because the
	// snapshot lacks them. UndoneTokens may list only some of those tokens.
	UndoneTokenCount int
	UndoneTokens     []UndoneToken `json:",omitempty"`
	// RevivedTokenCount is the number of deleted, unexpired ACL tokens that the restore brings
	// back. RevivedTokens may list only some of those tokens.
	RevivedTokenCount int
	RevivedTokens     []UndoneToken `json:",omitempty"`
	// OmittedTokenCount is the number of the snapshot's unexpired ACL tokens that the restore omits,
	// because the cluster has deleted them. OmittedTokens may list only some of those tokens.
	OmittedTokenCount int
	OmittedTokens     []UndoneToken `json:",omitempty"`
	// KeptTokenCount is 1 if the restore keeps the caller's token, which KeptTokens then lists. A restore
	// keeps that token if it omits a management token, and the caller would otherwise lose acl:write.
	KeptTokenCount int
	KeptTokens     []UndoneToken `json:",omitempty"`
	// KeptPolicyCount is the number of current traffic policies that the restore keeps. KeptPolicies
	// lists their services, or only some of them.
	KeptPolicyCount int
	KeptPolicies    []string `json:",omitempty"`
	// OmittedPolicyCount and OmittedPolicies are the same for the snapshot's policies that have been
	// deleted since.
	OmittedPolicyCount int
	OmittedPolicies    []string `json:",omitempty"`
}

// UndoneToken describes an ACL token in a [RestoreReport].
type UndoneToken struct {
	AccessorID, Description string
	// Node and Service are the names in the token's first node identity and first service identity.
	Node, Service string `json:",omitempty"`
}
