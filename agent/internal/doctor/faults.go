package doctor

import (
	"fmt"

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
)

var faultKinds = map[string]faultKind{
	"disk-full":  {failure, checkDisk, "has a full disk", "Free space or inodes for its data directory.", "df -h; df -i"},
	"disk-low":   {warning, checkDisk, "has a nearly full disk", "Free space for its data directory.", "df -h"},
	"disk-slow":  {warning, checkDisk, "has a slow or unresponsive disk, or lacks CPU time", "Reduce the load on the host, or replace the disk.", "sudo dmesg | tail"},
	"unwritable": {failure, checkDisk, "cannot write to its data directory", "The directory must exist, be mounted read-write, and belong to the agent's user.", "sudo ls -la /var/lib/muster"},
	"data-gone":  {failure, checkDisk, "has lost its data directory, which was deleted or unmounted while it ran", "Mount it again. Otherwise save a snapshot now, stop the agent, empty the directory, and start it as a new member.", "sudo ls -la /var/lib/muster"},
	"damaged":    {warning, checkDisk, "cannot read a stored service or check", "Delete the file, and register the definition again.", logCommand},
	"compaction": {warning, checkDisk, "cannot compact its Raft log", "Make room for a snapshot in its data directory.", "df -h"},

	"files-out":   {failure, checkLimit, "has reached its limit of open files", filesFix, "sudo systemctl edit muster"},
	"files-low":   {warning, checkLimit, "has a low limit of open files", filesFix, "sudo systemctl edit muster"},
	"connections": {warning, checkLimit, "has rejected connections", "Fix the client's connection leak, or raise the limit.", "ss -tnp"},
	"rate":        {warning, checkLimit, "has exceeded a rate limit", "Raise limits.request_limits on a server, or limits.rpc_rate on a client agent, or slow the clients down.", logCommand},
	"starved":     {remark, checkLimit, "was paused or starved of CPU time", "", ""},
	"flapping":    {remark, checkMember, "was wrongly declared failed, which points to packet loss or overload", "", ""},

	"config-invalid": {failure, checkConfig, "has an invalid configuration, so it can neither reload nor restart", "Correct the file, or its permissions.", validateCommand},
	"config-reload":  {warning, checkConfig, "has not applied changes to its configuration files", "Reload the agent. If the reload fails, its log has the cause.", reloadCommand},
	"config-restart": {warning, checkConfig, "needs a restart to apply changed settings", "Restart the agent. " + oneAtATime, restartCommand},
	"config-warning": {warning, checkConfig, "has a configuration that does not work as written", "Correct the file, and reload the agent.", validateCommand},
	"former-server":  {warning, checkConfig, "runs as a client agent, but has a server's data", "Set server = true, or remove the raft directory. Then restart the agent.", restartCommand},
	"watch":          {warning, checkConfig, "has a failing watch", "Correct the watch's handler or token.", logCommand},
	"metrics":        {warning, checkConfig, "cannot send metrics", "Start the collector, or correct its address under telemetry.", logCommand},

	"join-stale":  {warning, checkJoin, "reaches no address in retry_join, so it may not rejoin after a restart", "List the current servers in retry_join.", "sudo grep -r retry_join /etc/muster.d"},
	"join-partly": {remark, checkJoin, "has stale addresses in retry_join", "", ""},
	"not-added":   {remark, checkServer, "did not add a server to Raft", "", ""},

	"cert-files":   {failure, checkCertificate, "cannot load its TLS files, so it cannot restart", "Install a matching certificate, key and CA that the agent's user can read.", validateCommand},
	"auto-encrypt": {remark, checkCertificate, "could not obtain an auto_encrypt certificate", "", ""},
	"tls-client":   {remark, checkCertificate, "had a failed TLS handshake with a client", "", ""},

	"agent-token":   {failure, checkToken, "has no agent token with node:write on its own name, so it cannot sync its node", "Create a token, set it as acl.tokens.agent, and reload the agent.", "muster acl token create -node-identity=NODE:DATACENTER"},
	"service-token": {failure, checkToken, "has no valid token with service:write for a service, so its changes of health are rejected", `Create a token, set it as "token" in the definition, and reload the agent.`, "muster acl token create -service-identity=SERVICE"},
	"dns-token":     {warning, checkToken, "has a DNS token that cannot read one of its services, so DNS omits it", "Grant the token service:read and node:read, or replace acl.tokens.dns.", "muster acl token create -templated-policy=builtin/dns"},
	"default-token": {failure, checkToken, "has an invalid acl.tokens.default, so requests without a token fail", "Replace or remove the setting, and reload the agent.", reloadCommand},
	"open-token":    {warning, checkToken, "grants management rights to requests without a token", "Remove acl:write from that token.", "muster acl token list"},
	"token-expires": {warning, checkToken, "has a token that expires soon", "Replace it with one that has no expiration time.", "muster acl token list"},
	"replication":   {failure, checkToken, "cannot replicate ACLs", "Check acl.tokens.replication, primary_datacenter and the WAN.", logCommand},

	"dns-port":     {failure, checkDNS, "gets no answer from its own DNS port", "Open the port for UDP in the host's firewall, and check the agent's load.", firewallCommand},
	"recursor":     {warning, checkDNS, "cannot resolve external names through a recursor", "Correct the recursors setting, or repair that DNS server.", "dig @RECURSOR example.com"},
	"loopback":     {warning, checkRegistration, "publishes a service at an address that other hosts cannot reach", `Remove "address" from the definition, or set the host's own. Then reload the agent.`, reloadCommand},
	"reaped":       {remark, checkRegistration, "removed a service because of deregister_critical_service_after", "", ""},
	"reverted":     {remark, checkRegistration, "reverted a change that bypassed it; register and deregister at the agent, not in the catalog", "", ""},
	"address-gone": {failure, checkNetwork, "uses an IP address that its host no longer has", "Restore the address, or correct bind_addr and advertise_addr and restart the agent.", "ip address"},
	"host-name":    {remark, checkDNS, "has no recursors, so a service whose address is a host name resolves only to a CNAME", "", ""},
	"wan":          {warning, checkNetwork, "cannot reach another datacenter", "Check retry_join_wan, the gossip key, and the WAN and server ports.", "muster members -wan"},

	"backup-old":     {warning, checkBackup, "has no recent backup", "The log of the backup job has the cause.", backupLogCommand},
	"backup-timer":   {warning, checkBackup, "takes no backups, because muster-backup.timer is stopped or disabled", "Start the timer.", "sudo systemctl enable --now muster-backup.timer"},
	"backup-token":   {warning, checkBackup, "cannot take backups, because the backup token is invalid or lacks acl:write", "Restore the generated token, or put another one into that file.", "muster setup acl DIR"},
	"backup-storage": {warning, checkBackup, "cannot store backups", "The directory needs free space, and must be writable for the agent's user.", backupLogCommand},
}

const (
	filesFix   = "Raise LimitNOFILE to 65536 or more, and look for clients that leak connections."
	oneAtATime = "Restart servers one at a time, and only while all others are healthy."
)

// checkFaults reports what an agent has found on its own host.
func (f *findings) checkFaults(r Report) {
	for _, fault := range r.Faults {
		kind, known := faultKinds[fault.Kind]
		if !known {
			f.skip(checkAgent, "Agent %s reports a fault that only a newer server can describe.", r.Node)
			continue
		}
		if fault.Service != "" && !f.sees(acl.Service, fault.Service) {
			continue
		}
		summary := fmt.Sprintf("Agent %s %s%s.", r.Node, kind.summary, f.detail(r.Node, fault.Detail))
		if kind.severity == remark {
			f.note(kind.check, "%s", summary)
			continue
		}
		f.add(api.Finding{Severity: kind.severity, Check: kind.check, Node: r.Node, Service: fault.Service, Summary: summary, Fix: kind.fix, Command: kind.command})
	}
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
