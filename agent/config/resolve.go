package config

import (
	"cmp"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/net/http/httpguts"

	"github.com/muster-sd/muster/agent/incident"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health/check"
)

// LevelTrace is the level of log_level "trace", below [slog.LevelDebug].
const LevelTrace = slog.LevelDebug - 4

// logLevels are the values of log_level, in lower case.
var logLevels = []string{"trace", "debug", "info", "warn", "error"}

// resolver builds a [Config] from the merged settings. It collects all errors instead of stopping
// at the first.
type resolver struct {
	in   File
	host host
	out  *Config
	errs *problems
	// partial is set if the sources define only services and checks. The other settings of the
	// agent that will load them are then unknown.
	partial bool
	// socketUnit is the value of [Sources.SocketUnit].
	socketUnit bool
	// aliases collects the alias checks that mirror the health of a service on this agent.
	aliases []alias
	// wildcardLists holds the keys that [resolver.refuseWildcardList] has reported.
	wildcardLists []string
}

func (r *resolver) resolve() {
	r.applyDeprecatedKeys()
	r.supported()
	r.out.settings = r.in
	r.identity()
	r.mode()
	r.sharedNode()
	r.ports()
	r.addresses()
	r.sockets()
	r.joining()
	r.gossip()
	r.wanPool()
	r.acl()
	r.validateUnimplemented()
	r.listeners()
	r.leaving()
	r.dns()
	r.recursors()
	r.tls()
	r.http()
	r.xds()
	r.etcd()
	r.zooKeeper()
	r.limits()
	r.raft()
	r.checks()
	r.logging()
	r.telemetry()
	r.definitions()
	r.watches()
}

// isUserSet reports whether the user set the key, as opposed to its being unset or a default.
func (r *resolver) isUserSet(path string) bool {
	s, ok := r.in[path]
	return ok && s.pos.File != builtIn
}

func (r *resolver) text(path string) string  { return value[string](r, path) }
func (r *resolver) boolean(path string) bool { return value[bool](r, path) }
func (r *resolver) number(path string) int   { return value[int](r, path) }
func (r *resolver) list(path string) []string {
	return value[[]string](r, path)
}
func (r *resolver) duration(path string) time.Duration { return value[time.Duration](r, path) }

// positive returns the value of a duration key, and records an error unless it is greater than
// zero.
func (r *resolver) positive(path string) time.Duration {
	d := r.duration(path)
	if d <= 0 {
		r.fail(path, " must be greater than 0s")
	}
	return d
}

func (r *resolver) pairs(path string) map[string]string {
	return value[map[string]string](r, path)
}

// value returns the value of a key, or the zero value if the key is unset and has no default. It
// panics if path is not in the key table.
func value[V any](r *resolver, path string) V {
	if table.paths[path] == nil {
		panic("no such key: " + path)
	}
	v, _ := r.in[path].value.(V)
	return v
}

// fail records an error about a key, at the source position where the key was set. The message
// begins with the key's path.
func (r *resolver) fail(path, format string, args ...any) {
	text := path + fmt.Sprintf(format, args...)
	if s, ok := r.in[path]; ok {
		r.errs.add(s.pos, "%s", text)
		return
	}
	r.errs.append(fmt.Errorf("%s", text))
}

// failElement adds an error about an element of a list.
func (r *resolver) failElement(path string, i int, format string, args ...any) {
	r.errs.add(r.in[path].element(i), "%s", path+fmt.Sprintf(format, args...))
}

func (r *resolver) warn(pos Pos, format string, args ...any) {
	r.warnAs("", pos, format, args...)
}

// warnAs is like warn, but gives the warning a kind, under which "muster doctor" reports it.
func (r *resolver) warnAs(kind incident.Kind, pos Pos, format string, args ...any) {
	r.out.Warnings = append(r.out.Warnings, r.errs.classify(kind, pos.String()+": "+fmt.Sprintf(format, args...)))
}

// note records a warning about a key, at the source position where the key was set. The message
// begins with the key's path.
func (r *resolver) note(path, format string, args ...any) {
	r.noteAs("", path, format, args...)
}

