package doctor

import (
	"fmt"

	"github.com/muster-sd/muster/kv/mvcc"
)

// Kinds of findings, besides the keys of faultKinds and exposureKinds. Operators skip findings by kind, so a kind never changes,
// and covers only faults that an operator would accept together.
const (
	kindNoLeader        = "no-leader"
	kindNoServer        = "no-server"
	kindFewServers      = "few-servers"
	kindQuorumAtRisk    = "quorum-at-risk"
	kindServerSilent    = "server-silent"
	kindServerStuck     = "server-stuck"
	kindServerNotVoter  = "server-not-voter"
	kindServerUnhealthy = "server-unhealthy"
	kindServiceDown     = "service-down"
	kindFailOpen        = "service-fail-open"
	kindServiceDegraded = "service-degraded"
	kindServiceVanished = "service-vanished"
	kindServiceMissing  = "service-missing"
	kindCannotJoin      = "cannot-join"
	kindGossipLink      = "gossip-link"
	kindServerLink      = "server-link"
	kindNodeFailed      = "node-failed"
	kindNodeLeft        = "node-left"
	kindNodeFlaps       = "node-flaps"
	kindNotJoined       = "not-joined"
	kindNoReport        = "no-report"
	kindAdvertised      = "wrong-advertise-address"
	kindHeld            = "cache-held"
	kindLostToken       = "cache-lost-token"
	kindCacheStale      = "cache-stale"
	kindCacheFile       = "cache-file"
	kindBootstrap       = "bootstrap"
	kindACLsDiffer      = "acls-differ"
	kindTLSDiffers      = "tls-differs"
	kindKeysDiffer      = "gossip-keys-differ"
	kindDomainsDiffer   = "domains-differ"
	kindSettingsDiffer  = "settings-differ"
	kindVersionsDiffer  = "versions-differ"
	kindAgentToken      = "agent-token-invalid"
	kindDNSToken        = "dns-token-invalid"
	kindDNSBlind        = "dns-token-blind"
	kindRejected        = "registration-rejected"
	kindInvalidAddress  = "invalid-address"
	kindSharedDown      = "shared-node-down"
	kindSharedName      = "shared-node-name"
	kindSharedMember    = "shared-node-member"
	kindSharedHidden    = "shared-node-hidden"
	kindSharedUnchecked = "shared-no-checks"
	kindSharedID        = "shared-same-id"
	kindNotShared       = "not-shared"
	kindDataMemory      = "data-memory"
	kindAgentMemory     = "registration-memory"
	kindQuota           = "quota"
	kindAlarm           = "etcd-alarm"
	kindBridgeFrozen    = "bridge-frozen"
	kindBridgeSkips     = "bridge-skips"
	kindDrainAbandoned  = "drain-abandoned"
	kindCertExpires     = "certificate-expires"
	kindCertExpired     = "certificate-expired"
	kindBackupsStopped  = "backups-stopped"
	kindClockSkew       = "clock-skew"
	kindAuditLost       = "audit-lost"
)

// titles has the summary of several findings of a kind that have one remedy. If it is empty, each finding is a separate cause.
var titles = map[string]string{
	kindNoLeader: "", kindFewServers: "", kindQuorumAtRisk: "", kindServerSilent: "", kindServerStuck: "", kindServerNotVoter: "", kindServerUnhealthy: "",
	kindServiceDown: "", kindServiceMissing: "", kindFailOpen: "", kindServiceDegraded: "", kindNoReport: "", kindNotJoined: "", kindInvalidAddress: "", kindBackupsStopped: "",
	kindACLsDiffer: "", kindTLSDiffers: "", kindKeysDiffer: "", kindDomainsDiffer: "", kindSettingsDiffer: "", kindVersionsDiffer: "",
	kindSharedDown: "", kindSharedName: "", kindSharedUnchecked: "", kindSharedID: "",
	kindQuota: "", kindAlarm: "", kindBridgeFrozen: "", kindBridgeSkips: "", kindDrainAbandoned: "",

	kindNoServer:        "Agents cannot use any server.",
	kindServiceVanished: "Services have had no instance since their agents left the cluster.",
	kindCannotJoin:      "Agents cannot join the cluster.",
	kindGossipLink:      "Gossip between agents fails.",
	kindServerLink:      "Connections to the server port fail.",
	kindNodeFailed:      "Several nodes have failed.",
	kindNodeLeft:        "Several nodes have left the cluster, although they are running or needed.",
	kindNodeFlaps:       "Several nodes keep failing.",
	kindAdvertised:      "Several nodes do not respond at the addresses that they advertise.",
	kindHeld:            "The servers have lost data, so agents hold instances in their answers.",
	kindLostToken:       "The servers do not know a token that DNS or a client uses, so agents hold its results.",
	kindCacheStale:      "Agents cannot refresh their cached discovery results.",
	kindCacheFile:       "Agents cannot save their discovery caches.",
	kindBootstrap:       "Several servers may start a second cluster if they lose their data.",
	kindAgentToken:      "Agents have an invalid agent token, so they cannot sync their nodes.",
	kindDNSToken:        "Agents have an invalid DNS token, so their DNS queries fail unless they hold the results.",
	kindDNSBlind:        "Agents have a DNS token that can read no instance, so their DNS responses are empty.",
	kindRejected:        "The servers rejected several registrations.",
	kindSharedMember:    "Servers cannot be members of their shared node.",
	kindSharedHidden:    "DNS tokens lack node:read on a shared node.",
	kindNotShared:       "Instances are on servers' own nodes instead of a shared node.",
	kindDataMemory:      "The data on the servers is near or at their memory limit.",
	kindAgentMemory:     "The registrations on agents are near or at their memory limit.",
	kindCertExpires:     "Certificates expire soon.",
	kindCertExpired:     "Certificates have expired.",
	kindClockSkew:       "Clocks differ from the servers' clocks.",
	kindAuditLost:       "Agents are losing audit records.",
}

// titleOf returns the summary of several findings of a kind, and whether findings can have that kind.
func titleOf(kind string) (title string, known bool) {
	if k, ok := faultKinds[kind]; ok {
		return "Each of these agents " + k.summary + ".", k.severity != remark
	}
	if k, ok := exposureKinds[kind]; ok {
		return k.text, true
	}
	title, known = titles[kind]
	return title, known
}

// checkKinds returns an error if no finding can have one of the kinds.
func checkKinds(kinds []string) error {
	for _, kind := range kinds {
		if _, known := titleOf(kind); !known {
			return &mvcc.Error{Code: mvcc.Invalid, Text: fmt.Sprintf(`cannot skip %.64q: it is not a kind of finding; "muster doctor" prints the kind below each remedy`, kind)}
		}
	}
	return nil
}
