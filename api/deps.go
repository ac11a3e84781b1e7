package api

import (
	"context"
	"log/slog"
	"net/http"
	"net/netip"
	"time"

	"github.com/muster-sd/muster/agent/audit"
	"github.com/muster-sd/muster/agent/memory"
	"github.com/muster-sd/muster/agent/migration"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/consumer"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/kv/cache"
	"github.com/muster-sd/muster/kv/mvcc"
)

// Deps is what the interface is made of. Every field is needed, except those of
// Config and where it says otherwise.
type Deps struct {
	Config Config
	Store  Store
	Status Status
	Local  Local
	Agent  Agent
	// AwaitsVote reports whether this agent is a server whose vote does not count yet. It may be nil.
	AwaitsVote func() bool
	// OnlyPassing returns the current value of dns_config.only_passing. It may be nil.
	OnlyPassing func() bool
	// XDSOmits returns why an instance is no xDS endpoint, or "". It is nil unless the agent serves xDS.
	XDSOmits func(*health.Entry) string
	// Budget bounds large requests and responses. It may be nil.
	Budget *memory.Budget
	// Caches is the memory that the agent's caches share. It may be nil.
	Caches *cache.Pool
	// Failed is told of each request that fails, and with status 200 of each whose results ACLs filter. route is its pattern, or
	// empty. It may be nil, and must not block.
	Failed func(r *http.Request, route string, status int, reason string)
	// Audit may be nil.
	Audit *audit.Log
	// Operator, Doctor, Snapshots, Why, Keyring and Events may be missing: their endpoints then say so.
	Operator Operator
	Doctor   Doctor
	// Consumers records the clients of each service. ListConsumers collects those of a datacenter, and authorizes
	// the token in o. Both may be nil.
	Consumers     consumer.Recorder
	ListConsumers func(ctx context.Context, o mvcc.ReadOptions, q consumer.Request) (*consumer.Result, error)
	// DiscoveryCache returns a new, unfiltered status of the discovery cache. It may be nil.
	DiscoveryCache func() DiscoveryCache
	Snapshots      Snapshots
	Why            Why
	Keyring        Keyring
	Events         Events
	// MigrationStatus decodes the result of a migration command. It is optional too.
	MigrationStatus func(health.Result) (*migration.Status, error)
	// Recheck asks for the results of a target's checks that are younger than maxAge, and authorizes the token. It may be nil.
	Recheck func(ctx context.Context, o mvcc.ReadOptions, t health.DrainTarget, maxAge time.Duration) (*check.Findings, error)
	// DrainEffect decodes the result of a drain command. It is optional too.
	DrainEffect func(health.Result) (*health.DrainEffect, error)
	// Federation may be nil: the keyring and the coordinates then cover only this datacenter.
	Federation Federation
	// Remote may be nil if there are no other datacenters.
	Remote Remote
	// Access and Tokens are nil if access control is off: everybody may then do everything.
	Access Access
	Tokens Tokens
	// ACLReplication may be nil, which reports replication as disabled.
	ACLReplication ACLReplication
	// Telemetry is where requests are counted, and where the log is followed.
	Telemetry Telemetry
	Logger    *slog.Logger
}

