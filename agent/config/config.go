package config

import (
	"log/slog"
	"net/netip"
	"time"

	"github.com/muster-sd/muster/agent/certs"
	"github.com/muster-sd/muster/agent/watch"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/internal/incident"
)

// Config is a resolved configuration: defaults are filled in, address templates are expanded, and
// all values are valid. It must not be modified.
type Config struct {
	// These fields identify the agent and its datacenter.
	Datacenter        string
	PrimaryDatacenter string
	NodeName          string
	// NodeID is the configured node ID. If it is empty, the agent generates an ID and stores it in
	// the data directory.
	NodeID string
	// HostNodeID makes the agent derive a missing node ID from the host's ID, instead of generating
	// a random one.
	HostNodeID      bool
	NodeMeta        map[string]string
	TaggedAddresses map[string]string
	Locality        *catalog.Locality

	// These fields select the agent's role, and how it runs.
	Dev             bool
	Server          bool
	Bootstrap       bool // this server may elect itself leader
	BootstrapExpect int
	DataDir         string // empty only in dev mode
	PidFile         string
	// SharedNode is the name of the shared node, or empty. A shared node is a catalog node that
	// holds the services registered over HTTP at any of the servers that use this name.
	SharedNode string
	// SharedCheckNetworks, unless it is empty, limits the addresses that the shared node's checks connect to.
	SharedCheckNetworks []netip.Prefix
	// CheckProbeNetworks holds the networks in which the agent probes the ports of checks, to
	// notice a crash at once. Nil selects the host's container networks, and an empty list turns
	// probing off.
	CheckProbeNetworks []netip.Prefix
	// AutoReload makes the agent poll its configuration files with [Watch], and reload when they
	// change.
	AutoReload bool

	// Addresses. A port number of zero or less disables the listener.
	BindAddr         netip.Addr
	AdvertiseAddr    netip.Addr
	AdvertiseAddrWAN netip.Addr
	AdvertiseIPv4    netip.Addr // the zero Addr if there is no IPv4 address
	AdvertiseIPv6    netip.Addr
	AdvertiseWANIPv4 netip.Addr
	AdvertiseWANIPv6 netip.Addr
	ClientAddrs      []string // the IP addresses in client_addr, for the startup banner
	HTTPAddrs        []string // "host:port" or "unix:///path"
	HTTPSAddrs       []string // like HTTPAddrs; empty without a certificate
	DNSAddrs         []string // "host:port"
	DNSTLSAddrs      []string // like DNSAddrs; empty without a certificate
	Ports            Ports
	UnixSocketUser   string
	UnixSocketGroup  string
	UnixSocketMode   string

	XDS       XDS
	Etcd      Etcd
	ZooKeeper ZooKeeper

	// Addresses to join. Cloud auto-join entries ("provider=...") are kept unexpanded.
	RetryJoin    []string
	RetryJoinWAN []string
	// RetryInterval is the delay between join attempts. RetryMax is the maximum number of attempts,
	// or zero for no limit.
	RetryInterval             time.Duration
	RetryMax                  int
	RejoinAfterLeave          bool
	ReconnectTimeout          time.Duration
	AdvertiseReconnectTimeout time.Duration // if zero, no timeout is advertised to other agents
	ServerRejoinAgeMax        time.Duration

	// These fields configure gossip.
	Encrypt               []byte // 16, 24 or 32 bytes, or nil
	EncryptVerifyIncoming bool
	EncryptVerifyOutgoing bool
	DisableKeyringFile    bool
	SerfLANAddr           netip.Addr     // the bind address of LAN gossip
	SerfLANAllowed        []netip.Prefix // if empty, gossip is accepted from any address
	GossipLAN             GossipTiming
	WAN                   WAN
	// DisableCoordinates stops the agent from publishing its network coordinates.
	DisableCoordinates bool

	ACL ACL

	// Whether the agent leaves the cluster when it receives SIGTERM or SIGINT.
	LeaveOnTerminate     bool
	SkipLeaveOnInterrupt bool

	// These fields configure the DNS server.
	Domain    string // lower case, with a trailing dot
	AltDomain string
	DNS       DNS

	// These fields configure the HTTP API.
	HTTPResponseHeaders              map[string]string
	HTTPBlockEndpoints               []string
	HTTPMaxHeaderBytes               int
	HTTPAllowWriteFrom               []netip.Prefix // if empty, any address may write
	HTTPUseCache                     bool
	DiscoveryMaxStale                time.Duration // if zero, reads are not made stale by default
	DiscoveryFallbackMaxStale        time.Duration // zero if discovery_max_stale is set
	DiscoveryCacheMaxAge             time.Duration
	DisableHTTPUnprintableCharFilter bool
	TranslateWANAddrs                bool // use WAN addresses for other datacenters
	DefaultQueryTime                 time.Duration
	MaxQueryTime                     time.Duration
	EnableDebug                      bool
	// UIPath is the URL path of the Web UI, such as "/ui/". It is empty if the Web UI is disabled.
	UIPath string

	// TLS holds the certificate files and TLS settings for each kind of connection.
	TLS         certs.Config
	AutoEncrypt AutoEncrypt
	// AgentTLSForChecks makes health checks use the agent's CA certificates and client certificate.
	AgentTLSForChecks bool

	// These fields limit what clients may request.
	SessionTTLMin         time.Duration
	KVMaxValueSize        int64
	TxnMaxReqLen          int64
	HTTPMaxConnsPerClient int
	HTTPSHandshakeTimeout time.Duration
	RPCMaxConnsPerClient  int
	// MemoryBytes is the agent's memory limit. If it is zero, the agent detects the limit of its
	// cgroup or machine.
	MemoryBytes         int64
	RPCHoldTimeout      time.Duration
	RPCHandshakeTimeout time.Duration
	RPCClientTimeout    time.Duration
	// RPCRate is the number of requests per second that a client agent may send to servers. A
	// negative rate means unlimited. RPCMaxBurst is the burst size of that limit.
	RPCRate     float64
	RPCMaxBurst int
	// RequestLimitsMode is "disabled", "permissive" or "enforcing". The two rates are the numbers
	// of reads and writes per second that a server accepts. A negative rate means unlimited.
	RequestLimitsMode string
	RequestReadRate   float64
	RequestWriteRate  float64
	LeaveDrainTime    time.Duration

	// These fields configure Raft on a server.
	RaftMultiplier        int
	RaftSnapshotThreshold int
	RaftSnapshotInterval  time.Duration
	RaftTrailingLogs      int
	RaftPreVoteDisabled   bool

	// Autopilot holds the initial Autopilot settings of a new cluster.
	Autopilot Autopilot

	// These fields hold the services and checks that the configuration files define.
	Services            []check.Registration
	Checks              []check.Definition
	CheckOutputMaxSize  int
	CheckUpdateInterval time.Duration
	DiscardCheckOutput  bool
	EnableScriptChecks  bool // allow script checks from files and the API
	EnableLocalScripts  bool // allow script checks from files
	RemoteExec          bool // run commands sent with "muster exec"
	DockerServices      bool // register labelled containers

	// Watches holds the watches from the configuration files, in the order of their definition.
	Watches []watch.Definition

	// These fields configure the agent's log.
	LogLevel slog.Level // the trace level is LevelTrace
	LogJSON  bool
	// AuditFile is the path of the audit log, or empty. It is rotated like LogFile.
	AuditFile           string
	AuditExcludeRoutine bool
	AuditReadPrefixes   []string
	// LogFile is the path of a file that also receives the log, or empty.
	LogFile           string
	LogRotateBytes    int64         // zero or less disables rotation by size
	LogRotateDuration time.Duration // zero disables rotation by age
	LogRotateMaxFiles int           // zero keeps all rotated files; negative keeps none
	Syslog            bool
	SyslogFacility    string // in capital letters

	Telemetry Telemetry

	// Information about how the configuration was loaded.
	Files    []string // every file that was read, in order
	Warnings []string // one sentence each, ready to be logged
	// Notes describe consequences of the configuration that are no mistake, but can surprise.
	Notes []string

	warningKinds map[string]incident.Kind

	// settings holds the merged settings of all sources. [Compare] uses them to find changes at a
	// reload.
	settings File
	// templateResults holds the addresses that the templates of each key have returned, sorted and
	// without duplicates.
	templateResults map[string][]string
}

