package doctor

import (
	"fmt"

	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/internal/mvcc"
)

// kind describes one class of faults, such as a full disk. Operators can omit a whole kind with
// "muster doctor -skip", so a kind must cover only faults that an operator would choose to ignore
// together.
type kind struct {
	// code identifies the kind. It must never change, because operators pass it to -skip, and
	// agents of other releases exchange it.
	code string
	// severity and check are the defaults for findings of this kind. A finding can set its own.
	severity apitype.Severity
	check    string
	// title is the summary for a group of findings of this kind that have the same remedy. If title
	// is empty, the findings are never grouped.
	title string
	// explainedBy lists the kinds that can cause this kind. If the same service or node has an
	// error of a listed kind, a finding of this kind is shown as an effect of that error. Earlier
	// entries take precedence.
	explainedBy []*kind
	// deliberate is set if a warning of this kind can result from an intended setting. Such
	// warnings are the only findings that do not prevent "muster status" from reporting a healthy
	// cluster.
	deliberate bool
	// unsynced is set if the fault keeps an agent from updating the catalog.
	unsynced bool

	// summary describes the fault as the rest of a sentence that begins with "Agent NAME". fix is
	// the remedy, and command is a command for the operator to run. Only the kinds of a [Fault]
	// have a summary.
	summary, fix, command string
	// private is set if the Detail of a [Fault] quotes a client's request. A request can name any
	// data, so only callers with acl:write see the detail.
	private bool
	// grantsAccess is set if the finding is about an unprotected port, and anyone who can connect to
	// that port gets access.
	grantsAccess bool
}

const (
	failure = apitype.SeverityError
	warning = apitype.SeverityWarning
	// remark is the severity of events that also occur in a healthy cluster. They are reported as
	// notes instead of findings.
	remark apitype.Severity = ""
	// suspicion is the severity of a fault that may be harmless. It is reported as a warning if
	// Fault.Confirmed is set, and otherwise as a note.
	suspicion apitype.Severity = "suspicion"
)

// kinds holds the declared kinds by code. It does not change after the package's initialization.
var kinds = map[string]*kind{}

func declare(k kind) *kind {
	if kinds[k.code] != nil {
		panic("the kind " + k.code + " is declared twice")
	}
	if k.summary != "" {
		k.title = "Each of these agents " + k.summary + "."
	}
	kinds[k.code] = &k
	return &k
}

// checkKinds validates the kind codes that a caller wants to skip. It returns an error if a code is
// unknown, or if its kind produces only notes.
func checkKinds(codes []string) error {
	for _, code := range codes {
		if k := kinds[code]; k == nil || k.severity == remark {
			return &mvcc.Error{Code: mvcc.Invalid, Text: fmt.Sprintf(`cannot skip %.64q: it is not a kind of finding; "muster doctor" prints the kind below each remedy`, code)}
		}
	}
	return nil
}

var (
	diskFaults   = []*kind{kindDataGone, kindDiskFull, kindUnwritable}
	serverFaults = []*kind{kindDataGone, kindDiskFull, kindUnwritable, kindServerLink}
)

