package doctor

import (
	"fmt"
	"slices"

	"github.com/muster-sd/muster/api"
	"github.com/muster-sd/muster/kv/mvcc"
)

// kind declares a kind of fault. It covers only faults that an operator would accept together.
type kind struct {
	// code never changes, because operators skip findings by it and agents of other releases read it.
	code string
	// A finding has this severity and check unless it sets its own.
	severity api.Severity
	check    string
	// title is the summary of several findings that have one remedy. If it is empty, each finding is a separate cause.
	title string
	// explainedBy lists the kinds whose errors explain this one for the same service, or else the same node. Earlier ones take precedence.
	explainedBy []*kind
	// deliberate is set if the warning can result from a deliberate setting. No other fault allows an all-clear.
	deliberate bool
	// unsynced is set if the fault keeps an agent from updating the catalog.
	unsynced bool

	// summary follows the name of the agent. Only the kind of a [Fault] has one.
	summary, fix, command string
	// private is set if the detail of a [Fault] quotes the requests of other clients, which can name any data.
	private bool
	// grantsAccess and sign are for exposures. The first is set if a client needs nothing but a route to the port. The second
	// is a part of the problem and remedy that agents before 0.7 send without a kind.
	grantsAccess bool
	sign         string
}

const (
	failure = api.SeverityError
	warning = api.SeverityWarning
	// remark is for events that also occur in a healthy cluster. They become notes.
	remark api.Severity = ""
	// suspicion is a remark, or a warning if the fault is confirmed.
	suspicion api.Severity = "suspicion"
)

// kinds holds the declared kinds by code. It does not change after the package's initialization.
var kinds = map[string]*kind{}

// retiredKinds are the codes that only earlier releases report. Callers may still skip them.
var retiredKinds = []string{"selection-empty", "service-flaps"}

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

// checkKinds returns an error if no finding can have one of the codes.
func checkKinds(codes []string) error {
	for _, code := range codes {
		if k := kinds[code]; (k == nil || k.severity == remark) && !slices.Contains(retiredKinds, code) {
			return &mvcc.Error{Code: mvcc.Invalid, Text: fmt.Sprintf(`cannot skip %.64q: it is not a kind of finding; "muster doctor" prints the kind below each remedy`, code)}
		}
	}
	return nil
}

var (
	diskFaults   = []*kind{kindDataGone, kindDiskFull, kindUnwritable}
	serverFaults = []*kind{kindDataGone, kindDiskFull, kindUnwritable, kindServerLink}
)

// The kinds that the examiner finds. Those of a [Fault] are in faults.go, and those of an exposure in exposures.go.
var (
	kindNoLeader        = declare(kind{code: "no-leader", severity: failure, check: checkQuorum})
	kindNoServer        = declare(kind{code: "no-server", severity: failure, check: checkQuorum, unsynced: true, title: "Agents cannot use any server."})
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
