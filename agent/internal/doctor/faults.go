package doctor

import (
	"fmt"
	"net/netip"
	"strings"

	"github.com/muster-sd/muster/api"
	"github.com/muster-sd/muster/catalog/acl"
)

// Fault is a problem that an agent has found on its own host.
type Fault struct {
	// Kind is a key of faultKinds. Examiners of other releases read it, so it never changes.
	Kind string
	// Detail may quote the agent's log or configuration.
	Detail string `json:",omitempty"`
	// Service is the service that the fault concerns, if any.
	Service string `json:",omitempty"`
	// Recursor is the address of the recursor that failed a probe.
	Recursor netip.AddrPort `json:",omitzero"`
	// Forwarded is set if a failed DNS query was one for the recursors.
	Forwarded bool `json:",omitempty"`
	// Confirmed is set if the fault is ongoing, or harmless explanations are ruled out. It turns a suspicion into a warning.
	Confirmed bool `json:",omitempty"`

	// query is the name in a failed DNS query. The agent explains it before it reports the fault.
	query string
	// resolved is set if that name resolves now. The fault is then not reported.
	resolved bool
}

func faultOf(kind string, err error) []Fault {
	if err == nil {
		return nil
	}
	return []Fault{{Kind: kind, Detail: err.Error()}}
}

func faultf(kind, format string, args ...any) []Fault {
	return []Fault{{Kind: kind, Detail: fmt.Sprintf(format, args...)}}
}

// faultKind describes a kind of fault. Its summary follows the name of the agent.
type faultKind struct {
	severity                     api.Severity
	check, summary, fix, command string
}

const (
	failure = api.SeverityError
	warning = api.SeverityWarning
	// remark is for events that also occur in a healthy cluster. They become notes.
	remark api.Severity = ""
	// suspicion is a remark, or a warning if the fault is confirmed.
	suspicion api.Severity = "suspicion"
)

