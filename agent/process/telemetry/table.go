package telemetry

import (
	"slices"
	"strings"
)

// metric is the definition of one metric. All known metrics are listed in table.
type metric struct {
	// name is the metric's name without the "consul." prefix. The names of Muster's own metrics
	// begin with "muster.".
	name  string
	kind  kind
	where where
	help  string
}

// where is a set of flags that say which agents create a metric's series at startup, and with which
// labels.
type where byte

const (
	everywhere where = 0
	servers    where = 1 << iota
	// here, node and lan each add a fixed label: the datacenter, the agent's node name, or
	// network="lan".
	here
	node
	lan
	// labelled marks a metric that has no series at startup. A series is created when a value is
	// first recorded. If the metric has labels, list them in variableLabels of reference_test.go.
	labelled
)

// own reports whether the metric is specific to Muster, so that Consul has no metric of that name.
func (m *metric) own() bool { return strings.HasPrefix(m.name, "muster.") }

// metricOf returns the definition of the named metric. For a name that is not in the table, such as
// one from a newer version of a library, it returns a generic definition of kind k.
func metricOf(k kind, name string) *metric {
	for i := range table {
		if table[i].name == name {
			return &table[i]
		}
	}
	return &metric{name, k, labelled, "Reported by the Raft or gossip library."}
}

// table defines every metric that the agent records. Durations are in milliseconds, unless the help
// text names another unit.
//
// These metrics of Consul are omitted on purpose, and the manual lists their alternatives:
//   - catalog.service.* and serf.events.NAME would have names or labels that contain input from
//     clients, so their cardinality would be unbounded.
//   - raft.boltdb.* and raft.wal.* are specific to Consul's log storage, and state.config_entries
//     is specific to its service mesh.
//   - serf.msgs.sent, serf.queue.* and serf.snapshot.* belong to the Serf library, which Muster
//     does not use.
//   - cache.TYPE.* and cache.bypass would count the hits and misses of ?cached requests, which
//     Muster does not track.
//   - acl.ResolveToken and acl.token.cache_* would measure the resolution of tokens. Muster
//     compiles a token's permissions once, and then looks them up in memory.
var table = slices.Concat(measured, catalogCounts(), protocolMetrics("etcd", "etcd"), protocolMetrics("zookeeper", "ZooKeeper"), zooKeeperMetrics, xdsMetrics, memoryMetrics, auditMetrics, bridgeMetrics, sharedMetrics)

