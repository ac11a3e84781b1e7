package config

import (
	"fmt"
	"maps"
	"math"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/internal/incident"
	"github.com/muster-sd/muster/internal/sys/atomicfile"
)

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
	r.serverCredential()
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
	return get[V](record{values: r.in}, path)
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
	dir = absolutePath(dir)
	r.out.DataDir = dir
	if kindOf(dir) == otherFile {
		r.fail("data_dir", ": %s is not a directory", dir)
	}
}

// These are the results of [kindOf].
const noFile, directoryFile, otherFile = "none", "directory", "other"

// kindOf says what is at a path that the agent writes to, or returns "" if its file system hangs. The
// answer serves only for an early and clear error, so a reload must not wait for it.
func kindOf(path string) string {
	return atomicfile.Inspect(path, func() string {
		switch info, err := os.Stat(path); {
		case err != nil:
			return noFile
		case info.IsDir():
			return directoryFile
		}
		return otherFile
	})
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
	c.EnableLocalScripts = c.EnableScriptChecks || r.boolean("enable_local_script_checks")
	c.DockerServices = r.boolean("docker_services")
	c.RemoteExec = !r.boolean("disable_remote_exec")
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
