package doctor

import (
	"fmt"
	"net/netip"
	"strings"

	"github.com/muster-sd/muster/agent/auth/access"
	"github.com/muster-sd/muster/agent/diagnose/remedy"
	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/incident"
)

// Fault is a problem that an agent has found on its own host.
type Fault struct {
	// Kind is the code of one of the kinds that are declared in faults.go or frameworks.go, such as
	// "disk-full".
	Kind string
	// Detail describes this occurrence of the fault. It may quote the agent's log or configuration,
	// so only callers with agent:read see it.
	Detail string `json:",omitempty"`
	// Service is the service that the fault concerns, if any.
	Service string `json:",omitempty"`
	// Recursor is the address of the recursor that failed a probe.
	Recursor netip.AddrPort `json:",omitzero"`
	// Forwarded is set if the fault is a failed DNS query that the agent had forwarded to its
	// recursors.
	Forwarded bool `json:",omitempty"`
	// Labelled is set if the instance comes from a container's labels.
	Labelled bool `json:",omitempty"`
	// Container is the name of the container whose labels are wrong. Like Detail, it is shown only
	// to callers with agent:read.
	Container string `json:",omitempty"`
	// Confirmed is set if the fault is still going on, or if the agent has ruled out harmless
	// explanations. A fault whose kind has the severity suspicion is a warning if it is confirmed,
	// and otherwise a note.
	Confirmed bool `json:",omitempty"`

	// query is the name for which a DNS query failed. The agent looks up the reason for the failure
	// before it reports the fault.
	query string
	// resolved is set if the name in query now resolves. The fault is then dropped from the report.
	resolved bool
}

func faultOf(k *kind, err error) []Fault {
	if err == nil {
		return nil
	}
	return []Fault{{Kind: k.code, Detail: err.Error()}}
}

func faultf(k *kind, format string, args ...any) []Fault {
	return []Fault{{Kind: k.code, Detail: fmt.Sprintf(format, args...)}}
}

