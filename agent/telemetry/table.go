package telemetry

import (
	"slices"
	"strings"
)

// metric is a row of the table of what is measured.
type metric struct {
	// name is that without its first part, or with "muster" for Muster's own.
	name  string
	kind  kind
	where where
	help  string
}

// where says which agents have a series of a metric from the start.
type where byte

const (
	everywhere where = 0
	servers    where = 1 << iota
	// here, node and lan name the datacenter, the agent's node or the gossip pool in a label.
	here
	node
	lan
	// labelled metrics have a series for each label that comes up, or none at all.
	labelled
)

// own reports whether Consul has no metric of that name.
func (m *metric) own() bool { return strings.HasPrefix(m.name, "muster.") }

// metricOf returns what is known of a metric, which may be too new for the table.
func metricOf(k kind, name string) *metric {
	for i := range table {
		if table[i].name == name {
			return &table[i]
		}
	}
	return &metric{name, k, labelled, "Reported by the Raft or gossip library."}
}

// table has every metric that the agent measures. Durations are in milliseconds unless
// the help names another unit.
var table = slices.Concat(measured, catalogCounts())

var measured = []metric{
	// The process.
	{"runtime.num_goroutines", gauge, everywhere, "Goroutines of the process."},
	{"runtime.alloc_bytes", gauge, everywhere, "Bytes of the heap in use."},
	{"runtime.sys_bytes", gauge, everywhere, "Bytes that the process has from the system."},
	{"runtime.heap_objects", gauge, everywhere, "Objects on the heap."},
	{"runtime.malloc_count", gauge, everywhere, "Objects that were ever allocated."},
	{"runtime.free_count", gauge, everywhere, "Objects that were ever freed."},
	{"runtime.total_gc_pause_ns", gauge, everywhere, "Nanoseconds for which the garbage collector stopped the process."},
	{"runtime.total_gc_runs", gauge, everywhere, "Runs of the garbage collector."},
	{"runtime.gc_pause_ns", timer, everywhere, "Nanoseconds for which one run of the garbage collector stopped the process."},
	{"version", gauge, labelled, "Always 1; the labels have the version."},
	{"agent.tls.cert.expiry", gauge, labelled, "Seconds until the first of the agent's certificates expires."},

	// The machine, with telemetry.enable_host_metrics.
	{"host.memory.total", gauge, labelled, "Bytes of memory that the machine has."},
	{"host.memory.available", gauge, labelled, "Bytes of memory that programs could still get."},
	{"host.memory.used", gauge, labelled, "Bytes of memory in use."},
	{"host.memory.used_percent", gauge, labelled, "The same in per cent."},
	{"host.disk.size", gauge, labelled, "Size of the file system with the agent's data."},
	{"host.disk.available", gauge, labelled, "Bytes that are free there."},
	{"host.disk.used", gauge, labelled, "Bytes in use there."},
	{"host.disk.used_percent", gauge, labelled, "The same in per cent."},
	{"host.uptime", gauge, labelled, "Seconds since the machine was started."},

	// Requests to this agent.
	{"api.http", timer, labelled, "Time to answer an HTTP request, by method and path; a blocking query waits in it."},
	{"muster.http.errors", counter, labelled, "HTTP requests that were answered with an error, by status."},
	{"dns.query", timer, labelled, "Time to answer a DNS query, by the type that was asked for."},
	{"dns.domain_query", timer, labelled, "Time to answer a DNS query for a name."},
	{"dns.stale_queries", counter, everywhere, "DNS queries that a server answered that had not heard from the leader for 5 s."},
	{"dns.ptr_query", timer, labelled, "Time to answer a DNS query for an address."},
	{"muster.dns.errors", counter, labelled, "DNS queries that were answered with an error, by its code."},
	{"muster.dns.limited", counter, labelled, "DNS queries over the limit of their client (dns_config.client_queries_per_second), by transport."},

	{"prepared-query.execute", timer, everywhere, "Time to execute a prepared query."},
	{"prepared-query.explain", timer, everywhere, "Time to tell what a prepared query would ask for."},
	{"txn.read", timer, everywhere, "Time of a transaction that only reads."},

	// Between agents.
	{"client.rpc", counter, everywhere, "Calls of this agent to servers."},
	{"client.rpc.exceeded", counter, everywhere, "Requests that this agent refused because of limits.rpc_rate."},
	{"client.rpc.failed", counter, everywhere, "Calls of this agent to servers that failed."},
	{"rpc.request", counter, servers, "Calls of other agents that this server answered."},
	{"rpc.query", counter, servers, "Those of them that were questions."},
	{"rpc.request_error", counter, servers, "Calls of other agents that this server answered with an error."},
	{"rpc.accept_conn", counter, servers, "Connections to the server port that were accepted."},
	{"rpc.raft_handoff", counter, servers, "Those of them that other servers opened for Raft."},
	{"rpc.consistentRead", timer, servers, "Time until this server was sure that a consistent read is the newest."},
	{"rpc.rate_limit.exceeded", counter, labelled, "Requests over a limit of limits.request_limits, by that limit and its mode."},
	{"rpc.rate_limit.log_dropped", counter, servers, "Those of them that the log was not told of, because it had been just before."},
	{"rpc.queries_blocking", gauge, servers, "Readers that wait for a change."},

	// Members.
	{"members.servers", gauge, here, "Servers that are alive, as this agent sees it."},
	{"members.clients", gauge, here, "Client agents that are alive, as this agent sees it."},
	{"serf.member.join", counter, everywhere, "Members that came, or came back."},
	{"serf.member.failed", counter, everywhere, "Members that failed."},
	{"serf.member.left", counter, everywhere, "Members that left."},
	{"serf.member.flap", counter, everywhere, "Members that failed and were back within a minute."},
	{"serf.events", counter, everywhere, "Events that people fired and this agent heard."},
	{"muster.gossip.dropped", counter, everywhere, "Packets of gossip that were dropped: of strangers, damaged, or for want of time."},

	// Answers of servers that a client agent keeps true, for DNS and for who may do what.
	{"cache.entries_count", gauge, everywhere, "Answers of servers that this client agent keeps true."},
	{"cache.fetch_success", counter, everywhere, "Times that a server answered whether such an answer had changed."},
	{"cache.fetch_error", counter, everywhere, "Times that none did."},
	{"cache.evict_expired", counter, everywhere, "Answers that were given up because nobody asked for them any more."},

	// This agent's services and checks.
	{"muster.check.run", timer, labelled, "Time that a health check took, by its kind and the status that it found."},
	{"muster.check.turns", counter, labelled, "Health checks whose status changed, by the new one."},
	{"acl.blocked.service.registration", counter, everywhere, "Services that the agent's token may not write to the catalog; each attempt counts."},
	{"acl.blocked.service.deregistration", counter, everywhere, "Services that the agent's token may not take from the catalog."},
	{"acl.blocked.check.registration", counter, everywhere, "Checks that the agent's token may not write to the catalog."},
	{"acl.blocked.check.deregistration", counter, everywhere, "Checks that the agent's token may not take from the catalog."},
	{"acl.blocked.node.registration", counter, everywhere, "Times that the agent's token might not write its node to the catalog."},

	// The cluster.
	{"server.isLeader", gauge, servers, "1 on the server that leads, else 0."},
	{"autopilot.healthy", gauge, servers, "1 if all servers are healthy, else 0; only the leader knows."},
	{"autopilot.failure_tolerance", gauge, servers, "Servers that may fail before the cluster cannot write; only the leader knows."},
	{"muster.raft.silence", gauge, servers, "Seconds since this server heard of a leader; 0 on the leader."},
	{"muster.disk.free_bytes", gauge, servers, "Bytes that are free where the server keeps its data."},
	{"muster.disk.size_bytes", gauge, servers, "Size of the file system where the server keeps its data."},

	{"leader.reconcile", timer, servers, "Time that the leader took to compare all members with the catalog."},
	{"leader.reconcileMember", timer, servers, "Time that it took for one member."},
	{"leader.reapTombstones", timer, servers, "Time that the leader took to forget old deletions of keys."},

	// What is stored.
	{"state.nodes", gauge, servers | here, "Nodes in the catalog."},
	{"state.services", gauge, servers | here, "Services in the catalog, by name."},
	{"state.service_instances", gauge, servers | here, "Instances of services in the catalog."},
	{"state.kv_entries", gauge, servers | here, "Keys."},
	{"session_ttl.active", gauge, servers, "Sessions with a time to live; only the leader knows."},

	{"session_ttl.invalidate", timer, servers, "Time that the leader took to end sessions that were not renewed."},

	// Writes that came to this agent.
	{"kvs.apply", timer, everywhere, "Time of a write to a key."},
	{"txn.apply", timer, everywhere, "Time of a transaction."},
	{"session.apply", timer, everywhere, "Time to create or destroy a session."},
	{"session.renew", timer, everywhere, "Time to renew a session."},
	{"prepared-query.apply", timer, everywhere, "Time to write a prepared query."},
	{"catalog.register", timer, everywhere, "Time of a registration in the catalog."},
	{"catalog.deregister", timer, everywhere, "Time of a removal from the catalog."},

	// Entries of the log, as each server applies them to its state.
	{"fsm.register", timer, servers, "Time to apply a registration to the state."},
	{"fsm.deregister", timer, servers, "Time to apply a removal from the catalog."},
	{"fsm.kvs", timer, servers, "Time to apply a write to a key."},
	{"fsm.tombstone", timer, servers, "Time to forget old deletions of keys."},
	{"fsm.txn", timer, servers, "Time to apply a transaction."},
	{"fsm.session", timer, servers, "Time to apply the beginning or the end of a session."},
	{"fsm.prepared-query", timer, servers, "Time to apply a change of a prepared query."},
	{"fsm.coordinate.batch-update", timer, servers, "Time to apply where nodes stand in the network."},
	{"fsm.autopilot", timer, servers, "Time to apply settings of autopilot."},
	{"fsm.acl.token", timer, servers, "Time to apply a change of tokens."},
	{"fsm.acl.policy", timer, servers, "Time to apply a change of a policy."},
	{"fsm.acl.role", timer, servers, "Time to apply a change of a role."},
	{"fsm.acl.authmethod", timer, servers, "Time to apply a change of an auth method."},
	{"fsm.acl.bindingrule", timer, servers, "Time to apply a change of a binding rule."},

	// Measured by the library of Raft.
	{"raft.apply", counter, servers, "Commands that were given to this server's log while it led."},
	{"raft.commitTime", timer, servers, "Time from a command's arrival at the leader until most servers have it on disk."},
	{"raft.commitNumLogs", gauge, servers, "Entries in the last batch that was committed."},
	{"raft.applied_index", gauge, servers, "Last entry of the log that this server has applied."},
	{"raft.last_index", gauge, servers, "Last entry of this server's log."},
	{"raft.peers", gauge, servers, "Servers of the cluster, as Raft counts them."},
	{"raft.barrier", counter, servers, "Times that the leader waited for everything before to be applied."},
	{"raft.verify_leader", counter, servers, "Times that the leader asked the others whether it still leads."},
	{"raft.state.leader", counter, servers, "Times that this server became the leader."},
	{"raft.state.candidate", counter, servers, "Times that this server stood for election."},
	{"raft.state.follower", counter, servers, "Times that this server became a follower."},
	{"raft.transition.heartbeat_timeout", counter, servers, "Times that this server missed its leader."},
	{"raft.transition.leader_lease_timeout", counter, servers, "Times that this server stopped leading because it could not reach most others."},
	{"raft.leader.lastContact", timer, servers, "Time since the leader reached a follower, measured when its lease is checked."},
	{"raft.leader.dispatchLog", timer, servers, "Time that the leader's disk took to write entries."},
	{"raft.leader.dispatchNumLogs", gauge, servers, "Entries in the last batch that the leader wrote."},
	{"raft.leader.oldestLogAge", gauge, servers, "Age of the oldest entry that is still in the log."},
	{"raft.fsm.apply", timer, servers, "Time to apply a batch of entries to the state."},
	{"raft.fsm.applyBatchNum", timer, servers, "Entries in such a batch."},
	{"raft.fsm.enqueue", timer, servers, "Time that entries waited before they were applied."},
	{"raft.fsm.snapshot", timer, servers, "Time to begin a snapshot."},
	{"raft.fsm.restore", timer, servers, "Time to restore a snapshot."},
	{"raft.fsm.lastRestoreDuration", gauge, servers, "Time that the last restore of a snapshot took."},
	{"raft.snapshot.create", timer, servers, "Time to make the file of a snapshot."},
	{"raft.snapshot.persist", timer, servers, "Time to write a snapshot."},
	{"raft.snapshot.takeSnapshot", timer, servers, "Time of a snapshot as a whole."},
	{"raft.rpc.appendEntries", timer, servers, "Time that a follower took over entries of the leader."},
	{"raft.rpc.processHeartbeat", timer, servers, "Time that a follower took over a heartbeat."},
	{"raft.rpc.requestVote", timer, servers, "Time that this server took over a request for its vote."},
	{"raft.rpc.installSnapshot", timer, servers, "Time to receive a snapshot of the leader."},
	{"raft.thread.main.saturation", timer, servers, "Share of the time that Raft's main loop was busy, from 0 to 1."},
	{"raft.thread.fsm.saturation", timer, servers, "Share of the time that applying entries was busy, from 0 to 1."},
	{"raft.replication.appendEntries.rpc", timer, labelled, "Time that a follower took to answer the leader, by its ID."},
	{"raft.replication.appendEntries.logs", counter, labelled, "Entries that the leader sent to a follower."},
	{"raft.replication.heartbeat", timer, labelled, "Time that a follower took to answer a heartbeat."},
	{"raft.replication.installSnapshot", timer, labelled, "Time to send a follower a snapshot."},

	// Measured by the library of gossip.
	{"memberlist.health.score", gauge, lan, "How badly this agent hears others: 0 is well."},
	{"memberlist.node.instances", gauge, labelled, "Members by the state that the library has them in."},
	{"memberlist.gossip", timer, lan, "Time of one round of gossip."},
	{"memberlist.probeNode", timer, lan, "Time to see whether a member answers."},
	{"memberlist.pushPullNode", timer, lan, "Time to compare all members with another agent."},
	{"memberlist.msg.alive", counter, lan, "Messages that a member is alive."},
	{"memberlist.msg.suspect", counter, lan, "Messages that a member may have failed."},
	{"memberlist.msg.dead", counter, lan, "Messages that a member failed."},
	{"memberlist.degraded.probe", counter, lan, "Failures that were not looked into, because this agent itself hears badly."},
	{"memberlist.degraded.timeout", counter, lan, "Longer waits, because this agent itself hears badly."},
	{"memberlist.udp.sent", counter, lan, "Bytes of gossip that were sent as packets."},
	{"memberlist.udp.received", counter, lan, "Bytes of gossip that came as packets."},
	{"memberlist.tcp.sent", counter, lan, "Bytes of gossip that were sent over connections."},
	{"memberlist.tcp.accept", counter, lan, "Connections of gossip that were accepted."},
	{"memberlist.tcp.connect", counter, lan, "Connections of gossip that were opened."},
	{"memberlist.queue.broadcasts", timer, lan, "Messages that wait to be passed on."},
	{"memberlist.size.local", gauge, lan, "Bytes that the last comparison of all members sent."},
	{"memberlist.size.remote", timer, lan, "Bytes that a comparison of all members brought."},
}