// Config is what the interface is told by the agent's configuration.
type Config struct {
	// Datacenter and NodeName are the agent's own.
	Datacenter string
	NodeName   string
	// Zone is the agent's locality.zone, or empty.
	Zone string
	// Pretty indents every JSON answer, as dev mode does.
	Pretty bool
	// MaxValueSize is the largest value of a key in bytes; zero means
	// [kv.DefaultMaxValueSize].
	MaxValueSize int64
	// MaxTxnSize is the largest body of a transaction in bytes, unless MaxValueSize
	// is larger; zero means 512 KiB.
	MaxTxnSize int64
	// MinSessionTTL is the shortest time to live of a session; zero means
	// 10 s.
	MinSessionTTL time.Duration
	// DefaultQueryTime and MaxQueryTime are how long a blocking query waits if it
	// does not say, and at most; zero means 300 s and 600 s.
	DefaultQueryTime time.Duration
	MaxQueryTime     time.Duration
	// NoCoordinates refuses to tell where nodes stand in the network.
	NoCoordinates bool
	// ResponseHeaders are added to every answer.
	ResponseHeaders map[string]string
	// BlockEndpoints are path prefixes that are answered with 403.
	BlockEndpoints []string
	// AllowWriteFrom are the networks from which requests may change something;
	// none means all. Requests over a Unix socket always may.
	AllowWriteFrom []netip.Prefix
	// UseCache honours ?cached.
	UseCache bool
	// CachedLifetime, unless it is zero, overrides how long such a request is remembered.
	CachedLifetime time.Duration
	// DiscoveryMaxStale, if it is above zero, makes reads of catalog and health
	// that do not say how fresh they are to be stale ones, bounded by it.
	DiscoveryMaxStale time.Duration
	// DiscoveryFallbackMaxStale, if it is above zero, makes those reads stale only while the leader
	// fails. DiscoveryMaxStale takes precedence.
	DiscoveryFallbackMaxStale time.Duration
	// TranslateAddresses shows nodes and services of other datacenters with their WAN addresses.
	TranslateAddresses bool
	// AllowUnprintable switches off the refusal of unprintable characters in paths.
	AllowUnprintable bool
	// Debug serves /debug/pprof, until the handler is told otherwise.
	Debug bool
	// UIPath is where the web page is served, as in "/ui/"; empty serves none, until the
	// handler is told otherwise.
	UIPath string
	// ACLDefaultPolicy decides where no rule does: allow or deny. ACLDownPolicy is what
	// counts while no server can be asked. Both only matter with [Deps.Access].
	ACLDefaultPolicy string
	ACLDownPolicy    string
}

// Store answers questions about the replicated state and changes it.
type Store interface {
	// Read answers a query of package kv, catalog or health by a value of the type that
	// the query's documentation names. Others share it: nobody may write to it.
	Read(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error)
	// Apply carries out a command of the same packages. Operations of a transaction that
	// fail are no error: the result names them.
	Apply(ctx context.Context, o mvcc.WriteOptions, cmd any) (health.Result, error)
}

// Reader is the part of a [Store] that answers questions.
type Reader interface {
	Read(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error)
}

// Read answers a query by a value of the type R, which the query's documentation names.
func Read[R any](ctx context.Context, from Reader, o mvcc.ReadOptions, q any) (R, mvcc.Meta, error) {
	value, meta, err := from.Read(ctx, o, q)
	if err != nil {
		var none R
		return none, meta, err
	}
	return value.(R), meta, nil
}

// Status tells who leads and who takes part, as addresses of server ports.
type Status interface {
	Leader(ctx context.Context, dc string) (string, error)
	Peers(ctx context.Context, dc string) ([]string, error)
	// Datacenters lists the known datacenters, the agent's own first.
	Datacenters(ctx context.Context) ([]string, error)
}

// Local is what is registered at this agent. Errors of code [mvcc.Unknown] mean
// that the ID is not known here; those of [mvcc.Invalid] that the definition
// cannot be accepted. Options name who asks for a change; their datacenter means nothing
// here.
type Local interface {
	// Services and Checks are ordered by ID, and shared: nobody may write to them.
	Services() []*catalog.Service
	Checks() []*health.Check
	// Check returns one check, or nil. It is shared too.
	Check(id string) *health.Check
	// WatchService returns one instance, or nil, and a channel that is closed when
	// its definition changes or it is removed.
	WatchService(id string) (*catalog.Service, <-chan struct{})
	// AddService registers an instance with its checks. With replace, checks of
	// the instance that r does not name are removed.
	AddService(ctx context.Context, o mvcc.WriteOptions, r check.Registration, replace bool) error
	RemoveService(ctx context.Context, o mvcc.WriteOptions, id string) error
	AddCheck(ctx context.Context, o mvcc.WriteOptions, d check.Definition) error
	RemoveCheck(ctx context.Context, o mvcc.WriteOptions, id string) error
	// UpdateTTL sets the status and output of a check of kind TTL.
	UpdateTTL(ctx context.Context, o mvcc.WriteOptions, id string, status health.Status, output string) error
	// SetNodeMaintenance takes the node out of service or puts it back, and
	// SetServiceMaintenance one instance. To ask for what is so changes nothing.
	SetNodeMaintenance(ctx context.Context, o mvcc.WriteOptions, on bool, reason string) error
	SetServiceMaintenance(ctx context.Context, o mvcc.WriteOptions, id string, on bool, reason string) error
}