// noteAs is like note, but gives the warning a kind, under which "muster doctor" reports it.
func (r *resolver) noteAs(kind incident.Kind, path, format string, args ...any) {
	text := path + fmt.Sprintf(format, args...)
	if s, ok := r.in[path]; ok {
		r.warnAs(kind, s.pos, "%s", text)
		return
	}
	r.out.Warnings = append(r.out.Warnings, r.errs.classify(kind, text))
}

func (r *resolver) identity() {
	c := r.out
	c.Datacenter = strings.ToLower(r.text("datacenter"))
	r.datacenter("datacenter", c.Datacenter)
	c.PrimaryDatacenter = c.Datacenter
	if name := strings.ToLower(r.text("primary_datacenter")); name != "" && name != c.Datacenter {
		c.PrimaryDatacenter = name
		r.datacenter("primary_datacenter", name)
	}
	r.nodeName()
	c.NodeID = strings.ToLower(r.text("node_id"))
	if c.NodeID != "" && !acl.IsUUID(c.NodeID) {
		r.fail("node_id", " must be a UUID such as \"01234567-89ab-cdef-0123-456789abcdef\", but is %q", shorten(c.NodeID))
	}
	c.HostNodeID = !r.boolean("disable_host_node_id")
	c.NodeMeta = r.pairs("node_meta")
	if pos, err := metaFault(r.in["node_meta"]); err != nil {
		r.errs.add(pos, "node_meta: %v", err)
	}
	c.TaggedAddresses = r.pairs("tagged_addresses")
	if region, zone := r.text("locality.region"), r.text("locality.zone"); region != "" || zone != "" {
		c.Locality = &catalog.Locality{Region: region, Zone: zone}
		if region == "" {
			r.fail("locality.zone", " = %q needs locality.region", zone)
		}
	}
}

// metaFault validates a metadata setting. It returns the first error, with the source position of
// the offending entry.
func metaFault(s setting) (Pos, error) {
	meta, _ := s.value.(map[string]string)
	for _, key := range slices.Sorted(maps.Keys(meta)) {
		if err := check.ValidateMeta(map[string]string{key: meta[key]}); err != nil {
			return s.entry(key), err
		}
	}
	return s.pos, check.ValidateMeta(meta)
}

func (r *resolver) datacenter(path, name string) {
	switch {
	case strings.Trim(name, "abcdefghijklmnopqrstuvwxyz0123456789_-") != "":
		r.fail(path, " may contain only letters, digits, - and _, but is %q", shorten(name))
	case len(name) > MaxDatacenter:
		r.fail(path, " has %d bytes, exceeding the %d-byte limit: %q", len(name), MaxDatacenter, shorten(name))
	case !isLabel(name):
		r.note(path, " = %q is not a valid DNS label, so it cannot be used in DNS", shorten(name))
	case slices.Contains(dnsKeywords, name):
		r.note(path, " = %q is a reserved DNS label, so names that include the datacenter will not resolve", name)
	}
}

func (r *resolver) nodeName() {
	name := strings.TrimSpace(r.text("node_name"))
	if !r.isUserSet("node_name") {
		var err error
		if name, err = r.host.name(); err != nil {
			r.fail("node_name", " is not set, and the host name cannot be determined: %v", err)
			return
		}
		name = strings.TrimSpace(name)
	}
	r.checkNodeName("node_name", name)
	r.out.NodeName = name
}

func (r *resolver) checkNodeName(path, name string) {
	switch {
	case name == "":
		r.fail(path, " must not be empty")
	case strings.ContainsRune(name, 0):
		r.fail(path, " must not contain a NUL byte")
	case len(name) > MaxNodeName:
		r.fail(path, " has %d bytes, exceeding the %d-byte limit: %q", len(name), MaxNodeName, shorten(name))
	case slices.ContainsFunc(strings.Split(name, "."), func(label string) bool { return !isLabel(label) }):
		r.noteAs(incident.ConfigBroken, path, " = %q is not a valid DNS label (at most %d letters, digits and -), so the node cannot be found in DNS", shorten(name), MaxLabel)
	}
}

