package doctor

import (
	"log/slog"
	"maps"
	"net/netip"
	"net/url"
	"slices"

	"github.com/muster-sd/muster/agent/config"
)

// riskySettings returns a note for each setting in c that is valid, but has side effects that
// operators often mistake for faults.
func riskySettings(c *config.Config) (faults []Fault) {
	add := func(applies bool, format string, args ...any) {
		if applies && !c.Dev {
			faults = append(faults, faultf(kindRisky, format, args...)...)
		}
	}
	ttl := slices.Max(append(slices.Collect(maps.Values(c.DNS.ServiceTTL)), 0))
	add(ttl >= slowCheck, "dns_config.service_ttl lets resolvers return failed instances for %v", ttl)
	add(!c.DNS.AllowStale, "dns_config.allow_stale = false makes DNS depend on the leader")
	add(c.DNS.ARecordLimit > 0, "dns_config.a_record_limit = %d omits the other instances from each answer", c.DNS.ARecordLimit)
	add(c.Server && c.LeaveOnTerminate, "leave_on_terminate removes this server from Raft whenever it stops")
	add(c.Server && c.RaftSnapshotThreshold >= manyLogEntries, "raft_snapshot_threshold = %d lets the Raft log grow", c.RaftSnapshotThreshold)
	add(c.EnableScriptChecks, "enable_script_checks lets API clients run commands; before you replace it with enable_local_script_checks, "+
		"move the script checks that were registered over HTTP into files, because they would stay critical")
	add(c.NeedsServerCredential() && c.TLS.Internal.ServerName == "", "ACLs deny by default, but without verify_server_hostname any client agent's host can join as a server and get all tokens")
	add(c.LogLevel <= slog.LevelDebug, "log_level is debug or trace, which logs every request and can fill the disk")
	add(!c.Server && len(c.RetryJoin) == 0 && !c.AdvertiseAddr.IsLoopback(), "retry_join is empty, so the agent may not rejoin after a restart")
	for _, text := range c.Etcd.ClientURLs {
		add(isLocalURL(text) && !c.AdvertiseAddr.IsLoopback(), "it advertises the etcd URL %s, which clients on other hosts cannot use", text)
	}
	return faults
}

// isLocalURL reports whether a URL has a loopback or wildcard host, so that each client that uses
// it would connect to the client's own machine.
func isLocalURL(text string) bool {
	u, err := url.Parse(text)
	if err != nil {
		return false
	}
	addr, _ := netip.ParseAddr(u.Hostname())
	return u.Hostname() == "localhost" || addr.IsLoopback() || addr.IsUnspecified()
}