var faultKinds = map[string]faultKind{
	"disk-full":  {failure, checkDisk, "has a full disk", "Free space or inodes for its data directory.", "df -h; df -i"},
	"disk-low":   {warning, checkDisk, "has a nearly full disk", "Free space for its data directory.", "df -h"},
	"disk-slow":  {warning, checkDisk, "has a slow or unresponsive disk, or lacks CPU time", "Reduce the load on the host, or replace the disk.", "sudo dmesg | tail"},
	"unwritable": {failure, checkDisk, "cannot write to its data directory", "The directory must exist, be mounted read-write, and belong to the agent's user.", "sudo ls -la /var/lib/muster"},
	"data-gone":  {failure, checkDisk, "has lost its data directory, which was deleted or unmounted while it ran", "Mount it again. Otherwise save a snapshot now, stop the agent, empty the directory, and start it as a new member. Reset one server at a time, and only while the others have a quorum: see " + resetProcedure + ".", "sudo ls -la /var/lib/muster"},
	"damaged":    {warning, checkDisk, "cannot read a stored service or check", "Delete the file, and register the definition again.", logCommand},
	"compaction": {warning, checkDisk, "cannot compact its Raft log", "Free enough disk space for a snapshot in its data directory.", "df -h"},

	"files-out":   {failure, checkLimit, "has reached its limit of open files", filesFix, "sudo systemctl edit muster"},
	"files-low":   {warning, checkLimit, "has a low limit of open files", filesFix, "sudo systemctl edit muster"},
	"connections": {warning, checkLimit, "has rejected connections", "Fix the client's connection leak, or raise the limit.", "ss -tnp"},
	"rate":        {warning, checkLimit, "has exceeded a rate limit", "Raise limits.request_limits on a server, or limits.rpc_rate on a client agent, or slow the clients down.", logCommand},
	"starved":     {remark, checkLimit, "was paused or starved of CPU time", cpuFix, ""},
	"flapping":    {remark, checkMember, "was wrongly declared failed, which points to packet loss or overload", "", ""},

	"config-invalid": {failure, checkConfig, "has an invalid configuration, so it can neither reload nor restart", "Correct the file, or its permissions.", validateCommand},
	"config-reload":  {warning, checkConfig, "has not applied changes to its configuration files", "Check that these changes are intended, and reload the agent. If the reload fails, its log has the cause.", reloadCommand},
	"config-restart": {warning, checkConfig, "needs a restart to apply changed settings", "Check that these changes are intended, and restart the agent. " + oneAtATime, restartCommand},
	"config-warning": {warning, checkConfig, "has a configuration that does not work as written", "Correct the file, and reload the agent.", validateCommand},
	"former-server":  {warning, checkConfig, "runs as a client agent, but has a server's data", "Set server = true and restart the agent. If it is meant to be a client, and the servers have a leader and your data, move the raft directory away instead. " + oneAtATime, restartCommand},
	"watch":          {warning, checkConfig, "has a failing watch", "Correct the watch's handler or token.", logCommand},
	"metrics":        {warning, checkConfig, "cannot send metrics", "Start the collector, or correct its address under telemetry.", logCommand},

	"join-stale":  {warning, checkJoin, "reaches no address in retry_join, so it may not rejoin after a restart", "List the current servers in retry_join.", "sudo grep -r retry_join /etc/muster.d"},
	"join-partly": {remark, checkJoin, "has stale addresses in retry_join", "List the current servers.", ""},
	"not-added":   {remark, checkServer, "did not add a server to Raft", "", ""},

	"cert-files":   {failure, checkCertificate, "cannot load its TLS files, so it cannot restart", "Install a matching certificate, key and CA that the agent's user can read.", validateCommand},
	"auto-encrypt": {remark, checkCertificate, "could not obtain an auto_encrypt certificate", "", ""},
	"tls-client":   {remark, checkCertificate, "had a failed TLS handshake with a client", "The client must use TLS, trust the CA, dial a name in the agent's certificate, and have a valid certificate if verify_incoming is set.", ""},

	"agent-token":   {failure, checkToken, "has no agent token with node:write on its own name, so it cannot sync its node", "Create a token, set it as acl.tokens.agent, and reload the agent.", "muster acl token create -node-identity=NODE:DATACENTER"},
	"service-token": {failure, checkToken, "has no valid token with service:write for a service, so its changes of health are rejected", `Create a token, set it as "token" in the definition, and reload the agent.`, "muster acl token create -service-identity=SERVICE"},
	"dns-token":     {warning, checkToken, "has a DNS token that cannot read one of its services, so DNS omits it", "Grant the token service:read and node:read, or replace acl.tokens.dns.", "muster acl token create -templated-policy=builtin/dns"},
	"default-token": {failure, checkToken, "has an invalid acl.tokens.default, so requests without a token fail", "Replace or remove the setting, and reload the agent.", reloadCommand},
	"open-token":    {warning, checkToken, "grants management privileges to requests without a token", "Remove acl:write from that token, but keep the permissions that DNS, services and clients use through it, or first give them their own tokens.", "muster acl token list"},
	"token-expires": {warning, checkToken, "has a token that expires soon", "Create a token with the same permissions and no expiration time, set it in place of the old one, and reload the agent.", "muster acl token list"},
	"replication":   {failure, checkToken, "cannot replicate ACLs", "Check acl.tokens.replication, primary_datacenter and the WAN.", logCommand},

	"dns-port":     {failure, checkDNS, "gets no answer from its own DNS port", "Open the port for UDP in the host's firewall, and check the agent's load.", firewallCommand},
	"recursor":     {warning, checkDNS, "cannot resolve external names through a recursor", "Correct the recursors setting, or repair that DNS server.", "dig @RECURSOR example.com"},
	"loopback":     {warning, checkRegistration, "publishes a service at an address that other hosts cannot reach", `Make the service listen on the host's address. Then remove "address" from the definition, or set the host's own, and reload the agent.`, reloadCommand},
	"reaped":       {remark, checkRegistration, "removed a service because of deregister_critical_service_after", "Register it again, and raise that time above the length of a restart.", ""},
	"reverted":     {remark, checkRegistration, "reverted a change that bypassed it; register and deregister at the agent, not in the catalog", "", ""},
	"address-gone": {failure, checkNetwork, "uses an IP address that its host no longer has", "Restore the address, or correct bind_addr and advertise_addr and restart the agent. " + oneAtATime, "ip address"},
	"host-name":    {remark, checkDNS, "has no recursors, so a service whose address is a host name resolves only to a CNAME", "Set recursors, or register an IP address.", ""},
	"wan":          {warning, checkNetwork, "cannot reach another datacenter", "Check retry_join_wan, the gossip key, and the WAN and server ports.", "muster members -wan"},

	"client-denied":   {suspicion, checkClient, "denied requests", "Give the client a token that exists, has not expired, and has the permission. If no token is at fault, check http_config.", "muster acl token list"},
	"client-filtered": {remark, checkClient, "hid results from a client", "Grant its token read access. An instance needs both service:read and node:read.", ""},
	"client-limited":  {suspicion, checkClient, "rejected requests that exceed a limit", "Reduce the rate or size of the client's requests, or raise the limit.", logCommand},
	"client-rejected": {suspicion, checkClient, "rejected connections of clients", "Fix the client's connection leak, or raise the limit that it has reached.", "ss -tnp"},
	"client-failed":   {remark, checkClient, "returned errors to a client", "Correct the client's request, or the setting that the error names.", ""},
	"dns-missing":     {remark, checkDNS, "answered NXDOMAIN", `"muster dns NAME" there explains the answer.`, ""},
	"dns-refused":     {remark, checkDNS, "refused names outside its domain, because it has no recursors", "Set recursors, or correct the name or the domain setting.", ""},
	"dns-failed":      {remark, checkDNS, "answered SERVFAIL", "Check the datacenter in the name, the DNS token and the servers.", ""},
	"logged":          {remark, checkLog, "logs a warning repeatedly", "", ""},
	"data-replaced":   {remark, checkServer, "now has the data of another cluster", "Unless that is intended, restore the right snapshot.", ""},

	"no-listener":     {suspicion, checkRegistration, "publishes an instance as available, although nothing listens on its port", "Start or deregister the service, or correct its port. Give it a check of its own address and port.", "sudo ss -tulnp"},
	"other-listener":  {suspicion, checkRegistration, "publishes an instance whose process listens only on another address", "Bind the service to the published address, and aim its check there.", "sudo ss -tulnp"},
	"check-target":    {remark, checkRegistration, "checks another address or port than it publishes", "Correct the check, or the address and port of the service.", ""},
	"check-proxy":     {warning, checkRegistration, "sends a failing check through the proxy in its environment", "Add the check's host to NO_PROXY, and restart the agent. " + oneAtATime, "systemctl cat muster"},
	"check-displaced": {failure, checkRegistration, "has an instance that has lost its TTL check to another one", displacedFix, ""},
	"check-flaps":     {suspicion, checkRegistration, "has a flapping check", "Repair the service, or raise the check's TTL, timeout or failures_before_critical.", logCommand},
	"orphan":          {remark, checkRegistration, "has an instance that seems orphaned, as nothing deregisters it", `Run "muster services deregister -id=ID" there. Register with a stable ID and deregister_critical_service_after.`, ""},
	"container":       {remark, checkRegistration, "publishes an address of Docker's default bridge, which other hosts cannot reach", "Register the host's address and the published port.", ""},
	"dns-name":        {remark, checkRegistration, "has a service whose name is not a valid DNS label", "Use at most 63 letters, digits and hyphens.", ""},

	"unexamined":     {remark, checkAgent, "was too busy to examine its instances, process and resolver", `Run "muster doctor" again.`, ""},
	"stray":          {warning, checkProcess, "runs outside muster.service and holds the data directory, so the unit cannot start", "Stop that process, make the user muster the owner of the data directory and its files, and start the unit. " + oneAtATime, restartCommand},
	"unit-disabled":  {remark, checkProcess, "will not start after a reboot, because muster.service is disabled", `Run "sudo systemctl enable muster" there.`, ""},
	"binary":         {remark, checkProcess, "runs a binary that has since been replaced or deleted", "Restart the agent to finish the upgrade. " + oneAtATime, ""},
	"crashed":        {suspicion, checkProcess, "crashed or was killed, and has restarted", "Its journal names the cause, such as the OOM killer, the watchdog or a signal.", logCommand},
	"cpu-wait":       {remark, checkLimit, "is starved of CPU time", cpuFix, ""},
	"resource":       {remark, checkLimit, "is near a limit of its host or unit", "Raise the limit, or reduce the load.", ""},
	"ports-out":      {warning, checkLimit, "has no local address or port for new connections", "Stop the process that leaks connections, or widen net.ipv4.ip_local_port_range.", "ss -s"},
	"port-blocked":   {remark, checkNetwork, "cannot connect to one of its own client ports", "Open the port for TCP in the host's firewall.", ""},
	"resolver":       {remark, checkDNS, "has a name server in /etc/resolv.conf that does not listen on port 53", "Start a resolver there that forwards to the agent's DNS port.", ""},
	"forwarder":      {remark, checkDNS, "has a resolver that forwards its domain to a port where nothing listens", "Name the agent's DNS address there, as IP#PORT for dnsmasq, or IP:PORT for systemd-resolved.", ""},
	"sync-slow":      {remark, checkDisk, "has a slow disk, which delays writes and can cause elections", "Move other I/O away, or use a faster disk.", ""},
	"volatile":       {remark, checkDisk, "keeps its Raft data in memory or a temporary directory, so a restart can erase it", "Stop the agent, move data_dir with its contents to a persistent disk, and start it. " + oneAtATime, ""},
	"risky":          {remark, checkSetting, "has a setting with side effects", "Change it unless that is intended.", ""},
	"config-ignored": {remark, checkConfig, "ignores a part of its configuration", "", ""},
	"token-api":      {remark, checkToken, "uses a token that was set through the API instead of its configuration", `Make the file and "muster acl set-agent-token" agree.`, ""},

	"backup-old":     {warning, checkBackup, "has no recent backup", "The log of the backup job has the cause.", backupLogCommand},
	"backup-unknown": {remark, checkBackup, "sees no recent snapshot of the customized muster-backup.service", "Verify the backups where the job stores them.", ""},
	"backup-timer":   {warning, checkBackup, "takes no backups, because muster-backup.timer is stopped or disabled", "Start the timer.", "sudo systemctl enable --now muster-backup.timer"},
	"backup-token":   {warning, checkBackup, "cannot take backups, because the backup token is missing, is invalid or lacks acl:write", `Replace the generated token, or put another one into that file. In a new cluster, run "muster setup acl" instead.`, "muster setup rotate-token DIR backup"},
	"backup-address": {warning, checkBackup, "cannot take backups, because nothing listens at the address that the job calls", "Set MUSTER_HTTP_ADDR in " + backupEnvironment + " to the address of the agent's API.", backupLogCommand},
	"backup-storage": {warning, checkBackup, "cannot store backups", "The directory needs free space, and must be writable for the agent's user.", backupLogCommand},
}