// sharedNode resolves the shared node's settings. It must run after identity and mode.
func (r *resolver) sharedNode() {
	r.out.SharedCheckNetworks = r.networks("shared_node_check_cidrs")
	if r.text("shared_node") == "" {
		return
	}
	name := strings.TrimSpace(r.text("shared_node"))
	switch {
	case !r.out.Server:
		r.fail("shared_node", " = %q needs server = true", shorten(name))
	case strings.EqualFold(name, r.out.NodeName):
		r.fail("shared_node", " = %q is also this agent's node name; choose a name that no agent has", shorten(name))
	default:
		r.checkNodeName("shared_node", name)
	}
	r.out.SharedNode = name
}

func (r *resolver) mode() {
	c := r.out
	c.Server = r.boolean("server")
	c.Bootstrap = r.boolean("bootstrap")
	c.BootstrapExpect = r.number("bootstrap_expect")
	c.PidFile = r.text("pid_file")
	c.AutoReload = r.boolean("auto_reload_config")
	switch expect := c.BootstrapExpect; {
	case expect > 0:
		r.bootstrapExpect(expect)
	case c.Bootstrap && !c.Server && r.isUserSet("bootstrap"):
		r.fail("bootstrap", " = true needs server = true")
	case c.Bootstrap && r.isUserSet("bootstrap"):
		r.note("bootstrap", " = true lets this server elect itself: only one server of a datacenter may do so")
	case c.Server && !c.Bootstrap && !r.joins():
		r.note("server", " = true without bootstrap_expect and retry_join: unless this server was part of a cluster before, it waits until it is joined to one")
	}
	if c.Dev && !c.Server && !r.joins() {
		r.note("server", " = false with -dev, and no retry_join: this client agent cannot serve most requests until muster join connects it to a server; "+
			"remove server = false to run a standalone server")
	}
	c.Bootstrap = c.Bootstrap && c.Server
	r.dataDir()
}

// bootstrapExpect validates bootstrap_expect, the number of servers to wait for before the first
// election.
func (r *resolver) bootstrapExpect(expect int) {
	c := r.out
	switch {
	case !c.Server:
		r.fail("bootstrap_expect", " = %d needs server = true", expect)
	case expect == 1:
		// This is equivalent to bootstrap = true, so it conflicts with neither that setting nor
		// -dev.
		c.Bootstrap = true
	case c.Dev:
		r.fail("bootstrap_expect", " = %d cannot be used with -dev, which runs a single server", expect)
	case c.Bootstrap:
		r.fail("bootstrap_expect", " = %d and bootstrap = true are mutually exclusive", expect)
	case expect == 2:
		r.note("bootstrap_expect", " = 2 provides no fault tolerance: the cluster loses quorum if either server fails")
	case expect%2 == 0:
		r.note("bootstrap_expect", " = %d tolerates no more failures than %d servers do: use an odd number", expect, expect-1)
	}
}

func (r *resolver) dataDir() {
	dir := r.text("data_dir")
	if dir == "" {
		if !r.out.Dev {
			r.fail("data_dir", " must be set: the directory where the agent stores its state, such as -data-dir=/var/lib/muster. To run in memory instead, use muster agent -dev")
		}
		return
	}
	r.rejectTilde(dir)
	// Make the path absolute, because the agent's working directory may change after startup.
	if absolute, err := filepath.Abs(dir); err == nil {
		dir = absolute
	}
	r.out.DataDir = dir
	if info, err := os.Stat(dir); err == nil && !info.IsDir() {
		r.fail("data_dir", ": %s is not a directory", dir)
	}
}

// rejectTilde rejects a data directory that begins with "~". A shell expands "~" but the agent does
// not, so the agent would store its state in a new directory literally named "~". If that directory
// already exists, rejectTilde only warns, and the agent keeps using it.
func (r *resolver) rejectTilde(dir string) {
	rest, ok := strings.CutPrefix(dir, "~")
	if !ok || (rest != "" && rest[0] != '/') {
		return
	}
	if _, err := os.Stat(dir); err == nil {
		r.note("data_dir", ` = %q refers to a directory named "~" in the working directory, not the home directory`, dir)
		return
	}
	instead := "an absolute path"
	if home, err := os.UserHomeDir(); err == nil {
		instead = strconv.Quote(home + rest)
	}
	r.fail("data_dir", ` = %q: "~" is not expanded to the home directory; use %s`, dir, instead)
}