var measured = []metric{
	// Metrics of the process and the Go runtime.
	{"runtime.num_goroutines", gauge, everywhere, "Number of goroutines."},
	{"runtime.alloc_bytes", gauge, everywhere, "Heap bytes in use."},
	{"runtime.sys_bytes", gauge, everywhere, "Bytes obtained from the operating system."},
	{"runtime.heap_objects", gauge, everywhere, "Objects on the heap."},
	{"runtime.malloc_count", gauge, everywhere, "Total objects allocated."},
	{"runtime.free_count", gauge, everywhere, "Total objects freed."},
	{"runtime.total_gc_pause_ns", gauge, everywhere, "Total garbage collection pause time in nanoseconds."},
	{"runtime.total_gc_runs", gauge, everywhere, "Completed garbage collection cycles."},
	{"runtime.gc_pause_ns", timer, everywhere, "Duration of a garbage collection pause in nanoseconds."},
	{"version", gauge, labelled, "Always 1; the labels contain the version."},
	{"agent.tls.cert.expiry", gauge, labelled, "Seconds until the earliest expiry among the agent's certificates and the CA certificates that they depend on."},
	{"muster.auto_encrypt.cert_expiry", gauge, labelled, "Seconds until the client agent's auto_encrypt certificate expires."},
	{"muster.auto_encrypt.ca_expiry", gauge, labelled, "Seconds until the CA of the auto_encrypt certificates expires."},
	{"muster.auto_encrypt.issued", counter, labelled, "Certificates that this server issued to client agents."},
	{"muster.auto_encrypt.rejected", counter, labelled, "Certificate requests that this server rejected."},

	// Host metrics, which are reported only with telemetry.enable_host_metrics.
	{"host.memory.total", gauge, labelled, "Total host memory in bytes."},
	{"host.memory.available", gauge, labelled, "Available host memory in bytes."},
	{"host.memory.used", gauge, labelled, "Used host memory in bytes."},
	{"host.memory.used_percent", gauge, labelled, "Percentage of host memory in use."},
	{"host.disk.size", gauge, labelled, "Size of the data directory's file system in bytes."},
	{"host.disk.available", gauge, labelled, "Free bytes on the data directory's file system."},
	{"host.disk.used", gauge, labelled, "Used bytes on the data directory's file system."},
	{"host.disk.used_percent", gauge, labelled, "Percentage of the data directory's file system in use."},
	{"host.uptime", gauge, labelled, "Host uptime in seconds."},

	// Requests to this agent.
	{"api.http", timer, labelled, "HTTP request duration by method and path, including the wait of blocking queries."},
	{"muster.http.errors", counter, labelled, "HTTP error responses by status code."},
	{"dns.query", timer, labelled, "DNS query duration by record type."},
	{"dns.domain_query", timer, labelled, "Duration of all DNS queries other than reverse lookups."},
	{"dns.stale_queries", counter, everywhere, "DNS queries served by a server whose last leader contact was more than 5 seconds ago."},
	{"dns.ptr_query", timer, labelled, "Duration of reverse DNS lookups."},
	{"muster.dns.errors", counter, labelled, "DNS error responses by response code."},
	{"muster.dns.limited", counter, labelled, "DNS queries over the per-client rate limit (dns_config.client_queries_per_second), by transport."},

	{"prepared-query.execute", timer, everywhere, "Time to execute a prepared query."},
	{"prepared-query.explain", timer, everywhere, "Time to explain a prepared query."},
	{"txn.read", timer, everywhere, "Duration of read-only transactions."},

	// RPC between agents.
	{"client.rpc", counter, everywhere, "RPC requests sent to servers."},
	{"client.rpc.exceeded", counter, everywhere, "Requests rejected by the rate limit limits.rpc_rate."},
	{"client.rpc.failed", counter, everywhere, "Failed RPC requests to servers."},
	{"rpc.request", counter, servers, "RPC requests handled by this server."},
	{"rpc.query", counter, servers, "Read RPC requests handled by this server."},
	{"rpc.cross-dc", counter, servers, "Requests sent to another datacenter."},
	{"rpc.request_error", counter, servers, "RPC requests for which this server returned an error."},
	{"rpc.accept_conn", counter, servers, "Connections accepted on the server port."},
	{"rpc.raft_handoff", counter, servers, "Raft connections accepted on the server port."},
	{"rpc.consistentRead", timer, servers, "Time to confirm that a consistent read sees the latest state."},
	{"rpc.rate_limit.exceeded", counter, labelled, "Requests over a rate limit in limits.request_limits, by limit and mode."},
	{"rpc.rate_limit.log_dropped", counter, servers, "Suppressed log messages about exceeded rate limits."},
	{"rpc.queries_blocking", gauge, servers, "Blocking queries in progress, including those in subscriptions."},

	// Gossip membership.
	{"members.servers", gauge, here, "Live servers known to this agent."},
	{"members.clients", gauge, here, "Live client agents known to this agent."},
	{"serf.member.join", counter, everywhere, "Members that joined or rejoined."},
	{"serf.member.failed", counter, everywhere, "Members that failed."},
	{"serf.member.left", counter, everywhere, "Members that left."},
	{"serf.member.flap", counter, everywhere, "Members that failed and recovered within a minute."},
	{"serf.events", counter, everywhere, "User events received."},
	{"muster.gossip.dropped", counter, everywhere, "Gossip packets dropped as disallowed, malformed or over a limit."},

	// The client agent's cache, used for discovery and ACLs.
	{"cache.entries_count", gauge, everywhere, "Entries in the client agent's cache."},
	{"muster.discovery.held", gauge, everywhere, "Instances and nodes that this agent keeps in its answers although the servers no longer list them, because the servers have lost data."},
	{"muster.discovery.cache_age_seconds", gauge, everywhere, "Age in seconds of the oldest cached discovery result that clients use and that the agent cannot refresh. It is 0 if there is none."},
	{"cache.fetch_success", counter, everywhere, "Successful cache refreshes."},
	{"cache.fetch_error", counter, everywhere, "Failed cache refreshes."},
	{"cache.evict_expired", counter, everywhere, "Cache entries evicted because they were no longer used."},

	// This agent's services and checks.
	{"muster.check.run", timer, labelled, "Health check duration by kind and resulting status."},
	{"muster.services.unavailable", gauge, servers, "Services without an available instance. A service whose last instance failed and was removed counts as long as clients look it up."},
	{"muster.services.vanished", gauge, servers, "Services that have no instances at all, and that either are still looked up by clients or lost their last instance to a failure within the past hour."},
	{"muster.service.instances", gauge, labelled, "Instances of each service by status: passing, warning, critical, maintenance or drained. Each instance counts once: maintenance and drains take precedence over its checks."},
	{"muster.service.down", gauge, labelled, "1 for each service without an available instance. A service whose last instance failed and was removed counts as long as clients look it up."},
	{"muster.service.vanished", gauge, labelled, "1 for each service that has no instances at all, and that either is still looked up by clients or lost its last instance to a failure within the past hour."},
	{"muster.service.failing_open", gauge, labelled, "1 for each service with fewer healthy instances than its traffic policy requires."},
	{"muster.docker.unreachable", gauge, labelled, "1 if the agent cannot read Docker's containers, otherwise 0. Reported with docker_services."},
	{"muster.backup.failing", gauge, everywhere, "1 if the package's backup job on this host fails or has no recent snapshot."},
	{"muster.agent.crashes", gauge, everywhere, "Times that this agent started after a crash within the past hour. A clean stop resets the number."},
	{"muster.traffic.failing_open", gauge, servers, "Services with fewer healthy instances than their traffic policy requires."},
	{"muster.traffic.apply", timer, everywhere, "Time to write a traffic policy."},
	{"muster.check.turns", counter, labelled, "Health check status changes by new status."},
	{"muster.acl.replication.healthy", gauge, labelled, "1 if the last round of ACL replication succeeded, otherwise 0. Reported by the leader of a secondary datacenter."},
	{"acl.blocked.service.registration", counter, everywhere, "Service registration attempts denied by ACLs."},
	{"acl.blocked.service.deregistration", counter, everywhere, "Service deregistration attempts denied by ACLs."},
	{"acl.blocked.check.registration", counter, everywhere, "Check registration attempts denied by ACLs."},
	{"acl.blocked.check.deregistration", counter, everywhere, "Check deregistration attempts denied by ACLs."},
	{"acl.blocked.node.registration", counter, everywhere, "Node registration attempts denied by ACLs."},

	// The state of the cluster, as a server sees it.
	{"server.isLeader", gauge, servers, "1 on the leader, otherwise 0."},
	{"autopilot.healthy", gauge, servers, "1 if all servers are healthy, otherwise 0. Reported by the leader only."},
	{"autopilot.failure_tolerance", gauge, servers, "Servers that can fail without loss of quorum. Reported by the leader only."},
	{"muster.raft.impaired", gauge, servers, "1 while this server cannot store Raft entries, does not keep up with the leader, or its state differs from the cluster's."},
	{"muster.raft.lag", gauge, servers, "Upper bound in seconds on how outdated this server's state is; 0 on a healthy leader."},
	{"muster.raft.silence", gauge, servers, "Seconds since the last contact with a leader; 0 on the leader."},
	{"muster.migration.lag", gauge, servers, "Seconds since muster migrate consul last finished copying Consul's data; 0 on followers and outside a migration."},
	{"muster.migration.import", timer, servers, "Time to apply a batch of objects that muster migrate consul has copied."},
	{"muster.disk.free_bytes", gauge, servers, "Free bytes on the data directory's file system."},
	{"muster.disk.size_bytes", gauge, servers, "Size of the data directory's file system in bytes."},

	{"leader.reconcile", timer, servers, "Time to reconcile all gossip members with the catalog."},
	{"leader.reconcileMember", timer, servers, "Time to reconcile one gossip member with the catalog."},
	{"leader.reapTombstones", timer, servers, "Time for the leader to remove expired KV tombstones."},

	// The amount of data in the replicated state.
	{"state.nodes", gauge, servers | here, "Nodes in the catalog."},
	{"state.services", gauge, servers | here, "Distinct service names in the catalog."},
	{"state.service_instances", gauge, servers | here, "Service instances in the catalog."},
	{"state.kv_entries", gauge, servers | here, "Entries in the KV store."},
	{"session_ttl.active", gauge, servers, "Sessions with a TTL. Reported by the leader only."},

	{"session_ttl.invalidate", timer, servers, "Time to invalidate expired sessions."},

	// Writes received by this agent.
	{"kvs.apply", timer, everywhere, "Duration of KV writes."},
	{"txn.apply", timer, everywhere, "Duration of write transactions."},
	{"session.apply", timer, everywhere, "Time to create or destroy a session."},
	{"session.renew", timer, everywhere, "Time to renew a session."},
	{"prepared-query.apply", timer, everywhere, "Time to write a prepared query."},
	{"catalog.register", timer, everywhere, "Duration of catalog registrations."},
	{"catalog.deregister", timer, everywhere, "Duration of catalog deregistrations."},

	// Time that each server takes to apply Raft log entries to its state machine.
	{"fsm.register", timer, servers, "Time to apply a catalog registration."},
	{"fsm.deregister", timer, servers, "Time to apply a catalog deregistration."},
	{"fsm.kvs", timer, servers, "Time to apply a KV write."},
	{"fsm.tombstone", timer, servers, "Time to apply the removal of KV tombstones."},
	{"fsm.txn", timer, servers, "Time to apply a transaction."},
	{"fsm.session", timer, servers, "Time to apply the creation or destruction of a session."},
	{"fsm.traffic", timer, servers, "Time to apply a traffic policy change."},
	{"fsm.prepared-query", timer, servers, "Time to apply a prepared query change."},
	{"fsm.coordinate.batch-update", timer, servers, "Time to apply a batch of network coordinates."},
	{"fsm.autopilot", timer, servers, "Time to apply an Autopilot configuration change."},
	{"fsm.acl.token", timer, servers, "Time to apply an ACL token change."},
	{"fsm.acl.policy", timer, servers, "Time to apply an ACL policy change."},
	{"fsm.acl.role", timer, servers, "Time to apply an ACL role change."},
	{"fsm.acl.authmethod", timer, servers, "Time to apply an auth method change."},
	{"fsm.acl.bindingrule", timer, servers, "Time to apply a binding rule change."},

	// Reported by the Raft library.
	{"raft.apply", counter, servers, "Commands submitted to the Raft log while this server was the leader."},
	{"raft.commitTime", timer, servers, "Time from when the leader begins to write an entry until a quorum has stored it."},
	{"raft.commitNumLogs", gauge, servers, "Entries in the last committed batch."},
	{"raft.applied_index", gauge, servers, "Index of the last applied Raft log entry."},
	{"raft.last_index", gauge, servers, "Index of the last stored Raft log entry."},
	{"raft.peers", gauge, servers, "Servers in the Raft configuration."},
	{"raft.barrier", counter, servers, "Times that the leader waited until it had applied all earlier log entries."},
	{"raft.verify_leader", counter, servers, "Times that this server asked a quorum to confirm that it is still the leader."},
	{"raft.state.leader", counter, servers, "Transitions to the leader state."},
	{"raft.state.candidate", counter, servers, "Transitions to the candidate state."},
	{"raft.state.follower", counter, servers, "Transitions to the follower state."},
	{"raft.transition.heartbeat_timeout", counter, servers, "Timeouts while waiting for the leader's heartbeat."},
	{"raft.transition.leader_lease_timeout", counter, servers, "Times this server stepped down because it could not reach a quorum."},
	{"raft.leader.lastContact", timer, servers, "Time since the leader last reached a follower. The leader records it whenever it checks that it still has a quorum."},
	{"raft.leader.dispatchLog", timer, servers, "Time for the leader to write entries to disk."},
	{"raft.leader.dispatchNumLogs", gauge, servers, "Entries in the last batch that the leader wrote."},
	{"raft.leader.oldestLogAge", gauge, servers, "Age in milliseconds of the oldest entry that is still in the log."},
	{"raft.fsm.apply", timer, servers, "Time to apply a batch of entries to the state."},
	{"raft.fsm.applyBatchNum", timer, servers, "Entries per applied batch."},
	{"raft.fsm.enqueue", timer, servers, "Time for the leader to queue a batch of committed entries for its state machine."},
	{"raft.fsm.snapshot", timer, servers, "Time to begin a snapshot."},
	{"raft.fsm.restore", timer, servers, "Time to restore a snapshot."},
	{"raft.fsm.lastRestoreDuration", gauge, servers, "Duration of the last snapshot restore in milliseconds."},
	{"raft.restore", counter, labelled, "Always zero, because a snapshot restore goes through the Raft log."},
	{"raft.restoreUserSnapshot", timer, labelled, "Always empty, because a snapshot restore goes through the Raft log."},
	{"raft.compactLogs", timer, labelled, "Time to delete the log entries that a snapshot has made unnecessary."},
	{"raft.candidate.preElectSelf", timer, labelled, "Round-trip time of a request that asks one other server whether this server could win an election."},
	{"raft.candidate.electSelf", timer, labelled, "Round-trip time of a vote request to one other server."},
	{"raft.snapshot.create", timer, servers, "Time to create a snapshot file."},
	{"raft.snapshot.persist", timer, servers, "Time to write a snapshot."},
	{"raft.snapshot.takeSnapshot", timer, servers, "Total time to take a snapshot."},
	{"raft.rpc.appendEntries", timer, servers, "Time to process an AppendEntries request."},
	{"raft.rpc.appendEntries.storeLogs", timer, labelled, "Time for a follower to write the entries of an AppendEntries request to disk."},
	{"raft.rpc.appendEntries.processLogs", timer, labelled, "Time for a follower to queue newly committed entries for its state machine."},
	{"raft.rpc.processHeartbeat", timer, servers, "Time to process a heartbeat."},
	{"raft.rpc.requestVote", timer, servers, "Time to process a vote request."},
	{"raft.rpc.installSnapshot", timer, servers, "Time to install a snapshot from the leader."},
	{"raft.net.getRPCType", timer, labelled, "Time that a Raft connection waited for its next request."},
	{"raft.net.rpcDecode", timer, labelled, "Time to read and decode a Raft request. The raft.net timers omit the entries for a follower that has caught up."},
	{"raft.net.rpcEnqueue", timer, labelled, "Time to pass a decoded Raft request on for processing."},
	{"raft.net.rpcRespond", timer, labelled, "Time to process a Raft request and encode its response."},
	{"raft.thread.main.saturation", timer, servers, "Fraction of time that the main Raft loop was busy, from 0 to 1."},
	{"raft.thread.fsm.saturation", timer, servers, "Fraction of time spent applying entries, from 0 to 1."},
	{"raft.replication.appendEntries.rpc", timer, labelled, "Round-trip time of AppendEntries requests by follower."},
	{"raft.replication.appendEntries.logs", counter, labelled, "Entries that the leader sent to a follower."},
	{"raft.replication.heartbeat", timer, labelled, "Round-trip time of heartbeats by follower."},
	{"raft.replication.installSnapshot", timer, labelled, "Time to send a follower a snapshot."},

	// Reported by memberlist.
	{"memberlist.health.score", gauge, lan, "Local gossip health: 0 is healthy, and missed probe replies raise it."},
	{"memberlist.node.instances", gauge, labelled, "Members in each gossip state: alive, suspect, dead or left."},
	{"memberlist.gossip", timer, lan, "Duration of a gossip round."},
	{"memberlist.probeNode", timer, lan, "Time to probe a member."},
	{"memberlist.pushPullNode", timer, lan, "Duration of a full state exchange with a member."},
	{"memberlist.msg.alive", counter, lan, "Messages that a member is alive."},
	{"memberlist.msg.suspect", counter, lan, "Messages that a member may have failed."},
	{"memberlist.msg.dead", counter, lan, "Messages that a member failed or left."},
	{"memberlist.degraded.probe", counter, lan, "Probes that got a longer timeout, because this agent has recently missed replies."},
	{"memberlist.degraded.timeout", counter, lan, "Members that were declared failed although fewer other members than expected had confirmed the suspicion."},
	{"memberlist.udp.sent", counter, lan, "Gossip bytes sent over UDP."},
	{"memberlist.udp.received", counter, lan, "Gossip bytes received over UDP."},
	{"memberlist.tcp.sent", counter, lan, "Gossip bytes sent over TCP."},
	{"memberlist.tcp.accept", counter, lan, "Gossip TCP connections accepted."},
	{"memberlist.tcp.connect", counter, lan, "Gossip TCP connections opened."},
	{"memberlist.queue.broadcasts", timer, lan, "Messages in the broadcast queue."},
	{"memberlist.size.local", gauge, lan, "Size in bytes of the state that this agent sends in a full state exchange. The gossip library computes it incorrectly, so do not use it."},
	{"memberlist.size.remote", timer, lan, "Size in bytes of an encrypted gossip message received over TCP, such as a full state exchange. Recorded only with gossip encryption."},
}