// Agent tells about the agent itself, and does what is asked of it as a whole.
type Agent interface {
	Self() Self
	Members() []Member
	// MembersWAN lists the servers under the names and addresses by which other
	// datacenters would know them. A client agent knows none.
	MembersWAN() []Member
	Host() Host
	// Join makes the agent a member of the pool that an address belongs to, with a
	// port or without; wan means the pool of servers across datacenters. It returns
	// when the agent is one.
	Join(ctx context.Context, address string, wan bool) error
	// ForceLeave makes a member that failed one that left, and with prune forgets
	// it. An error of code [mvcc.Unknown] means that there is no member of that
	// name. One that is alive is left alone, without an error.
	ForceLeave(ctx context.Context, node string, wan, prune bool) error
	// Leave begins to take the agent out of service for good. It returns when the
	// others were told, or could not be, and does not wait for the end.
	Leave()
	// Reload reads the configuration again and takes over what may change, or
	// nothing if it fails.
	Reload(ctx context.Context) (ReloadReport, error)
}

// ReloadReport is what reading the configuration again led to: the keys whose
// values were taken over, and those that wait for a restart.
type ReloadReport struct {
	Applied []ReloadChange `json:",omitempty"`
	Restart []ReloadChange `json:",omitempty"`
	// More is how many changes of both kinds were left out.
	More int `json:",omitempty"`
	// Warnings are those about the configuration that the previous one did not have.
	Warnings []string `json:",omitempty"`
	// MoreWarnings is the number of omitted warnings.
	MoreWarnings int `json:",omitempty"`
}

// ReloadChange is a key whose value changed, and from what to what.
type ReloadChange struct{ Key, Text string }

// Telemetry measures, and tells what it measured and what is logged.
type Telemetry interface {
	// Requests returns what notes that a request to an endpoint was answered, or refused.
	Requests(path string) func(method string, took time.Duration, refused bool)
	// Answered notes how long a request took that did not wait for a change.
	Answered(took time.Duration)
	// RequestFailed notes that a request was answered with an error.
	RequestFailed(status int)
	// Metrics are those of the last whole interval, or of the first one while it
	// lasts.
	Metrics() Metrics
	// MetricsHistory is what the agent did in the last hour.
	MetricsHistory() MetricsHistory
	// Prometheus returns all of them as text for Prometheus, or false if that is off.
	Prometheus() ([]byte, bool)
	// FollowMetrics hands over those of each interval as it ends, until ctx ends
	// or give fails.
	FollowMetrics(ctx context.Context, give func(Metrics) error)
	// Monitor sends what is logged at a level or above it, a line at a time with
	// its line end, until ctx ends. Who does not keep up loses lines, and is sent
	// one that says how many.
	Monitor(ctx context.Context, level slog.Level, asJSON bool) (<-chan []byte, error)
}

// Self describes the agent.
type Self struct {
	Datacenter        string
	PrimaryDatacenter string
	NodeName          string
	NodeID            string
	Server            bool
	// Version is the level of compatibility that clients look for; MusterVersion
	// is Muster's own.
	Version       string
	Revision      string
	BuildDate     string
	MusterVersion string
	// Meta is the node's metadata.
	Meta map[string]string
	// Debug is the running configuration by unstable names, without secrets.
	Debug map[string]any
	// Stats are groups of values for people.
	Stats  map[string]map[string]string
	Member Member
	// Coordinate is where the agent stands in the network, or nil if nobody is to know.
	Coordinate *catalog.Coordinate
}

// Member is an agent as gossip sees it.
type Member struct {
	Name        string
	Addr        string
	Port        uint16
	Tags        map[string]string
	Status      int
	ProtocolMin uint8
	ProtocolMax uint8
	ProtocolCur uint8
	DelegateMin uint8
	DelegateMax uint8
	DelegateCur uint8
}