// The kinds of faults that an agent finds on its own host. A kind that is assigned to _ needs no
// variable, because its faults come only from tagged log messages and warnings; see [Incidents].
var (
	kindDiskFull   = declare(kind{code: "disk-full", severity: failure, check: checkDisk, explainedBy: []*kind{kindDataGone}, summary: "has a full disk", fix: "Free space or inodes for its data directory.", command: "df -h; df -i"})
	kindDiskLow    = declare(kind{code: "disk-low", severity: warning, check: checkDisk, summary: "has a nearly full disk", fix: "Free space for its data directory.", command: "df -h"})
	kindDiskSlow   = declare(kind{code: "disk-slow", severity: warning, check: checkDisk, summary: "has a slow or unresponsive disk, or lacks CPU time", fix: "Reduce the load on the host, or replace the disk.", command: "sudo dmesg | tail"})
	kindLogStalled = declare(kind{code: "log-stalled", severity: warning, check: checkLog, summary: "cannot write its log, and drops lines if that lasts", fix: "Repair the program that reads the log, or the disk that holds it. Meanwhile, \"muster monitor\" shows new lines."})
	kindUnwritable = declare(kind{code: "unwritable", severity: failure, check: checkDisk, explainedBy: []*kind{kindDataGone, kindDiskFull}, summary: "cannot write to its data directory", fix: "The directory must exist, be mounted read-write, and belong to the agent's user.", command: "sudo ls -la /var/lib/muster"})
	kindDataGone   = declare(kind{code: "data-gone", severity: failure, check: checkDisk, summary: "has lost its data directory, which was deleted or unmounted while it ran", fix: "Mount it again. Otherwise save a snapshot now, stop the agent, empty the directory, and start it as a new member. Reset one server at a time, and only while the others have a quorum: see " + resetProcedure + ".", command: "sudo ls -la /var/lib/muster"})
	_              = declare(kind{code: string(incident.Damaged), severity: warning, check: checkDisk, summary: "cannot read a stored service or check", fix: "Delete the file, and register the definition again.", command: logCommand})
	_              = declare(kind{code: string(incident.Compaction), severity: warning, check: checkDisk, explainedBy: diskFaults, summary: "cannot compact its Raft log", fix: "Free enough disk space for a snapshot in its data directory.", command: "df -h"})

	kindFilesOut    = declare(kind{code: "files-out", severity: failure, check: checkLimit, summary: "has reached its limit of open files", fix: filesFix, command: "sudo systemctl edit muster"})
	kindFilesLow    = declare(kind{code: "files-low", severity: warning, check: checkLimit, summary: "has a low limit of open files", fix: filesFix, command: "sudo systemctl edit muster"})
	kindConnections = declare(kind{code: "connections", severity: warning, check: checkLimit, summary: "has rejected connections", fix: "Fix the client's connection leak, or raise the limit.", command: "ss -tnp"})
	kindRate        = declare(kind{code: string(incident.Rate), severity: warning, check: checkLimit, summary: "has exceeded a rate limit", fix: "Raise limits.request_limits on a server, or limits.rpc_rate on a client agent, or slow the clients down.", command: logCommand})
	_               = declare(kind{code: string(incident.Starved), severity: remark, check: checkLimit, summary: "was paused or starved of CPU time", fix: cpuFix})
	_               = declare(kind{code: string(incident.Flapping), severity: remark, check: checkMember, summary: "was wrongly declared failed, which points to packet loss or overload"})

	kindConfigInvalid = declare(kind{code: "config-invalid", severity: failure, check: checkConfig, explainedBy: []*kind{kindCertFiles}, summary: "has an invalid configuration, so it can neither reload nor restart", fix: "Correct the file, or its permissions.", command: validateCommand})
	kindConfigReload  = declare(kind{code: "config-reload", severity: warning, check: checkConfig, summary: "has not applied changes to its configuration files", fix: "Check that these changes are intended, and reload the agent. If the reload fails, its log has the cause.", command: reloadCommand})
	kindConfigRestart = declare(kind{code: "config-restart", severity: warning, check: checkConfig, summary: "needs a restart to apply changed settings", fix: "Check that these changes are intended, and restart the agent. " + oneAtATime, command: restartCommand})
	_                 = declare(kind{code: string(incident.ConfigBroken), severity: warning, check: checkConfig, summary: "has a configuration that does not work as written", fix: "Correct the file, and reload the agent.", command: validateCommand})
	kindFormerServer  = declare(kind{code: "former-server", severity: warning, check: checkConfig, summary: "runs as a client agent, but has a server's data", fix: "Set server = true and restart the agent. If it is meant to be a client, and the servers have a leader and your data, move the raft directory away instead. " + oneAtATime, command: restartCommand})
	_                 = declare(kind{code: string(incident.Watch), severity: warning, check: checkConfig, summary: "has a failing watch", fix: "Correct the watch's handler or token.", command: logCommand})
	_                 = declare(kind{code: string(incident.Metrics), severity: warning, check: checkConfig, summary: "cannot send metrics", fix: "Start the collector, or correct its address under telemetry.", command: logCommand})

	kindJoinStale  = declare(kind{code: "join-stale", severity: warning, check: checkJoin, summary: "reaches no address in retry_join, so it may not rejoin after a restart", fix: "List the current servers in retry_join.", command: "sudo grep -r retry_join /etc/muster.d"})
	kindJoinPartly = declare(kind{code: "join-partly", severity: remark, check: checkJoin, summary: "has stale addresses in retry_join", fix: "List the current servers."})
	_              = declare(kind{code: string(incident.NotAdded), severity: remark, check: checkServer, summary: "did not add a server to Raft"})

	kindCertFiles = declare(kind{code: "cert-files", severity: failure, check: checkCertificate, summary: "cannot load its TLS files, so it cannot restart", fix: "Install a matching certificate, key and CA that the agent's user can read.", command: validateCommand})
	_             = declare(kind{code: string(incident.AutoEncrypt), severity: remark, check: checkCertificate, summary: "could not obtain an auto_encrypt certificate"})
	_             = declare(kind{code: string(incident.TLSClient), severity: remark, check: checkCertificate, summary: "had a failed TLS handshake with a client", fix: "The client must use TLS, trust the CA, dial a name in the agent's certificate, and have a valid certificate if verify_incoming is set."})

	kindAgentTokenDenied = declare(kind{code: "agent-token", severity: failure, check: checkToken, unsynced: true, summary: "has no agent token with node:write on its own name, so it cannot sync its node", fix: "Create a token, set it as acl.tokens.agent, and reload the agent.", command: "muster acl token create -node-identity=NODE:DATACENTER"})
	kindServiceToken     = declare(kind{code: "service-token", severity: failure, check: checkToken, explainedBy: []*kind{kindRejected}, unsynced: true, summary: "has no valid token with service:write for a service, so its changes of health are rejected", fix: `Create a token, set it as "token" in the definition, and reload the agent.`, command: "muster acl token create -service-identity=SERVICE"})
	kindDNSTokenDenied   = declare(kind{code: "dns-token", severity: warning, check: checkToken, summary: "has a DNS token that cannot read one of its services, so DNS omits it", fix: "Grant the token service:read and node:read, or replace acl.tokens.dns.", command: "muster acl token create -templated-policy=builtin/dns"})
	kindDefaultToken     = declare(kind{code: "default-token", severity: failure, check: checkToken, summary: "has an invalid acl.tokens.default, so requests without a token fail", fix: "Replace or remove the setting, and reload the agent.", command: reloadCommand})
	kindOpenToken        = declare(kind{code: "open-token", severity: warning, check: checkToken, deliberate: true, summary: "grants management privileges to requests without a token", fix: "Remove acl:write from that token, but keep the permissions that DNS, services and clients use through it, or first give them their own tokens.", command: "muster acl token list"})
	kindTokenExpires     = declare(kind{code: "token-expires", severity: warning, check: checkToken, summary: "has a token that expires soon", fix: "Create a token with the same permissions and no expiration time, set it in place of the old one, and reload the agent.", command: "muster acl token list"})
	_                    = declare(kind{code: string(incident.Replication), severity: failure, check: checkToken, summary: "cannot replicate ACLs", fix: "Check acl.tokens.replication, primary_datacenter and the WAN.", command: logCommand})

	kindDNSPort     = declare(kind{code: "dns-port", severity: failure, check: checkDNS, summary: "gets no answer from its own DNS port", fix: "Open the port for UDP in the host's firewall, and check the agent's load.", command: firewallCommand})
	kindRecursor    = declare(kind{code: "recursor", severity: warning, check: checkDNS, summary: "has a recursor that failed a test query", fix: "Correct the recursors setting, or repair that DNS server.", command: "dig @RECURSOR example.com"})
	kindLoopback    = declare(kind{code: "loopback", severity: warning, check: checkRegistration, summary: "publishes a service at an address that other hosts cannot reach", fix: `Make the service listen on the host's address. Then remove "address" from the definition, or set the host's own, and reload the agent.`, command: reloadCommand})
	_               = declare(kind{code: string(incident.Reaped), severity: remark, check: checkRegistration, summary: "removed a service because of deregister_critical_service_after", fix: "Register it again, and raise that time above the length of a restart."})
	_               = declare(kind{code: string(incident.Reverted), severity: remark, check: checkRegistration, summary: "reverted a change that bypassed it; register and deregister at the agent, not in the catalog"})
	kindAddressGone = declare(kind{code: "address-gone", severity: failure, check: checkNetwork, summary: "uses an IP address that its host no longer has", fix: "Restore the address, or correct bind_addr and advertise_addr and restart the agent. " + oneAtATime, command: "ip address"})
	kindHostName    = declare(kind{code: "host-name", severity: remark, check: checkDNS, summary: "has no recursors, so a service whose address is a host name resolves only to a CNAME", fix: "Set recursors, or register an IP address."})
	_               = declare(kind{code: string(incident.WAN), severity: warning, check: checkNetwork, summary: "cannot reach another datacenter", fix: "Check retry_join_wan, the gossip key, and the WAN and server ports.", command: "muster members -wan"})

	kindClientDenied   = declare(kind{code: string(incident.ClientDenied), severity: suspicion, check: checkClient, private: true, summary: "denied requests", fix: "Give the client a token that exists, has not expired, and has the permission. If no token is at fault, check http_config.", command: "muster acl token list"})
	kindClientFiltered = declare(kind{code: "client-filtered", severity: remark, check: checkClient, private: true, summary: "hid results from a client", fix: "Grant its token read access. An instance needs both service:read and node:read."})
	kindClientLimited  = declare(kind{code: string(incident.ClientLimited), severity: suspicion, check: checkClient, private: true, summary: "rejected requests that exceed a limit", fix: "Reduce the rate or size of the client's requests, or raise the limit.", command: logCommand})
	_                  = declare(kind{code: string(incident.ClientRejected), severity: suspicion, check: checkClient, private: true, summary: "rejected connections of clients", fix: "Fix the client's connection leak, or raise the limit that it has reached.", command: "ss -tnp"})
	kindClientFailed   = declare(kind{code: string(incident.ClientFailed), severity: remark, check: checkClient, private: true, summary: "returned errors to a client", fix: "Correct the client's request, or the setting that the error names."})
	kindDNSMissing     = declare(kind{code: "dns-missing", severity: remark, check: checkDNS, private: true, summary: "answered NXDOMAIN", fix: `"muster dns NAME" there explains the answer.`})
	kindDNSRefused     = declare(kind{code: "dns-refused", severity: remark, check: checkDNS, private: true, summary: "refused names outside its domain, because it has no recursors", fix: "Set recursors, or correct the name or the domain setting."})
	kindDNSFailed      = declare(kind{code: string(incident.DNSFailed), severity: remark, check: checkDNS, summary: "answered SERVFAIL", fix: "Check the datacenter in the name, the DNS token and the servers."})
	kindLogged         = declare(kind{code: "logged", severity: remark, check: checkLog, summary: "logs a warning repeatedly"})
	kindDataReplaced   = declare(kind{code: string(incident.DataReplaced), severity: remark, check: checkServer, summary: "now has the data of another cluster", fix: "That is expected after a recovery or a restore. Otherwise, restore the right snapshot."})

	kindNoListener     = declare(kind{code: "no-listener", severity: suspicion, check: checkRegistration, summary: "publishes an instance as available, although nothing listens on its port", fix: "Start or deregister the service, or correct its port. Give it a check of its own address and port.", command: "sudo ss -tulnp"})
	kindOtherListener  = declare(kind{code: "other-listener", severity: suspicion, check: checkRegistration, summary: "publishes an instance whose process listens only on another address", fix: "Bind the service to the published address, and aim its check there.", command: "sudo ss -tulnp"})
	kindCheckTarget    = declare(kind{code: "check-target", severity: remark, check: checkRegistration, summary: "checks another address or port than it publishes", fix: "Correct the check, or the address and port of the service."})
	kindCheckProxy     = declare(kind{code: "check-proxy", severity: warning, check: checkRegistration, summary: "sends a failing check through the proxy in its environment", fix: "Add the check's host to NO_PROXY, and restart the agent. " + oneAtATime, command: "systemctl cat muster"})
	kindCheckDisplaced = declare(kind{code: "check-displaced", severity: failure, check: checkRegistration, summary: "has an instance that has lost its TTL check to another one", fix: remedy.Displaced})
	kindCheckFlaps     = declare(kind{code: "check-flaps", severity: suspicion, check: checkRegistration, summary: "has a flapping check", fix: "Repair the service, or raise the check's TTL, timeout or failures_before_critical.", command: logCommand})
	kindOrphan         = declare(kind{code: "orphan", severity: remark, check: checkRegistration, summary: "has an instance that seems orphaned, as nothing deregisters it", fix: `Run "muster services deregister -id=ID" there. Register with a stable ID and deregister_critical_service_after.`})
	kindContainer      = declare(kind{code: "container", severity: remark, check: checkRegistration, summary: "publishes an address of a Docker bridge, which other hosts cannot reach", fix: "Register the host's address and the published port."})
	kindDocker         = declare(kind{code: "docker", severity: warning, check: checkRegistration, summary: "cannot read Docker's containers, so their instances may be missing or outdated", fix: "Start Docker, or correct DOCKER_HOST. In a container, mount Docker's socket, and name its group in group_add. If Docker has restarted, restart Muster's container, which may have the old socket. A proxy must allow GET for /_ping, /events, /containers/json and /containers/ID/json. " + oneAtATime, command: "stat -c %g /var/run/docker.sock"})
	kindDockerLabel    = declare(kind{code: "docker-label", severity: warning, check: checkRegistration, summary: "cannot apply a container's labels", fix: "Correct and recreate the container. The labels are muster.service, muster.port, muster.weight, muster.tags, muster.check-http and muster.network.", command: "docker ps --format '{{.Names}} {{.Networks}} {{.Labels}}'"})
	kindDNSName        = declare(kind{code: "dns-name", severity: remark, check: checkRegistration, summary: "has a service whose name is not a valid DNS label", fix: "Use at most 63 letters, digits and hyphens."})

	kindUnexamined   = declare(kind{code: "unexamined", severity: remark, check: checkAgent, summary: "was too busy to examine its instances, process and resolver", fix: `Run "muster doctor" again.`})
	kindStray        = declare(kind{code: "stray", severity: warning, check: checkProcess, summary: "runs outside muster.service and holds the data directory, so the unit cannot start", fix: "Stop that process, make the user muster the owner of the data directory and its files, and start the unit. " + oneAtATime, command: restartCommand})
	kindUnitDisabled = declare(kind{code: "unit-disabled", severity: remark, check: checkProcess, summary: "will not start after a reboot, because muster.service is disabled", fix: `Run "sudo systemctl enable muster" there.`})
	kindBinary       = declare(kind{code: "binary", severity: remark, check: checkProcess, summary: "runs a binary that has since been replaced or deleted", fix: "Restart the agent to finish the upgrade. " + oneAtATime})
	kindCrashed      = declare(kind{code: "crashed", severity: suspicion, check: checkProcess, summary: "crashed or was killed, and has restarted", fix: "Its journal names the cause, such as the OOM killer, the watchdog or a signal.", command: logCommand})
	kindCPUWait      = declare(kind{code: "cpu-wait", severity: remark, check: checkLimit, summary: "is starved of CPU time", fix: cpuFix})
	kindResource     = declare(kind{code: "resource", severity: remark, check: checkLimit, summary: "is near a limit of its host or unit", fix: "Raise the limit, or reduce the load."})
	kindPortsOut     = declare(kind{code: "ports-out", severity: warning, check: checkLimit, summary: "has no local address or port for new connections", fix: "Stop the process that leaks connections, or widen net.ipv4.ip_local_port_range.", command: "ss -s"})
	kindPortBlocked  = declare(kind{code: "port-blocked", severity: remark, check: checkNetwork, summary: "cannot connect to one of its own client ports", fix: "Open the port for TCP in the host's firewall."})
	kindResolver     = declare(kind{code: "resolver", severity: remark, check: checkDNS, summary: "has a name server in /etc/resolv.conf that does not listen on port 53", fix: "Start a resolver there that forwards to the agent's DNS port."})
	kindForwarder    = declare(kind{code: "forwarder", severity: remark, check: checkDNS, summary: "has a resolver that forwards its domain to a port where nothing listens", fix: "Name the agent's DNS address there, as IP#PORT for dnsmasq, or IP:PORT for systemd-resolved."})
	kindSyncSlow     = declare(kind{code: "sync-slow", severity: remark, check: checkDisk, summary: "has a slow disk, which delays writes and can cause elections", fix: "Move other I/O away, or use a faster disk."})
	kindVolatile     = declare(kind{code: "volatile", severity: remark, check: checkDisk, summary: "keeps its Raft data in memory or a temporary directory, so a restart can erase it", fix: "Stop the agent, move data_dir with its contents to a persistent disk, and start it. " + oneAtATime})
	kindRisky        = declare(kind{code: "risky", severity: remark, check: checkSetting, summary: "has a setting with side effects", fix: "Change it unless that is intended."})
	_                = declare(kind{code: string(incident.ConfigIgnored), severity: remark, check: checkConfig, summary: "ignores a part of its configuration"})
	kindTokenAPI     = declare(kind{code: "token-api", severity: remark, check: checkToken, summary: "uses a token that was set through the API instead of its configuration", fix: `Make the file and "muster acl set-agent-token" agree.`})

	kindBackupOld     = declare(kind{code: "backup-old", severity: warning, check: checkBackup, summary: "has no recent backup", fix: "The log of the backup job has the cause.", command: backupLogCommand})
	kindBackupUnknown = declare(kind{code: "backup-unknown", severity: remark, check: checkBackup, summary: "sees no recent snapshot of the customized muster-backup.service", fix: "Verify the backups where the job stores them."})
	kindBackupTimer   = declare(kind{code: "backup-timer", severity: warning, check: checkBackup, summary: "takes no backups, because muster-backup.timer is stopped or disabled", fix: "Start the timer.", command: "sudo systemctl enable --now muster-backup.timer"})
	kindBackupToken   = declare(kind{code: "backup-token", severity: warning, check: checkBackup, summary: "cannot take backups, because the backup token is missing, is invalid or lacks acl:write", fix: `Replace the generated token, or put another one into that file. In a new cluster, run "muster setup acl" instead.`, command: "muster setup rotate-token DIR backup"})
	kindBackupAddress = declare(kind{code: "backup-address", severity: warning, check: checkBackup, summary: "cannot take backups, because nothing listens at the address that the job calls", fix: "Set MUSTER_HTTP_ADDR in " + backupEnvironment + " to the address of the agent's API.", command: backupLogCommand})
	kindBackupStorage = declare(kind{code: "backup-storage", severity: warning, check: checkBackup, summary: "cannot store backups", fix: "The directory needs free space, and must be writable for the agent's user.", command: backupLogCommand})
)