func (r *resolver) leaving() {
	c := r.out
	c.LeaveOnTerminate, c.SkipLeaveOnInterrupt = !c.Server, c.Server
	if r.isUserSet("leave_on_terminate") {
		c.LeaveOnTerminate = r.boolean("leave_on_terminate")
	}
	if r.isUserSet("skip_leave_on_interrupt") {
		c.SkipLeaveOnInterrupt = r.boolean("skip_leave_on_interrupt")
	}
}

func (r *resolver) dns() {
	c := r.out
	c.Domain = r.domain("domain")
	c.AltDomain = r.domain("alt_domain")
	if r.text("domain") == "." {
		r.fail("domain", " must not be empty")
	}
	if first, rest, _ := strings.Cut(c.AltDomain, "."); rest != "" && (first == c.Datacenter || slices.Contains(dnsKeywords, first)) {
		r.fail("alt_domain", " must not begin with %q, which is a reserved DNS label", first)
	}
	c.DNS = DNS{
		AllowStale:                  r.boolean("dns_config.allow_stale"),
		MaxStale:                    r.duration("dns_config.max_stale"),
		NodeTTL:                     r.duration("dns_config.node_ttl"),
		ServiceTTL:                  value[map[string]time.Duration](r, "dns_config.service_ttl"),
		EnableTruncate:              r.boolean("dns_config.enable_truncate"),
		OnlyPassing:                 r.boolean("dns_config.only_passing"),
		UDPAnswerLimit:              r.number("dns_config.udp_answer_limit"),
		ARecordLimit:                r.number("dns_config.a_record_limit"),
		DisableCompression:          r.boolean("dns_config.disable_compression"),
		EnableAdditionalNodeMetaTXT: r.boolean("dns_config.enable_additional_node_meta_txt"),
		SOA: SOA{
			Refresh: uint32(r.number("dns_config.soa.refresh")),
			Retry:   uint32(r.number("dns_config.soa.retry")),
			Expire:  uint32(r.number("dns_config.soa.expire")),
			MinTTL:  uint32(r.number("dns_config.soa.min_ttl")),
		},
		OverHTTPS:              r.boolean("dns_config.over_https"),
		ClientQueriesPerSecond: r.number("dns_config.client_queries_per_second"),
		RecursorsAtRandom:      r.text("dns_config.recursor_strategy") == "random",
		RecursorTimeout:        cmp.Or(r.duration("dns_config.recursor_timeout"), defaultRecursorTimeout),
	}
}

// dnsKeywords lists the reserved DNS labels that select the type of a lookup, such as "service" in
// web.service.consul.
var dnsKeywords = []string{"service", "connect", "virtual", "ingress", "node", "query", "addr"}

// defaultRecursorTimeout is used when dns_config.recursor_timeout is "0s".
const defaultRecursorTimeout = 2 * time.Second

// domain validates the DNS domain in a setting, and returns it in lower case with a trailing dot.
// It returns "" if the setting is empty or invalid.
func (r *resolver) domain(path string) string {
	name := strings.TrimSuffix(strings.ToLower(strings.TrimSpace(r.text(path))), ".")
	if name == "" {
		return ""
	}
	if len(name) > MaxDomain {
		r.fail(path, " is limited to %d characters, but has %d", MaxDomain, len(name))
		return ""
	}
	for label := range strings.SplitSeq(name, ".") {
		if !isLabel(label) {
			r.fail(path, " must be a DNS name, but is %q", shorten(name))
			return ""
		}
	}
	return name + "."
}

