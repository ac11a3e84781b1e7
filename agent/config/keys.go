package config

import (
	"math"
	"slices"

	"github.com/muster-sd/muster/agent/watch"
)

// Type is the required type of a key's value. Values are never coerced: for example, a quoted
// number is a string.
type Type int

// The types of keys.
const (
	String      Type = iota + 1
	Bool             // true or false
	Int              // an integer
	Float            // a floating-point number
	Duration         // a duration string such as "90s"
	Strings          // a list of strings
	StringMap        // a map of strings
	StringsMap       // a map of lists of strings
	DurationMap      // a map of durations
	Object           // an object with a fixed set of keys
	Objects          // a list of Object values, or a single one
	ObjectMap        // a map of Object values
	Any              // any value; it is kept without being decoded
	Ints             // a list of integers
)

// Support says whether Muster implements a key, and what happens if it does not.
type Support int

// The support levels of keys.
const (
	// Works keys are implemented.
	Works Support = iota
	// Ignored keys have no effect. They cause no warning, because ignoring them is harmless.
	Ignored
	// Later keys are not implemented yet, and cause a warning.
	Later
	// Mesh keys belong to the service mesh, which Muster does not have.
	Mesh
	// Enterprise keys configure features of Consul Enterprise, and cause a warning.
	Enterprise
	// Refused keys are an error unless they have their inert value (see [Key.Inert]). Ignoring such
	// a key would start the agent without a requested protection, or in a way that the user did not
	// ask for.
	Refused
	// Removed keys existed only in old versions of Consul. They are rejected like unknown keys, but
	// the error names the replacement, if there is one.
	Removed
)

// Key describes one configuration key. The table of all keys drives decoding, flags, warnings,
// validation and reload.
type Key struct {
	// Path is the key's dotted name, such as "ports.http". The paths of a service's keys always
	// begin with "service.", and those of a check's keys with "check.", wherever the service or
	// check is nested in a file.
	Path string
	Type Type
	// Of is the path of the key that declares the fields of this key's objects. For example, it is
	// "service" for the key "services". It is empty for most keys, which declare their own fields.
	Of string
	// Flag is the name of the command-line flag, if there is one.
	Flag string
	// Usage describes the key in the configuration reference and in the help of its flag.
	Usage string
	// Support says whether Muster implements the key.
	Support Support
	// Inert is the value that leaves the key's feature disabled; nil means the zero value. An
	// unsupported key with this value causes neither a warning nor an error.
	Inert any
	// Note is the explanation at the end of the warning or error about an unsupported key.
	Note string
	// OneOf lists the allowed values of a string key. The empty string is always allowed. Nil
	// allows any string.
	OneOf []string
	// Range limits the value of an integer key. Nil allows any integer.
	Range *Range
	// New is the path of the key that replaces this key, if there is one.
	New string
	// Gone is the version of Consul that first refused a removed key.
	Gone string
	// Alias is true if the key is only another spelling of New, and so causes no deprecation
	// warning.
	Alias bool
	// Derived is true if the key's default is computed rather than listed in the defaults. Omitting
	// such a key is not the same as setting it to the zero value.
	Derived bool
	// Secret is true if the value must never appear in messages or API responses.
	Secret bool
	// Reloadable is true if a reload applies a change of the key, so that no restart is needed.
	Reloadable bool
}

// Range holds the inclusive minimum and maximum of an integer key.
type Range struct{ Min, Max int }

// Ranges that several keys share. They must not be modified.
var (
	natural   = &Range{0, math.MaxInt}
	positive  = &Range{1, math.MaxInt}
	portRange = &Range{math.MinInt, MaxPort}
	seconds   = &Range{0, math.MaxUint32}
	fullPort  = &Range{0, MaxPort}
)

// tlsVersions lists the valid values of the key tls_min_version.
var tlsVersions = []string{"TLS_AUTO", "TLSv1_0", "TLSv1_1", "TLSv1_2", "TLSv1_3"}

// keys is the table of all configuration keys. It is in the order of the documentation: the general
// agent settings in this file, and then the groups in the keys_*.go files, such as ACLs, TLS,
// services and checks. Keys that only old files have come last.
var keys = slices.Concat(agentKeys, wanKeys, aclKeys, tlsKeys, protocolKeys, laterKeys, definitionKeys, removedKeys)