// The kinds of findings that the examining server derives itself. The kinds that agents report as a
// [Fault] are in faults.go, and the kinds for unprotected ports are in exposures.go.
var (
	kindNoLeader        = declare(kind{code: "no-leader", severity: failure, check: checkQuorum})
	kindNoServer        = declare(kind{code: "no-server", severity: failure, check: checkQuorum, unsynced: true, title: "Agents cannot use any server."})
	kindWritesStalled   = declare(kind{code: "writes-stalled", severity: failure, check: checkQuorum})
	kindFewServers      = declare(kind{code: "few-servers", severity: warning, check: checkQuorum, deliberate: true})
	kindQuorumAtRisk    = declare(kind{code: "quorum-at-risk", severity: warning, check: checkQuorum, explainedBy: serverFaults})
	kindServerSilent    = declare(kind{code: "server-silent", severity: failure, check: checkServer, explainedBy: []*kind{kindServerLink}})
	kindServerStuck     = declare(kind{code: "server-stuck", severity: failure, check: checkServer, explainedBy: serverFaults})
	kindServerNotVoter  = declare(kind{code: "server-not-voter", severity: warning, check: checkServer})
	kindServerUnhealthy = declare(kind{code: "server-unhealthy", severity: warning, check: checkServer, explainedBy: serverFaults})

	kindServiceDown     = declare(kind{code: "service-down", severity: failure, check: checkService})
	kindFailOpen        = declare(kind{code: "service-fail-open", severity: warning, check: checkService})
	kindServiceDegraded = declare(kind{code: "service-degraded", severity: warning, check: checkService})
	kindServiceVanished = declare(kind{code: "service-vanished", severity: warning, check: checkService, title: "Services have had no instance since their agents left the cluster."})
	kindTagMissing      = declare(kind{code: "tag-missing", severity: warning, check: checkService})
	kindServiceMissing  = declare(kind{code: "service-missing", severity: warning, check: checkService, explainedBy: []*kind{kindRejected}})
	kindTwoClusters     = declare(kind{code: "two-clusters", severity: failure, check: checkJoin})
	kindRefusedServer   = declare(kind{code: "server-refused", severity: failure, check: checkJoin})
	kindNewCluster      = declare(kind{code: "new-cluster", severity: failure, check: checkJoin})

	kindCannotJoin = declare(kind{code: "cannot-join", severity: failure, check: checkJoin, unsynced: true, title: "Agents cannot join the cluster."})
	kindGossipLink = declare(kind{code: "gossip-link", severity: warning, check: checkNetwork, title: "Gossip between agents fails."})
	kindServerLink = declare(kind{code: "server-link", severity: warning, check: checkNetwork, explainedBy: []*kind{kindNoServer}, title: "Connections to the server port fail."})
	kindNodeFailed = declare(kind{code: "node-failed", severity: warning, check: checkMember, title: "Several nodes have failed."})
	kindNodeLeft   = declare(kind{code: "node-left", severity: warning, check: checkMember, title: "Several nodes have left the cluster, although they are running or needed."})
	kindNodeFlaps  = declare(kind{code: "node-flaps", severity: warning, check: checkMember, title: "Several nodes keep failing."})
	kindNotJoined  = declare(kind{code: "not-joined", severity: failure, check: checkMember})
	kindNoReport   = declare(kind{code: "no-report", severity: warning, check: checkMember})
	kindAdvertised = declare(kind{code: "wrong-advertise-address", severity: failure, check: checkMember, title: "Several nodes do not respond at the addresses that they advertise."})

	kindHeld       = declare(kind{code: "cache-held", severity: failure, check: checkCache, title: "The servers have lost data, so agents hold instances in their answers."})
	kindLostToken  = declare(kind{code: "cache-lost-token", severity: failure, check: checkCache, title: "The servers do not know a token that DNS or a client uses, so agents hold its results."})
	kindCacheStale = declare(kind{code: "cache-stale", severity: warning, check: checkCache, explainedBy: []*kind{kindNoServer}, title: "Agents cannot refresh their cached discovery results."})
	kindCacheFile  = declare(kind{code: "cache-file", severity: warning, check: checkCache, explainedBy: diskFaults, title: "Agents cannot save their discovery caches."})

	kindBootstrap      = declare(kind{code: "bootstrap", severity: warning, check: checkSetting, title: "Several servers may start a second cluster if they lose their data."})
	kindACLsDiffer     = declare(kind{code: "acls-differ", severity: failure, check: checkSetting})
	kindTLSDiffers     = declare(kind{code: "tls-differs", severity: warning, check: checkSetting})
	kindKeysDiffer     = declare(kind{code: "gossip-keys-differ", severity: warning, check: checkSetting})
	kindDomainsDiffer  = declare(kind{code: "domains-differ", severity: warning, check: checkSetting})
	kindSettingsDiffer = declare(kind{code: "settings-differ", severity: warning, check: checkSetting})
	kindVersionsDiffer = declare(kind{code: "versions-differ", severity: warning, check: checkVersion, deliberate: true})

	kindAgentToken     = declare(kind{code: "agent-token-invalid", severity: failure, check: checkToken, unsynced: true, title: "Agents have an invalid agent token, so they cannot sync their nodes."})
	kindDNSToken       = declare(kind{code: "dns-token-invalid", severity: failure, check: checkToken, title: "Agents have an invalid DNS token, so their DNS queries fail unless they hold the results."})
	kindDNSBlind       = declare(kind{code: "dns-token-blind", severity: warning, check: checkToken, title: "Agents have a DNS token that can read no instance, so their DNS responses are empty."})
	kindRejected       = declare(kind{code: "registration-rejected", severity: failure, check: checkRegistration, explainedBy: []*kind{kindAgentToken, kindAgentTokenDenied}, unsynced: true, title: "The servers rejected several registrations."})
	kindInvalidAddress = declare(kind{code: "invalid-address", severity: warning, check: checkRegistration})

	kindSharedDown      = declare(kind{code: "shared-node-down", severity: failure, check: checkShared})
	kindSharedName      = declare(kind{code: "shared-node-name", severity: failure, check: checkShared, unsynced: true})
	kindSharedMember    = declare(kind{code: "shared-node-member", severity: failure, check: checkShared, title: "Servers cannot be members of their shared node."})
	kindSharedHidden    = declare(kind{code: "shared-node-hidden", severity: warning, check: checkShared, title: "DNS tokens lack node:read on a shared node."})
	kindSharedUnchecked = declare(kind{code: "shared-no-checks", severity: warning, check: checkShared})
	kindSharedID        = declare(kind{code: "shared-same-id", severity: warning, check: checkShared})
	kindNotShared       = declare(kind{code: "not-shared", severity: warning, check: checkShared, title: "Instances are on servers' own nodes instead of a shared node."})

	kindDataMemory  = declare(kind{code: "data-memory", severity: warning, check: checkMemory, title: "The data on the servers is near or at their memory limit."})
	kindAgentMemory = declare(kind{code: "registration-memory", severity: warning, check: checkMemory, title: "The registrations on agents are near or at their memory limit."})
	kindQuota       = declare(kind{code: "quota", severity: warning, check: checkQuota})
	kindAlarm       = declare(kind{code: "etcd-alarm", severity: failure, check: checkQuota})

	kindBridgeFrozen   = declare(kind{code: "bridge-frozen", severity: failure, check: checkBridge})
	kindBridgeSkips    = declare(kind{code: "bridge-skips", severity: warning, check: checkBridge})
	kindDrainAbandoned = declare(kind{code: "drain-abandoned", severity: warning, check: checkDrain})
	kindCertExpires    = declare(kind{code: "certificate-expires", severity: warning, check: checkCertificate, title: "Certificates expire soon."})
	kindCertExpired    = declare(kind{code: "certificate-expired", severity: failure, check: checkCertificate, title: "Certificates have expired."})
	kindBackupsStopped = declare(kind{code: "backups-stopped", severity: warning, check: checkBackup})
	kindClockSkew      = declare(kind{code: "clock-skew", severity: warning, check: checkClock, title: "Clocks differ from the servers' clocks."})
	kindAuditLost      = declare(kind{code: "audit-lost", severity: failure, check: checkAudit, explainedBy: diskFaults, title: "Agents are losing audit records."})
)