func (r *resolver) http() {
	c := r.out
	c.HTTPResponseHeaders = r.pairs("http_config.response_headers")
	for _, name := range slices.Sorted(maps.Keys(c.HTTPResponseHeaders)) {
		if !httpguts.ValidHeaderFieldName(name) || !httpguts.ValidHeaderFieldValue(c.HTTPResponseHeaders[name]) {
			r.warnAs(incident.ConfigIgnored, r.in["http_config.response_headers"].entry(name), "http_config.response_headers: %q = %q has no effect because it is not a valid HTTP header", shorten(name), shorten(c.HTTPResponseHeaders[name]))
		}
	}
	c.HTTPBlockEndpoints = r.list("http_config.block_endpoints")
	c.HTTPMaxHeaderBytes = r.number("http_config.max_header_bytes")
	c.DisableHTTPUnprintableCharFilter = r.boolean("disable_http_unprintable_char_filter")
	c.TranslateWANAddrs = r.boolean("translate_wan_addrs")
	c.DefaultQueryTime = r.positive("default_query_time")
	c.MaxQueryTime = r.positive("max_query_time")
	c.EnableDebug = r.boolean("enable_debug")
	c.HTTPUseCache = r.boolean("http_config.use_cache")
	c.HTTPAllowWriteFrom = r.networks("http_config.allow_write_http_from")
	c.DiscoveryMaxStale = r.duration("discovery_max_stale")
	// An explicit discovery_max_stale disables the fallback, even if it is "0s": that value asks
	// for linearizable reads.
	if !r.isUserSet("discovery_max_stale") {
		c.DiscoveryFallbackMaxStale = r.duration("discovery_fallback_max_stale")
	}
	c.DiscoveryCacheMaxAge = r.duration("discovery_cache_max_age")
	path := cmp.Or(r.text("ui_config.content_path"), "/ui/")
	if !strings.HasPrefix(path, "/") {
		path = "/" + path
	}
	if !strings.HasSuffix(path, "/") {
		path += "/"
	}
	if r.boolean("ui_config.enabled") {
		c.UIPath = path
	}
}

// networks parses a list of CIDR blocks (RFC 4632 §3.1), and records an error for each invalid
// element.
func (r *resolver) networks(path string) []netip.Prefix {
	var out []netip.Prefix
	for i, text := range r.list(path) {
		network, err := netip.ParsePrefix(strings.TrimSpace(text))
		if err != nil {
			r.failElement(path, i, " must be CIDR blocks such as \"10.0.0.0/8\", but one is %q", shorten(text))
			continue
		}
		if address := network.Addr(); address.Is4In6() {
			r.failElement(path, i, " must not contain IPv4-mapped IPv6 networks, but one is %q", shorten(text))
			continue
		}
		out = append(out, network.Masked())
	}
	return out
}

func (r *resolver) limits() {
	c := r.out
	c.KVMaxValueSize = int64(r.number("limits.kv_max_value_size"))
	c.TxnMaxReqLen = int64(r.number("limits.txn_max_req_len"))
	c.HTTPMaxConnsPerClient = max(0, r.number("limits.http_max_conns_per_client"))
	if files, ok := r.host.openFiles(); ok && uint64(c.HTTPMaxConnsPerClient)+reservedFiles > files {
		r.fail("limits.http_max_conns_per_client", " = %d and %d file descriptors for the agent itself exceed the limit of %d open files",
			c.HTTPMaxConnsPerClient, reservedFiles, files)
	}
	c.HTTPSHandshakeTimeout = r.positive("limits.https_handshake_timeout")
	c.RPCMaxConnsPerClient = r.number("limits.rpc_max_conns_per_client")
	if c.RPCMaxConnsPerClient <= 0 {
		// Unlimited. The RPC server would interpret zero as its default limit.
		c.RPCMaxConnsPerClient = math.MaxInt32
	}
	c.MemoryBytes = int64(r.number("limits.memory_bytes"))
	if c.MemoryBytes > 0 && c.MemoryBytes < minMemoryBytes {
		r.fail("limits.memory_bytes", " must be 0 or at least %d (%d MiB), but is %d", minMemoryBytes, minMemoryBytes>>20, c.MemoryBytes)
	}
	c.RPCHoldTimeout = r.duration("performance.rpc_hold_timeout")
	c.LeaveDrainTime = r.duration("performance.leave_drain_time")
	if c.LeaveDrainTime > MaxDrain {
		r.note("performance.leave_drain_time", " = %v is reduced to %v, the maximum", c.LeaveDrainTime, MaxDrain)
		c.LeaveDrainTime = MaxDrain
	}
	c.RPCHandshakeTimeout = r.positive("limits.rpc_handshake_timeout")
	c.RPCClientTimeout = r.positive("limits.rpc_client_timeout")
	c.RPCRate, c.RPCMaxBurst = value[float64](r, "limits.rpc_rate"), r.number("limits.rpc_max_burst")
	c.RequestLimitsMode = r.text("limits.request_limits.mode")
	c.RequestReadRate = value[float64](r, "limits.request_limits.read_rate")
	c.RequestWriteRate = value[float64](r, "limits.request_limits.write_rate")
	if (c.RPCRate >= 0) && c.Server {
		r.noteAs(incident.ConfigIgnored, "limits.rpc_rate", " has no effect: it applies only to client agents")
	}
	if c.RequestLimitsMode != "disabled" && c.RequestLimitsMode != "" && !c.Server {
		r.noteAs(incident.ConfigIgnored, "limits.request_limits.mode", " has no effect: it applies only to servers")
	}
}