// HasTemplates reports whether an address setting contains a template. Loading the same sources again can then
// give other addresses.
func (c *Config) HasTemplates() bool { return len(c.templateResults) > 0 }

// Place returns where the key path was set, in the form used by error messages: a file with line
// and column, or a flag. It returns "" if the user did not set the key.
func (c *Config) Place(path string) string {
	if s, ok := c.settings[path]; ok && s.pos.File != builtIn {
		return s.pos.String()
	}
	return ""
}

// GossipTiming are the settings of gossip_lan or gossip_wan.
type GossipTiming struct {
	GossipInterval time.Duration
	ProbeInterval  time.Duration
	ProbeTimeout   time.Duration
	GossipNodes    int
	SuspicionMult  int
	RetransmitMult int
}

// Autopilot holds the settings of the autopilot block. They are used only to initialize a cluster
// that has no stored Autopilot configuration yet.
type Autopilot struct {
	CleanupDeadServers      bool
	LastContactThreshold    time.Duration
	MaxTrailingLogs         int
	MinQuorum               int
	ServerStabilizationTime time.Duration
}

// Ports holds the port number of each protocol.
type Ports struct {
	DNS, DNSTLS, HTTP, HTTPS, GRPC, GRPCTLS, Server, SerfLAN, SerfWAN int
}

// DNS are the settings of dns_config.
type DNS struct {
	AllowStale                  bool
	MaxStale                    time.Duration
	NodeTTL                     time.Duration
	ServiceTTL                  map[string]time.Duration
	EnableTruncate              bool
	OnlyPassing                 bool
	UDPAnswerLimit              int
	ARecordLimit                int
	DisableCompression          bool
	EnableAdditionalNodeMetaTXT bool
	SOA                         SOA
	Recursors                   []netip.AddrPort // the upstream servers that are given by IP address
	RecursorHosts               []string         // all upstream servers in order, as "host:port"
	RecursorsAtRandom           bool
	RecursorTimeout             time.Duration
	OverHTTPS                   bool
	ClientQueriesPerSecond      int
}

// SOA are the settings of dns_config.soa, in seconds (RFC 1035 §3.3.13).
type SOA struct {
	Refresh, Retry, Expire, MinTTL uint32
}

// Zone returns locality.zone, or "".
func (c *Config) Zone() string {
	if c.Locality == nil {
		return ""
	}
	return c.Locality.Zone
}