// agentKeys holds the general agent settings. Most are implemented. An unsupported key is listed
// here if readers would look for it next to a related key.
var agentKeys = []Key{
	// The agent's identity and role.
	{Path: "datacenter", Type: String, Flag: "datacenter", Usage: "`name` of the datacenter"},
	{Path: "primary_datacenter", Type: String, Usage: "datacenter that owns ACL policies, roles and global tokens; defaults to `datacenter`"},
	{Path: "node_name", Type: String, Flag: "node", Usage: "`name` of this node; defaults to the host name"},
	{Path: "node_id", Type: String, Flag: "node-id", Usage: "`UUID` of this node; by default one is generated and saved in the data directory"},
	{Path: "disable_host_node_id", Type: Bool, Flag: "disable-host-node-id", Usage: "generate a random node ID instead of deriving it from the host"},
	{Path: "node_meta", Type: StringMap, Flag: "node-meta", Usage: "metadata of this node as `key:value`; may be repeated", Reloadable: true},
	{Path: "tagged_addresses", Type: StringMap, Usage: "additional node addresses by tag, such as `lan` and `wan`"},
	{Path: "locality", Type: Object},
	{Path: "locality.region", Type: String, Usage: "region of this node"},
	{Path: "locality.zone", Type: String, Usage: "zone within the region"},
	{Path: "server", Type: Bool, Flag: "server", Usage: "run as a server"},
	{Path: "bootstrap", Type: Bool, Flag: "bootstrap", Usage: "allow this server to elect itself leader"},
	{Path: "bootstrap_expect", Type: Int, Range: natural, Flag: "bootstrap-expect", Usage: "`number` of servers to wait for before the first election"},
	{Path: "shared_node", Type: String, Flag: "shared-node", Usage: "`name` of a shared node, which is a catalog node that several servers manage together. Services that are registered over HTTP at this server then belong to the shared node instead of the server's own node", Reloadable: true},
	{Path: "shared_node_check_cidrs", Type: Strings, Usage: "CIDR blocks that the health checks of services on the shared node (see `shared_node`) may connect to. By default, they may connect to any address except loopback, link-local and cloud metadata addresses. They cannot use the API of a Muster agent, except for its status and readiness endpoints", Reloadable: true},
	{Path: "data_dir", Type: String, Flag: "data-dir", Usage: "`directory` in which the agent stores its state"},
	{Path: "pid_file", Type: String, Flag: "pid-file", Usage: "`file` to write the process ID to"},
	{Path: "protocol", Type: Int, Range: &Range{2, 3}, Flag: "protocol", Usage: "agent protocol `version`", Support: Ignored},
	{Path: "raft_protocol", Type: Int, Range: &Range{3, 3}, Flag: "raft-protocol", Usage: "Raft protocol `version`; must be 3", Support: Ignored},

	// Addresses and ports.
	{Path: "bind_addr", Type: String, Flag: "bind", Usage: "`address` to bind for cluster traffic (gossip and RPC)"},
	{Path: "client_addr", Type: String, Flag: "client", Usage: "space-separated `addresses` to bind for HTTP, HTTPS and DNS"},
	{Path: "advertise_addr", Type: String, Flag: "advertise", Usage: "`address` advertised to other agents"},
	{Path: "advertise_addr_ipv4", Type: String, Usage: "IPv4 address advertised to other agents"},
	{Path: "advertise_addr_ipv6", Type: String, Usage: "IPv6 address advertised to other agents. If a template gives no address, the agent logs a warning and starts without one, so the same file also works on hosts without IPv6"},
	{Path: "advertise_addr_wan", Type: String, Flag: "advertise-wan", Usage: "`address` advertised to other datacenters"},
	{Path: "advertise_addr_wan_ipv4", Type: String, Usage: "IPv4 address advertised to other datacenters"},
	{Path: "advertise_addr_wan_ipv6", Type: String, Usage: "IPv6 address advertised to other datacenters"},
	{Path: "addresses", Type: Object},
	{Path: "addresses.dns", Type: String, Usage: "DNS listen addresses; overrides `client_addr`"},
	{Path: "addresses.http", Type: String, Usage: "HTTP listen addresses, or `unix://PATH` for a Unix socket; overrides `client_addr`"},
	{Path: "addresses.https", Type: String, Usage: "HTTPS listen addresses, or `unix://PATH` for a Unix socket; overrides `client_addr`"},
	{Path: "addresses.grpc", Type: String, Support: Mesh},
	{Path: "addresses.grpc_tls", Type: String, Support: Mesh},
	{Path: "ports", Type: Object},
	{Path: "ports.dns", Type: Int, Range: portRange, Flag: "dns-port", Usage: "DNS `port`; -1 disables it"},
	{Path: "ports.http", Type: Int, Range: portRange, Flag: "http-port", Usage: "HTTP API `port`; -1 disables it"},
	{Path: "ports.dns_tls", Type: Int, Range: portRange, Usage: "DNS over TLS port, opened on the DNS addresses; requires a certificate; -1 disables it"},
	{Path: "ports.https", Type: Int, Range: portRange, Flag: "https-port", Usage: "HTTPS API `port`; requires a certificate; -1 disables it"},
	{Path: "ports.grpc", Type: Int, Range: portRange, Flag: "grpc-port", Usage: "service mesh gRPC `port`", Support: Mesh},
	{Path: "ports.grpc_tls", Type: Int, Range: portRange, Flag: "grpc-tls-port", Usage: "service mesh gRPC TLS `port`", Support: Mesh},
	{Path: "ports.server", Type: Int, Range: portRange, Flag: "server-port", Usage: "server `port` for Raft and RPC"},
	{Path: "ports.serf_lan", Type: Int, Range: portRange, Flag: "serf-lan-port", Usage: "LAN gossip `port`"},
	{Path: "ports.serf_wan", Type: Int, Range: portRange, Flag: "serf-wan-port", Usage: "WAN gossip `port`; -1 disables it"},
	{Path: "ports.sidecar_min_port", Type: Int, Range: portRange, Support: Mesh},
	{Path: "ports.sidecar_max_port", Type: Int, Range: portRange, Support: Mesh},
	{Path: "ports.proxy_min_port", Type: Int, Range: portRange, Support: Mesh},
	{Path: "ports.proxy_max_port", Type: Int, Range: portRange, Support: Mesh},
	{Path: "ports.expose_min_port", Type: Int, Range: portRange, Support: Mesh},
	{Path: "ports.expose_max_port", Type: Int, Range: portRange, Support: Mesh},
	{Path: "unix_sockets", Type: Object},
	{Path: "unix_sockets.user", Type: String, Usage: "owner of Unix sockets, as a name or UID"},
	{Path: "unix_sockets.group", Type: String, Usage: "group of Unix sockets, as a name or GID"},
	{Path: "unix_sockets.mode", Type: String, Usage: "permissions of Unix sockets in octal, such as `0660`"},

	// Joining a cluster.
	{Path: "retry_join", Type: Strings, Flag: "retry-join", Usage: "`address` of an agent to join, with retries; may be repeated"},
	{Path: "retry_interval", Type: Duration, Flag: "retry-interval", Usage: "`duration` between join attempts"},
	{Path: "retry_max", Type: Int, Range: natural, Flag: "retry-max", Usage: "maximum `number` of join attempts; 0 means unlimited"},
	{Path: "start_join", Type: Strings, Flag: "join", Usage: "`address` to join; deprecated alias of -retry-join", New: "retry_join"},
	{Path: "start_join_wan", Type: Strings, Flag: "join-wan", Usage: "WAN `address` to join; deprecated alias of -retry-join-wan", New: "retry_join_wan"},
	{Path: "rejoin_after_leave", Type: Bool, Flag: "rejoin", Usage: "rejoin the cluster at startup even after a graceful leave"},
	{Path: "reconnect_timeout", Type: Duration, Usage: "how long to keep reconnecting to a failed agent before removing it"},
	{Path: "advertise_reconnect_timeout", Type: Duration, Usage: "overrides the `reconnect_timeout` that other agents apply to this client agent"},
	{Path: "server_rejoin_age_max", Type: Duration, Usage: "longest time that a server may have been offline. A server that was offline for longer refuses to start"},

	// Gossip between the agents.
	{Path: "serf_lan", Type: String, Flag: "serf-lan-bind", Usage: "`address` to bind for LAN gossip"},
	{Path: "serf_lan_allowed_cidrs", Type: Strings, Flag: "serf-lan-allowed-cidrs", Usage: "`CIDR` block from which LAN gossip is accepted; may be repeated"},
	{Path: "encrypt", Type: String, Flag: "encrypt", Usage: "initial gossip encryption `key` of 16, 24 or 32 bytes in base64; an existing keyring file takes precedence", Secret: true},
	{Path: "encrypt_verify_incoming", Type: Bool, Usage: "reject unencrypted gossip"},
	{Path: "encrypt_verify_outgoing", Type: Bool, Usage: "encrypt outgoing gossip"},
	{Path: "disable_coordinates", Type: Bool, Usage: "do not publish network coordinates"},
	{Path: "disable_keyring_file", Type: Bool, Flag: "disable-keyring-file", Usage: "keep the gossip keyring in memory only, and initialize it from the encrypt setting at every start"},
	{Path: "gossip_lan", Type: Object},
	{Path: "gossip_lan.gossip_interval", Type: Duration, Usage: "interval between gossip rounds"},
	{Path: "gossip_lan.gossip_nodes", Type: Int, Usage: "number of members contacted in each gossip round", Range: positive},
	{Path: "gossip_lan.probe_interval", Type: Duration, Usage: "interval between failure detection probes"},
	{Path: "gossip_lan.probe_timeout", Type: Duration, Usage: "timeout of a probe"},
	{Path: "gossip_lan.suspicion_mult", Type: Int, Usage: "scales how long an unresponsive member is suspected before it is declared failed. That time is this value, times the probe interval, times the logarithm of the cluster size. If this value times the probe interval exceeds 4 s, the detection of a crashed agent, which takes a second by default, is delayed by the excess", Range: positive},
	{Path: "gossip_lan.retransmit_mult", Type: Int, Usage: "number of retransmissions of a gossip message, as a multiple of the logarithm of the cluster size", Range: positive},

	// Leaving the cluster on a signal.
	{Path: "leave_on_terminate", Type: Bool, Usage: "leave the cluster on SIGTERM; defaults to true on client agents and false on servers", Derived: true},
	{Path: "skip_leave_on_interrupt", Type: Bool, Usage: "do not leave the cluster on SIGINT; defaults to true on servers and false on client agents", Derived: true},

	// The DNS server.
	{Path: "domain", Type: String, Flag: "domain", Usage: "DNS `domain` to serve"},
	{Path: "alt_domain", Type: String, Flag: "alt-domain", Usage: "additional DNS `domain` to serve"},
	{Path: "recursors", Type: Strings, Flag: "recursor", Usage: "IP `address` or host name, with an optional port, of an upstream DNS server for other domains; may be repeated", Reloadable: true},
	{Path: "dns_config", Type: Object},
	{Path: "dns_config.allow_stale", Type: Bool, Usage: "allow stale reads from any server instead of only the leader", Reloadable: true},
	{Path: "dns_config.max_stale", Type: Duration, Usage: "maximum staleness of the stale reads that `dns_config.allow_stale` permits", Reloadable: true},
	{Path: "dns_config.node_ttl", Type: Duration, Usage: "TTL of node records", Reloadable: true},
	{Path: "dns_config.service_ttl", Type: DurationMap, Usage: "TTL of service records by service name; a trailing `*` matches any suffix", Reloadable: true},
	{Path: "dns_config.enable_truncate", Type: Bool, Usage: "set the TC (truncated) bit when records are omitted", Reloadable: true},
	{Path: "dns_config.only_passing", Type: Bool, Usage: "exclude instances with a check in the warning state from DNS answers and xDS endpoints, in addition to critical instances", Reloadable: true},
	{Path: "dns_config.udp_answer_limit", Type: Int, Usage: "maximum number of records in a UDP response to a client without EDNS", Range: natural, Reloadable: true},
	{Path: "dns_config.a_record_limit", Type: Int, Usage: "maximum number of address records in a response; 0 means unlimited", Range: natural, Reloadable: true},
	{Path: "dns_config.disable_compression", Type: Bool, Usage: "disable DNS name compression", Reloadable: true},
	{Path: "dns_config.enable_additional_node_meta_txt", Type: Bool, Usage: "include node metadata as TXT records in the additional section", Reloadable: true},
	{Path: "dns_config.recursor_timeout", Type: Duration, Usage: "how long to wait for one of the `recursors` before also querying the next. The wait for a recursor is at most 250 ms while that recursor responds to no query at all, or sends queries back to the agent", Reloadable: true},
	{Path: "dns_config.recursor_strategy", Type: String, OneOf: []string{"sequential", "random"}, Usage: "order in which `recursors` are queried", Reloadable: true},
	{Path: "dns_config.client_queries_per_second", Type: Int, Range: natural, Usage: "rate limit per client address or IPv6 /64 network, counted separately for UDP and TCP; 0 means unlimited", Reloadable: true},
	{Path: "dns_config.over_https", Type: Bool, Usage: "serve DNS over HTTPS at `/dns-query` on `ports.https`", Reloadable: true},
	{Path: "dns_config.soa", Type: Object},
	{Path: "dns_config.soa.refresh", Type: Int, Usage: "SOA refresh interval in seconds", Range: seconds, Reloadable: true},
	{Path: "dns_config.soa.retry", Type: Int, Usage: "SOA retry interval in seconds", Range: seconds, Reloadable: true},
	{Path: "dns_config.soa.expire", Type: Int, Usage: "SOA expiry time in seconds", Range: seconds, Reloadable: true},
	{Path: "dns_config.soa.min_ttl", Type: Int, Usage: "negative caching TTL in seconds", Range: seconds, Reloadable: true},

	// The HTTP API.
	{Path: "http_config", Type: Object},
	{Path: "http_config.block_endpoints", Type: Strings, Usage: "path prefixes to block, such as `/v1/agent`"},
	{Path: "http_config.allow_write_http_from", Type: Strings, Flag: "allow-write-http-from", Usage: "`CIDR` block from which HTTP writes are allowed; may be repeated"},
	{Path: "http_config.response_headers", Type: StringMap, Usage: "headers added to every HTTP response"},
	{Path: "http_config.max_header_bytes", Type: Int, Usage: "maximum size of request headers in bytes; 0 means 1 MiB", Range: natural},
	{Path: "http_config.use_cache", Type: Bool, Usage: "serve `?cached` requests from the agent cache"},
	{Path: "default_query_time", Type: Duration, Flag: "default-query-time", Usage: "default `duration` that a blocking query waits"},
	{Path: "max_query_time", Type: Duration, Flag: "max-query-time", Usage: "maximum `duration` that a blocking query waits"},
	{Path: "discovery_max_stale", Type: Duration, Derived: true, Usage: "if set, any server may answer catalog and health requests that specify no consistency mode, with data that is at most this stale"},
	{Path: "discovery_fallback_max_stale", Type: Duration, Usage: "while the leader is unavailable, any server may answer catalog and health requests that specify no consistency mode, with data that is at most this stale. Blocking queries are answered that way at all times. Ignored if `discovery_max_stale` is set"},
	{Path: "discovery_cache_max_age", Type: Duration, Reloadable: true, Usage: "how long a client agent keeps an unused service lookup result in the cache from which it answers during server outages. At startup, the agent does not load older results from the cache file. 0 disables that file, and also stops the agent from serving cached instances that the servers have lost ([held instances](../operations/outages.md#held-instances))"},
	{Path: "disable_http_unprintable_char_filter", Type: Bool, Usage: "allow non-printable characters in request paths"},
	{Path: "translate_wan_addrs", Type: Bool, Usage: "return the WAN addresses of nodes and services in other datacenters"},
	{Path: "enable_debug", Type: Bool, Usage: "serve profiles at `/debug/pprof`", Reloadable: true},

	// Health checks.
	{Path: "enable_script_checks", Type: Bool, Flag: "enable-script-checks", Usage: "allow script checks, both those in configuration files and those registered through the HTTP API"},
	{Path: "enable_local_script_checks", Type: Bool, Flag: "enable-local-script-checks", Usage: "allow script checks in configuration files, but not through the HTTP API"},
	{Path: "disable_remote_exec", Type: Bool, Usage: "disable remote execution with `muster exec`"},
	{Path: "session_ttl_min", Type: Duration, Usage: "minimum session TTL"},
	{Path: "check_update_interval", Type: Duration, Usage: "average delay before new check output is synced to the catalog when the status is unchanged; each delay is random, between 0.5 and 1.5 times this value"},
	{Path: "docker_services", Type: Bool, Flag: "docker-services", Usage: "register the Docker containers that have the label muster.service"},
	{Path: "check_probe_cidrs", Type: Strings, Derived: true, Reloadable: true, Usage: "CIDR blocks in which the agent probes the ports of health checks between check runs, so that it notices a crashed application at once. By default, the agent probes this host's private container networks, except those that can lead to other machines. An empty list turns probing off"},
	{Path: "check_output_max_size", Type: Int, Range: positive, Flag: "check_output_max_size", Usage: "maximum size of check output in `bytes`"},
	{Path: "discard_check_output", Type: Bool, Usage: "do not store check output", Reloadable: true},

	// Watches, which run a handler when data changes.
	{Path: "watches", Type: Objects, Usage: "watches, each of which invokes a handler when its data changes", Reloadable: true},
	{Path: "watches.type", Type: String, OneOf: watch.Types(), Usage: "type of data to watch"},
	{Path: "watches.args", Type: Any, Usage: "handler program and its arguments, as a list of strings"},
	{Path: "watches.handler", Type: String, Usage: "handler as a shell command; deprecated in favor of `watches.args`"},
	{Path: "watches.handler_type", Type: String, OneOf: []string{"script", "http"}, Usage: "type of handler; defaults to `script`"},
	{Path: "watches.http_handler_config", Type: Object},
	{Path: "watches.http_handler_config.path", Type: String, Usage: "URL to send the data to"},
	{Path: "watches.http_handler_config.method", Type: String, Usage: "HTTP method; defaults to POST"},
	{Path: "watches.http_handler_config.timeout", Type: Duration, Usage: "request timeout; defaults to 10s"},
	{Path: "watches.http_handler_config.header", Type: StringsMap, Usage: "HTTP request headers"},
	{Path: "watches.http_handler_config.tls_skip_verify", Type: Bool, Usage: "skip TLS certificate verification"},
	{Path: "watches.datacenter", Type: String, Usage: "datacenter to query; defaults to the agent's"},
	{Path: "watches.token", Type: String, Secret: true, Usage: "ACL token; defaults to `acl.tokens.default`"},
	{Path: "watches.stale", Type: Bool, Usage: "allow stale reads from any server"},
	{Path: "watches.filter", Type: String, Usage: "filter expression applied to the results"},
	{Path: "watches.key", Type: String, Usage: "key, for `key` watches"},
	{Path: "watches.prefix", Type: String, Usage: "key prefix, for `keyprefix` watches"},
	{Path: "watches.service", Type: String, Usage: "service name, for `service` and `checks` watches"},
	{Path: "watches.tag", Type: Any, Usage: "required tag or list of tags, for `service` watches"},
	{Path: "watches.passingonly", Type: Bool, Usage: "return only passing instances, for `service` watches"},
	{Path: "watches.state", Type: String, Usage: "check status, for `checks` watches"},
	{Path: "watches.name", Type: String, Usage: "event name, for `event` watches"},

	// Raft and performance.
	{Path: "raft_snapshot_threshold", Type: Int, Usage: "number of log entries after which a snapshot is taken; a large log or low disk space triggers one earlier", Range: natural, Reloadable: true},
	{Path: "raft_snapshot_interval", Type: Duration, Usage: "how often `raft_snapshot_threshold` is checked", Reloadable: true},
	{Path: "raft_trailing_logs", Type: Int, Usage: "number of log entries retained after a snapshot so that lagging followers can catch up; the retained log is also limited in bytes", Range: natural, Reloadable: true},
	{Path: "raft_prevote_disabled", Type: Bool, Usage: "disable the pre-vote phase of Raft elections"},
	{Path: "raft_logstore", Type: Object},
	{Path: "raft_logstore.backend", Type: String, OneOf: []string{"default", "wal", "boltdb"}, Support: Ignored},
	{Path: "raft_logstore.disable_log_cache", Type: Bool, Support: Ignored},
	{Path: "raft_logstore.verification", Type: Object},
	{Path: "raft_logstore.verification.enabled", Type: Bool, Support: Ignored},
	{Path: "raft_logstore.verification.interval", Type: Duration, Support: Ignored},
	{Path: "raft_logstore.boltdb", Type: Object},
	{Path: "raft_logstore.boltdb.no_freelist_sync", Type: Bool, Support: Ignored},
	{Path: "raft_logstore.wal", Type: Object},
	{Path: "raft_logstore.wal.segment_size_mb", Type: Int, Range: &Range{1, MaxSegmentSize}, Support: Ignored},
	{Path: "raft_boltdb", Type: Object},
	{Path: "raft_boltdb.nofreelistsync", Type: Bool, Support: Ignored, New: "raft_logstore.boltdb.no_freelist_sync"},
	{Path: "autopilot", Type: Object},
	{Path: "autopilot.cleanup_dead_servers", Type: Bool, Usage: "remove failed servers from the Raft configuration"},
	{Path: "autopilot.last_contact_threshold", Type: Duration, Usage: "maximum time without leader contact before a server is unhealthy"},
	{Path: "autopilot.max_trailing_logs", Type: Int, Usage: "maximum lag in log entries before a server is unhealthy", Range: natural},
	{Path: "autopilot.min_quorum", Type: Int, Usage: "minimum number of voters that dead server cleanup retains", Range: natural},
	{Path: "autopilot.server_stabilization_time", Type: Duration, Usage: "how long a new server must be healthy before it becomes a voter"},
	{Path: "performance", Type: Object},
	// The leader's lease depends on this multiplier; see consensus.Tuning.
	{Path: "performance.raft_multiplier", Type: Int, Usage: "multiplier for the Raft timeouts. The election timeout is this value times 500 ms", Range: &Range{0, MaxRaftMultiplier}},
	{Path: "performance.leave_drain_time", Type: Duration, Usage: "how long a stopping server waits for requests in flight"},
	{Path: "performance.rpc_hold_timeout", Type: Duration, Usage: "how long a request waits for a leader"},
	{Path: "performance.grpc_keepalive_interval", Type: Duration, Support: Mesh},
	{Path: "performance.grpc_keepalive_timeout", Type: Duration, Support: Mesh},
	{Path: "performance.enable_xds_load_balancing", Type: Bool, Support: Mesh},

	// Limits on requests, connections and memory.
	{Path: "limits", Type: Object},
	{Path: "limits.http_max_conns_per_client", Type: Int, Usage: "maximum concurrent HTTP connections per client address; 0 or less means unlimited. If `shared_node` is set, the default is unlimited. Otherwise, if the process may open fewer than 4,000 files, the default is half of its open file limit, but at least 200", Reloadable: true},
	{Path: "limits.https_handshake_timeout", Type: Duration, Usage: "TLS handshake timeout of HTTPS connections"},
	{Path: "limits.rpc_handshake_timeout", Type: Duration, Usage: "handshake timeout of RPC connections"},
	{Path: "limits.rpc_client_timeout", Type: Duration, Usage: "timeout of an RPC request to a server", Reloadable: true},
	{Path: "limits.rpc_rate", Type: Float, Usage: "rate limit for RPC requests from a client agent, per second; -1 means unlimited", Reloadable: true},
	{Path: "limits.rpc_max_burst", Type: Int, Usage: "burst size for `limits.rpc_rate`", Range: positive, Reloadable: true},
	{Path: "limits.memory_bytes", Type: Int, Usage: "memory that the agent may use, in bytes; at least 64 MiB. With 0, the agent uses the memory limit of its cgroup, or else the machine's memory", Range: natural},
	{Path: "limits.rpc_max_conns_per_client", Type: Int, Usage: "maximum concurrent RPC connections to a server per source address; 0 or less means unlimited", Reloadable: true},
	{Path: "limits.kv_max_value_size", Type: Int, Usage: "maximum size of a KV value in bytes", Range: positive},
	{Path: "limits.txn_max_req_len", Type: Int, Usage: "maximum size of a transaction request body in bytes", Range: positive},
	{Path: "limits.request_limits", Type: Object},
	{Path: "limits.request_limits.mode", Type: String, Usage: "server rate limiting mode: `permissive` logs requests over the limit, and `enforcing` rejects them", OneOf: []string{"disabled", "permissive", "enforcing"}, Reloadable: true},
	{Path: "limits.request_limits.read_rate", Type: Float, Usage: "rate limit for reads, per second; -1 means unlimited", Reloadable: true},
	{Path: "limits.request_limits.write_rate", Type: Float, Usage: "rate limit for writes, per second; -1 means unlimited", Reloadable: true},

	// The agent's log.
	{Path: "log_level", Type: String, Flag: "log-level", Usage: "log `level`: trace, debug, info, warn or error", Reloadable: true},
	{Path: "log_json", Type: Bool, Flag: "log-json", Usage: "write the log as JSON"},

	// Service and check definitions. Their fields are declared in keys_definitions.go.
	{Path: "service", Type: Object, Of: "service", Reloadable: true},
	{Path: "services", Type: Objects, Of: "service", Reloadable: true},
	{Path: "check", Type: Object, Of: "check", Reloadable: true},
	{Path: "checks", Type: Objects, Of: "check", Reloadable: true},
}
