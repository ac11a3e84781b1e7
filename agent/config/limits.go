package config

import "time"

// Limits on the configuration input. They are far above the size of real configurations. They keep
// a wrong path, such as a log file or a data directory, from exhausting memory.
const (
	// MaxFileSize is the maximum size of one file or HCL fragment, in bytes.
	MaxFileSize = 4 << 20
	// MaxFiles is the maximum total number of configuration files, from all directories and flags.
	MaxFiles = 4096
	// MaxDepth is the maximum nesting depth of objects and lists. The deepest known key needs fewer
	// than ten levels.
	MaxDepth = 64
	// MaxErrors is the maximum number of errors that are reported together. A file that is not a
	// configuration can cause thousands, and the first few are enough to see the problem.
	MaxErrors = 50
	// MaxShown is the maximum number of names in one list of a reload [Report]. It keeps log lines
	// readable.
	MaxShown = 10
)

// WatchInterval is how often the configuration files are polled when automatic reload is enabled. A
// changed file must also stay unchanged for this long before it is reloaded.
const WatchInterval = time.Second

// Limits on configuration values.
const (
	// MaxToken is the maximum length of a token's secret, in bytes. It matches the limit on tokens
	// that agents send to each other.
	MaxToken = 1024
	// MaxLabel is the maximum length of a DNS label, in bytes (RFC 1035 §2.3.4).
	MaxLabel = 63
	// MaxDomain is the maximum length of a DNS name as text, without the trailing dot. The limit of
	// 255 in RFC 1035 §2.3.4 also counts the length bytes of the labels.
	MaxDomain = 253
	// MaxNodeName is the maximum length of a node name, in bytes. Gossip cannot carry longer names.
	MaxNodeName = 255
	// MaxDatacenter is the maximum length of a datacenter name, in bytes. The name is part of a
	// member's gossip metadata, which is limited to 512 bytes in total.
	MaxDatacenter = 128
	// MaxSocketPath is the maximum length of a Unix socket path on Linux, in bytes. See unix(7).
	MaxSocketPath = 107
	// MaxPort is the largest port of TCP and UDP.
	MaxPort = 65535
	// MaxRaftMultiplier is the largest performance.raft_multiplier.
	MaxRaftMultiplier = 10
	// MinSnapshotInterval is the minimum of raft_snapshot_interval. The Raft library has the same
	// minimum.
	MinSnapshotInterval = 5 * time.Millisecond
	// MinRejoinAge is the minimum of server_rejoin_age_max. With a small value, the ordinary
	// downtime of a restart could prevent a server from starting.
	MinRejoinAge = 6 * time.Hour
	// ShortReconnect is the reconnect_timeout below which the agent warns. With a shorter timeout,
	// a network outage that lasts overnight makes agents remove each other from the cluster.
	ShortReconnect = 8 * time.Hour
	// MaxServices and MaxChecks limit the services and checks that all files together may define.
	// They equal the limits for one agent.
	MaxServices = 10_000
	MaxChecks   = 50_000
	// MaxDrain is the maximum of performance.leave_drain_time. Draining is part of the agent's
	// shutdown, which has a time limit because supervisors kill a process that stops too slowly.
	MaxDrain = 5 * time.Second
	// MaxSegmentSize is the largest raft_logstore.wal.segment_size_mb, in MiB.
	MaxSegmentSize = 1024
	// reservedFiles is the number of file descriptors that the agent needs in addition to its
	// clients' connections.
	reservedFiles = 20
	// minDefaultHTTPConns is the lower bound for the default of limits.http_max_conns_per_client,
	// which is reduced when the limit of open files is low.
	minDefaultHTTPConns = 200
)

// minMemoryBytes is the lowest limits.memory_bytes.
const minMemoryBytes = 64 << 20

// maxQuoted is the number of characters of a value that an error message quotes.
const maxQuoted = 40
