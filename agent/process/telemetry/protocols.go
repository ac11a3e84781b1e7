package telemetry

import "time"

// protocolMetrics returns the metrics of the etcd or ZooKeeper front end.
func protocolMetrics(name, title string) []metric {
	prefix := "muster." + name
	return []metric{
		{prefix + ".request", timer, labelled, "Duration of " + title + " requests by operation."},
		{prefix + ".errors", counter, labelled, "Failed " + title + " requests by operation."},
		{prefix + ".connections", gauge, labelled, "Open " + title + " client connections."},
		{prefix + ".rejected_connections", counter, labelled, "Connections to the " + title + " port that the agent refused, or closed to admit another client. The causes are the per-client connection limit, the memory limit, the open-file limit, an unfinished upgrade and unreachable servers."},
		{prefix + ".store_bytes", gauge, labelled, "Bytes that count against the quota of the " + title + " store."},
		{prefix + ".quota_bytes", gauge, labelled, "The value of this server's setting " + name + ".quota_bytes."},
	}
}

var zooKeeperMetrics = []metric{
	{"muster.zookeeper.znodes", gauge, labelled, "Znodes in the tree."},
	{"muster.zookeeper.sessions", gauge, labelled, "ZooKeeper sessions in the cluster."},
	{"muster.zookeeper.watches", gauge, labelled, "Paths that this server's ZooKeeper connections watch, counted once per connection."},
	{"muster.zookeeper.watch_events", counter, labelled, "Watch events queued for ZooKeeper clients."},
	{"muster.zookeeper.dropped_connections", counter, labelled, "ZooKeeper connections that were closed because of invalid input, a limit or a lost leader."},
}

var xdsMetrics = []metric{
	{"muster.xds.streams", gauge, labelled, "Open xDS streams."},
	{"muster.xds.updates", counter, labelled, "Responses sent to xDS clients."},
	{"muster.xds.rejected", counter, labelled, "Responses that xDS clients rejected. The log has their reasons."},
	{"muster.xds.connections", gauge, labelled, "Open xDS client connections."},
	{"muster.xds.rejected_connections", counter, labelled, "Connections to the xDS port that the agent refused, or closed to admit another client. The causes are the per-client connection limit, the memory limit and the open-file limit."},
}

var memoryMetrics = []metric{
	{"muster.memory.limit_bytes", gauge, labelled, "The agent's memory limit."},
	{"muster.memory.data_bytes", gauge, labelled, "Estimated memory of the stored data."},
	{"muster.memory.data_limit_bytes", gauge, labelled, "Size of the data at which this server, as the leader, refuses new KV, etcd and ZooKeeper data."},
	{"muster.memory.cache_bytes", gauge, labelled, "Estimated memory of cached results, responses and permissions."},
	{"muster.memory.cache_limit_bytes", gauge, labelled, "Memory available for caches."},
	{"muster.memory.in_flight_bytes", gauge, labelled, "Memory reserved for large requests and responses."},
	{"muster.memory.in_flight_limit_bytes", gauge, labelled, "Memory available for large requests and responses."},
	{"muster.memory.client_bytes", gauge, labelled, "Memory of connections, streams, watches and blocking queries."},
	{"muster.memory.client_limit_bytes", gauge, labelled, "Memory available for connections, streams, watches and blocking queries."},
	{"muster.memory.registration_bytes", gauge, labelled, "Estimated memory of the services and checks that are registered at this agent."},
	{"muster.memory.registration_limit_bytes", gauge, labelled, "Memory available for the services and checks of this agent."},
	{"muster.memory.refused", counter, labelled, "Requests, responses, connections, streams and registrations that the agent refused for lack of memory."},
	{"muster.memory.aborted", counter, labelled, "Large transfers to or from slow clients that the agent ended, because other requests needed their memory."},
}

var auditMetrics = []metric{
	{"muster.audit.lost", counter, labelled, "Lines that could not be written to the audit log."},
}

var bridgeMetrics = []metric{
	{"muster.bridge.instances", gauge, labelled, "Instances that bridges have registered."},
	{"muster.bridge.skipped", gauge, labelled, "Znodes and etcd keys that bridges cannot register."},
	{"muster.bridge.frozen", gauge, labelled, "Bridges that no longer update their instances."},
}

// sharedMetrics defines the metrics of the shared node, the catalog node on which several servers
// register services together. The label "node" holds that node's name.
var sharedMetrics = []metric{
	{"muster.shared.instances", gauge, labelled, "Instances on the shared node."},
	{"muster.shared.members", gauge, labelled, "Servers that currently run the shared node's checks."},
	{"muster.shared.checks_running", gauge, labelled, "Checks of the shared node that this server runs."},
	{"muster.shared.reports", counter, labelled, "Check results and TTL updates reported for the shared node."},
	{"muster.shared.takeovers", counter, labelled, "Checks of the shared node that this server handed over to another server, because only that server could reach their targets."},
}

// ProtocolMetrics records the requests to one front end.
type ProtocolMetrics struct {
	registry           *Registry
	requests, failures string
}

// ProtocolRequests returns the metrics of a front end. name is "etcd" or "zookeeper".
func (r *Registry) ProtocolRequests(name string) ProtocolMetrics {
	return ProtocolMetrics{r, "muster." + name + ".request", "muster." + name + ".errors"}
}

// Measure records one request.
func (m ProtocolMetrics) Measure(op string, began time.Time, failed bool) {
	m.registry.find(timer, m.requests, label{"op", op}).took(time.Since(began))
	if failed {
		m.registry.find(counter, m.failures, label{"op", op}).add(1)
	}
}