func (r *resolver) raft() {
	c := r.out
	c.RaftMultiplier = r.number("performance.raft_multiplier")
	if c.RaftMultiplier == 0 {
		c.RaftMultiplier = defaultMultiplier
	}
	c.RaftSnapshotThreshold = r.number("raft_snapshot_threshold")
	c.RaftSnapshotInterval = r.duration("raft_snapshot_interval")
	c.RaftTrailingLogs = r.number("raft_trailing_logs")
	c.RaftPreVoteDisabled = r.boolean("raft_prevote_disabled")
	c.Autopilot = Autopilot{
		CleanupDeadServers:      r.boolean("autopilot.cleanup_dead_servers"),
		LastContactThreshold:    r.positive("autopilot.last_contact_threshold"),
		MaxTrailingLogs:         r.number("autopilot.max_trailing_logs"),
		MinQuorum:               r.number("autopilot.min_quorum"),
		ServerStabilizationTime: r.duration("autopilot.server_stabilization_time"),
	}
	if c.RaftSnapshotInterval < MinSnapshotInterval {
		r.fail("raft_snapshot_interval", " must be at least %v, but is %v", MinSnapshotInterval, c.RaftSnapshotInterval)
	}
}

func (r *resolver) checks() {
	c := r.out
	c.CheckOutputMaxSize = r.number("check_output_max_size")
	if r.isUserSet("check_probe_cidrs") {
		c.CheckProbeNetworks = append([]netip.Prefix{}, r.networks("check_probe_cidrs")...)
	}
	c.CheckUpdateInterval = r.duration("check_update_interval")
	c.SessionTTLMin = r.positive("session_ttl_min")
	c.DiscardCheckOutput = r.boolean("discard_check_output")
	c.EnableScriptChecks = r.boolean("enable_script_checks")
	c.EnableLocalScripts = c.EnableScriptChecks
	c.DockerServices = r.boolean("docker_services")
	c.RemoteExec = !r.boolean("disable_remote_exec")
	if r.isUserSet("enable_local_script_checks") {
		c.EnableLocalScripts = r.boolean("enable_local_script_checks") || c.EnableScriptChecks
	}
}

func (r *resolver) logging() {
	c := r.out
	c.LogJSON = r.boolean("log_json")
	r.logFiles()
	r.auditFile()
	switch strings.ToLower(r.text("log_level")) {
	case "trace":
		c.LogLevel = LevelTrace
	case "debug":
		c.LogLevel = slog.LevelDebug
	case "info":
		c.LogLevel = slog.LevelInfo
	case "warn":
		c.LogLevel = slog.LevelWarn
	case "err", "error":
		c.LogLevel = slog.LevelError
	default:
		r.fail("log_level", " %s", oneOf(logLevels, r.text("log_level")))
	}
}