const (
	cpuFix   = "Stop the processes that compete for its CPU, or raise its CPU quota or priority."
	filesFix = "Look for clients that leak connections. Raise LimitNOFILE to 65536 or more, and restart the agent. " + oneAtATime
)

// checkFaults turns the faults in an agent's report into findings and notes.
func (f *findings) checkFaults(r Report) {
	if r.OmittedFaults > 0 {
		f.skip(checkAgent, "The report of agent %s omits %d of its errors and warnings.", r.Node, r.OmittedFaults)
	}
	for _, fault := range r.Faults {
		k := kinds[fault.Kind]
		if k == nil || k.summary == "" {
			f.skip(checkAgent, "Agent %s reports a fault that only a newer server can describe.", r.Node)
			continue
		}
		if fault.Service != "" && !f.sees(acl.Service, fault.Service) {
			continue
		}
		fix, command := f.remedyFor(r.Node, fault)
		switch {
		case k == kindAgentTokenDenied && r.Tokens.AgentJoined, k == kindDNSTokenDenied && r.Tokens.DNSJoined:
			fix, command = access.WeakNodeTokenFix, joinTokensCommand
		case k == kindServiceToken && r.Tokens.AgentJoined && r.Tokens.AgentInvalid: // services without a token use the node token
			fix, command = access.InvalidNodeTokenFix, joinTokensCommand
		case k == kindBackupToken && r.Tokens.AgentJoined:
			fix, command = `Put a management token into the field "management" of the servers' secret, and repeat the setup of that host.`, "sudo muster setup join < server.secret"
		}
		detail := f.detail(r.Node, strings.TrimSuffix(fault.Detail, "."))
		if k.private && !f.readsAll() {
			detail = " (the details require acl:write)"
		}
		if fault.severity() == remark {
			f.noteAgent(k.check, r.Node, strings.TrimSpace(k.summary+detail+". "+fix))
			continue
		}
		related := relation{terse: fault.Detail == ""}
		if f.mayRead(acl.Agent, r.Node) {
			related.container = fault.Container
		}
		f.relate(apitype.Finding{Severity: fault.severity(), Kind: k.code, Node: r.Node, Service: fault.Service,
			Summary: "Agent " + r.Node + " " + k.summary + detail + ".", Fix: fix, Command: command}, related)
	}
}

func (f Fault) severity() apitype.Severity {
	switch k := kinds[f.Kind]; {
	case k != nil && k.severity != suspicion:
		return k.severity
	case k != nil && f.Confirmed:
		return warning
	}
	return remark
}

// detail formats text from an agent's log or configuration as the end of a sentence. If the caller
// lacks agent:read on the node, it returns a hint about that permission instead of the text.
func (f *findings) detail(node, text string) string {
	switch {
	case text == "":
		return ""
	case f.caller != nil && !f.caller.Decide(acl.Agent, node, acl.Read).Allowed:
		return " (the details require agent:read)"
	}
	return ": " + text
}
