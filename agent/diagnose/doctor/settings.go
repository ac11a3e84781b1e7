package doctor

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/muster-sd/muster/agent/config"
	"github.com/muster-sd/muster/api/apitype"
)

const (
	primaryKey    = "the primary gossip key"
	installedKeys = "the set of gossip keys"
)

// settingRule describes the finding for a setting that should be equal on all agents, but differs.
// If any agent has the value safe, the agents with other values are reported, even if they are the
// majority.
type settingRule struct {
	severity                 apitype.Severity
	kind, safe, fix, command string
}

const (
	sameValueFix = "Use the same value everywhere; for a limit or quota, the highest. " + oneAtATime
	tlsFix       = " Enable TLS in " + tlsRounds
	rotationFix  = "Finish the key rotation: install the new key, use it, and only then remove the old one. See " + keyProcedure + ". The values above are digests."
)

// settingRules lists the settings that need a specific severity or remedy when they differ between
// agents. Any other setting gets a generic warning.
var settingRules = map[string]settingRule{
	"acl.enabled": {failure, kindACLsDiffer.code, "true", "An agent without ACLs enforces none, and uses none of its tokens. Give it the acl settings of the others, with its own agent and DNS tokens. " +
		"See " + aclProcedure + ". " + oneAtATime, restartCommand},
	"acl.default_policy": {failure, kindACLsDiffer.code, "deny", "An agent with allow serves callers that have no token. Give all agents, services, clients and DNS their tokens, and only then set deny everywhere. " +
		"See " + aclProcedure + ". " + oneAtATime, restartCommand},
	"acl.enable_key_list_policy":   {warning, kindACLsDiffer.code, "", "Use the same value on all servers. Before you enable it, grant key list permission to the tokens that list keys. " + oneAtATime, restartCommand},
	"acl.enable_token_replication": {warning, kindACLsDiffer.code, "true", "Enable it on all servers of the datacenter. Save a snapshot first. " + oneAtATime, restartCommand},
	"primary_datacenter": {failure, kindACLsDiffer.code, "", "The source of ACLs depends on the leader. Save a snapshot. Then name the datacenter that has your tokens and policies on all servers, " +
		"because its ACLs replace those of the others. " + oneAtATime, restartCommand},
	"tls.internal_rpc.verify_incoming":        {warning, kindTLSDiffers.code, "true", "Any host can call a server that verifies no certificate." + tlsFix, reloadCommand},
	"tls.internal_rpc.verify_outgoing":        {warning, kindTLSDiffers.code, "true", "Requests are sent in plain text." + tlsFix, reloadCommand},
	"tls.internal_rpc.verify_server_hostname": {warning, kindTLSDiffers.code, "true", "A client agent's certificate passes as a server's." + tlsFix, reloadCommand},
	"auto_encrypt.allow_tls":                  {warning, kindTLSDiffers.code, "true", "A server without it rejects automatic certificates. Set it on all servers, unless no client agent uses auto_encrypt. " + oneAtATime, restartCommand},
	"encrypt_verify_outgoing":                 {warning, kindKeysDiffer.code, "true", "Finish enabling gossip encryption. It takes " + gossipRounds + " " + oneAtATime, restartCommand},
	primaryKey:                                {warning, kindKeysDiffer.code, "", rotationFix, "muster keyring -list"},
	installedKeys:                             {warning, kindKeysDiffer.code, "", rotationFix, "muster keyring -list"},
	"domain": {warning, kindDomainsDiffer.code, "", "DNS names resolve only at some agents. Use the same domain everywhere, and keep an agent's old one as alt_domain while clients use it. " +
		"With verify_server_hostname, the servers' certificates must have the new domain first. " + oneAtATime, restartCommand},

	"ports.dns":                   {severity: remark},
	"recursors":                   {severity: remark},
	"dns_config.only_passing":     {severity: remark},
	"dns_config.allow_stale":      {severity: remark},
	"dns_config.service_ttl":      {severity: remark},
	"acl.down_policy":             {severity: remark},
	"alt_domain":                  {severity: remark},
	"ports.http":                  {severity: remark},
	"the etcd port":               {severity: remark},
	"the ZooKeeper port":          {severity: remark},
	"the HTTPS port":              {severity: remark},
	"dns_config.udp_answer_limit": {severity: remark},
	"bootstrap_expect":            {severity: remark},
}