// logFileName is the name of the log file when log_file names only a directory.
const logFileName = "consul.log"

// facilities are the values of syslog_facility, in capital letters.
var facilities = []string{
	"KERN", "USER", "MAIL", "DAEMON", "AUTH", "SYSLOG", "LPR", "NEWS", "UUCP", "CRON", "AUTHPRIV", "FTP",
	"LOCAL0", "LOCAL1", "LOCAL2", "LOCAL3", "LOCAL4", "LOCAL5", "LOCAL6", "LOCAL7",
}

// logFiles resolves the settings for logging to a file and to syslog.
func (r *resolver) logFiles() {
	c := r.out
	c.LogRotateBytes = int64(r.number("log_rotate_bytes"))
	c.LogRotateDuration = r.duration("log_rotate_duration")
	c.LogRotateMaxFiles = r.number("log_rotate_max_files")
	c.Syslog = r.boolean("enable_syslog")
	c.SyslogFacility = strings.ToUpper(r.text("syslog_facility"))
	if !slices.Contains(facilities, c.SyslogFacility) {
		r.fail("syslog_facility", " %s", oneOf(facilities, r.text("syslog_facility")))
	}
	path := r.text("log_file")
	if path == "" {
		return
	}
	folder := os.IsPathSeparator(path[len(path)-1])
	// Make the path absolute, because the agent's working directory may change after startup.
	if absolute, err := filepath.Abs(path); err == nil {
		path = absolute
	}
	if folder {
		path = filepath.Join(path, logFileName)
	}
	c.LogFile = path
	if info, err := os.Stat(filepath.Dir(path)); err != nil || !info.IsDir() {
		r.fail("log_file", " requires the directory %s, which does not exist", filepath.Dir(path))
	}
	if info, err := os.Stat(path); err == nil && info.IsDir() {
		r.fail("log_file", ": %s is a directory: add a trailing slash to create the log file in it", path)
	}
}

// auditFile resolves the audit log. It must run after logFiles.
func (r *resolver) auditFile() {
	c, path := r.out, r.text("audit_file")
	c.AuditExcludeRoutine = r.boolean("audit_exclude_routine")
	c.AuditReadPrefixes = r.list("audit_read_prefixes")
	if path == "" {
		if len(c.AuditReadPrefixes) > 0 {
			r.noteAs(incident.ConfigIgnored, "audit_read_prefixes", " has no effect without audit_file")
		}
		return
	}
	if absolute, err := filepath.Abs(path); err == nil {
		path = absolute
	}
	c.AuditFile = path
	if info, err := os.Stat(filepath.Dir(path)); err != nil || !info.IsDir() {
		r.fail("audit_file", " requires the directory %s, which does not exist", filepath.Dir(path))
	}
	if info, err := os.Stat(path); err == nil && info.IsDir() {
		r.fail("audit_file", ": %s is a directory; name a file in it", path)
	}
	if path == c.LogFile {
		r.fail("audit_file", ": %s is also the log_file; use separate files", path)
	}
}

// sockets resolves the owner and the file mode of Unix sockets, and validates the mode.
func (r *resolver) sockets() {
	c := r.out
	c.UnixSocketUser = r.text("unix_sockets.user")
	c.UnixSocketGroup = r.text("unix_sockets.group")
	c.UnixSocketMode = r.text("unix_sockets.mode")
	if c.UnixSocketMode == "" {
		return
	}
	if mode, err := strconv.ParseUint(c.UnixSocketMode, 8, 32); err != nil || mode > 0o777 {
		r.fail("unix_sockets.mode", " must be an octal number such as \"0660\", but is %q", shorten(c.UnixSocketMode))
	}
}

// isLabel reports whether name is a valid label of a host name (RFC 1123 §2.1). It also accepts
// underscores, because such names resolve in practice.
func isLabel(name string) bool {
	if name == "" || len(name) > MaxLabel || name[0] == '-' || name[len(name)-1] == '-' {
		return false
	}
	return strings.Trim(strings.ToLower(name), "abcdefghijklmnopqrstuvwxyz0123456789-_") == ""
}