const (
	cpuFix   = "Stop the processes that compete for its CPU, or raise its CPU quota or priority."
	filesFix = "Look for clients that leak connections. Raise LimitNOFILE to 65536 or more, and restart the agent. " + oneAtATime
)

// checkFaults reports what an agent has found on its own host.
func (f *findings) checkFaults(r Report) {
	if r.OmittedFaults > 0 {
		f.skip(checkAgent, "The report of agent %s omits %d of its errors and warnings.", r.Node, r.OmittedFaults)
	}
	for _, fault := range r.Faults {
		kind, known := faultKinds[fault.Kind]
		if !known {
			f.skip(checkAgent, "Agent %s reports a fault that only a newer server can describe.", r.Node)
			continue
		}
		if fault.Service != "" && !f.sees(acl.Service, fault.Service) {
			continue
		}
		kind = f.withDNSAdvice(kind, r.Node, fault)
		text := kind.summary + f.faultDetail(r.Node, fault) + "."
		if fault.severity() == remark {
			f.noteAgent(kind.check, r.Node, strings.TrimSpace(text+" "+kind.fix))
			continue
		}
		f.relate(api.Finding{Severity: fault.severity(), Check: kind.check, Kind: fault.Kind, Node: r.Node, Service: fault.Service,
			Summary: "Agent " + r.Node + " " + text, Fix: kind.fix, Command: kind.command}, relation{terse: fault.Detail == ""})
	}
}

func (f Fault) severity() api.Severity {
	switch s := faultKinds[f.Kind].severity; {
	case s != suspicion:
		return s
	case f.Confirmed:
		return warning
	}
	return remark
}

// faultDetail formats the detail of a fault. The requests of other clients can name any data.
func (f *findings) faultDetail(node string, fault Fault) string {
	if (faultKinds[fault.Kind].check == checkClient || fault.Kind == "dns-missing" || fault.Kind == "dns-refused") && !f.readsAll() {
		return " (the details require acl:write)"
	}
	return f.detail(node, strings.TrimSuffix(fault.Detail, "."))
}

// detail formats text from an agent's log or configuration, if the caller could read those.
func (f *findings) detail(node, text string) string {
	switch {
	case text == "":
		return ""
	case f.caller != nil && !f.caller.Decide(acl.Agent, node, acl.Read).Allowed:
		return " (the details require agent:read)"
	}
	return ": " + text
}