// settingsOf returns this agent's values of the settings that should be equal on all agents. c is
// the configuration from the agent's start. Reloadable settings are read from running, the current
// configuration.
func settingsOf(c, running *config.Config, keyDigests []string) map[string]string {
	tls, dns := running.TLS.Internal, running.DNS
	values := map[string]any{
		"acl.enabled": c.ACL.Enabled, "domain": c.Domain, "tls.internal_rpc.verify_outgoing": tls.VerifyOutgoing,
		"gossip_lan.probe_interval": c.GossipLAN.ProbeInterval, "gossip_lan.probe_timeout": c.GossipLAN.ProbeTimeout,
		"dns_config.only_passing": dns.OnlyPassing, "dns_config.allow_stale": dns.AllowStale, "recursors": dns.RecursorHosts,
		"dns_config.service_ttl": strings.TrimPrefix(fmt.Sprint(dns.ServiceTTL), "map"), "dns_config.udp_answer_limit": dns.UDPAnswerLimit, "alt_domain": cmp.Or(c.AltDomain, "unset"),
	}
	add := func(applies bool, more map[string]any) {
		if applies {
			maps.Copy(values, more)
		}
	}
	// Do not compare the ports of agents on a loopback address. They share a host, so their ports
	// must differ.
	add(!c.AdvertiseAddr.IsLoopback(), map[string]any{"ports.dns": c.Ports.DNS, "ports.http": c.Ports.HTTP})
	add(tls.VerifyOutgoing && !c.TLS.AutoEncrypt, map[string]any{"tls.internal_rpc.verify_server_hostname": tls.ServerName != ""})
	add(c.ACL.Enabled, map[string]any{"acl.default_policy": map[bool]string{true: "allow", false: "deny"}[c.ACL.Open], "acl.down_policy": c.ACL.DownPolicy})
	add(c.BootstrapExpect > 1, map[string]any{"bootstrap_expect": c.BootstrapExpect})
	add(c.Server, map[string]any{
		"primary_datacenter": cmp.Or(c.PrimaryDatacenter, c.Datacenter), "tls.internal_rpc.verify_incoming": tls.VerifyIncoming,
		"acl.enable_key_list_policy": c.ACL.ListKeys, "acl.enable_token_replication": c.ACL.ReplicateTokens,
		"auto_encrypt.allow_tls": c.AutoEncrypt.AllowTLS, "performance.raft_multiplier": c.RaftMultiplier, "session_ttl_min": c.SessionTTLMin,
		"limits.kv_max_value_size": c.KVMaxValueSize, "limits.txn_max_req_len": c.TxnMaxReqLen, "limits.request_limits.mode": running.RequestLimitsMode,
		"etcd.quota_bytes": running.Etcd.QuotaBytes, "zookeeper.quota_bytes": running.ZooKeeper.QuotaBytes,
	})
	add(c.Server, map[string]any{
		"the HTTPS port": reach(c.HTTPSAddrs), "the etcd port": reach(c.Etcd.Addrs), "the ZooKeeper port": reach(c.ZooKeeper.Addrs),
	})
	if len(keyDigests) > 0 {
		add(true, map[string]any{primaryKey: keyDigests[0], installedKeys: slices.Sorted(slices.Values(keyDigests)), "encrypt_verify_outgoing": c.EncryptVerifyOutgoing})
	}
	out := map[string]string{}
	for key, value := range values {
		out[key] = shorten(fmt.Sprint(value))
	}
	return out
}

// reach summarizes a list of listen addresses for comparison between servers. The result is the
// port number if other hosts can connect, and otherwise "bound only to loopback" or "disabled".
func reach(addrs []string) string {
	text := "disabled"
	for _, addr := range addrs {
		if at, err := netip.ParseAddrPort(addr); err == nil && !at.Addr().IsLoopback() {
			return fmt.Sprint(at.Port())
		}
		text = "bound only to loopback"
	}
	return text
}

// checkSettings reports the agents whose value of a setting differs from the reference value. The
// reference is the setting's safe value in settingRules if any agent has it, and otherwise the most
// common value.
func (f *findings) checkSettings(reports []Report) {
	holders := map[string]map[string][]string{} // node names, by setting and then by value
	for _, r := range reports {
		for key, value := range r.Settings {
			if holders[key] == nil {
				holders[key] = map[string][]string{}
			}
			holders[key][value] = append(holders[key][value], r.Node)
		}
	}
	for key, byValue := range holders {
		right := settingRules[key].safe
		if byValue[right] == nil {
			right = slices.MaxFunc(slices.Sorted(maps.Keys(byValue)), func(a, b string) int { return len(byValue[a]) - len(byValue[b]) })
		}
		for value, nodes := range byValue {
			if value != right {
				f.addDifference(key, nodes, fmt.Sprintf("On %s, %s is %s, but it is %s on %s.", nameList(nodes), key, value, right, nameList(byValue[right])))
			}
		}
	}
	if policies := holders["acl.default_policy"]; len(policies) == 1 && policies["allow"] != nil {
		f.note(checkSetting, "acl.default_policy is allow, so callers without a token can read and change the data.")
	}
}

func (f *findings) addDifference(key string, nodes []string, summary string) {
	a, known := settingRules[key]
	if !known {
		a = settingRule{warning, kindSettingsDiffer.code, "", sameValueFix, restartCommand}
	}
	if a.severity == remark {
		f.note(checkSetting, "%s Unless that is intended, use the same value everywhere.", summary)
		return
	}
	out := apitype.Finding{Severity: a.severity, Kind: a.kind, Summary: summary, Fix: a.fix, Command: a.command}
	if len(nodes) == 1 {
		out.Node = nodes[0]
	}
	f.addOn(nameList(nodes), out)
}
