package telemetry

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/health"
)

var update = flag.Bool("update", false, "regenerate the metrics reference")

const referenceFile = "../../../docs/reference/metrics-reference.md"

const referenceIntroduction = `# Metrics reference

<!-- Generated from agent/process/telemetry by: go test ./agent/process/telemetry -run Reference -update -->

This page lists the metrics that an agent can report. [Monitoring](../operations/monitoring.md) explains how to collect them, and which ones to alert on.

- The first column has the name in the Prometheus format, and the second column has the name in JSON and statsd. If you set 'telemetry.metrics_prefix',
  its value replaces the prefixes 'consul' and 'muster'.
- In JSON and plain statsd, the name of a gauge also contains the host name, unless you set 'telemetry.disable_hostname'. Plain statsd has no labels,
  so the agent appends their values to the name.
- A **gauge** is a current value. In the Prometheus format, a **counter** is a total since the agent started, and a **summary** has the 0.5, 0.9 and 0.99
  quantiles of recent values, with the series '_sum' and '_count'.
- JSON reports counters and summaries for the last complete interval of 10 seconds. A statsd server receives what was recorded since the previous push.
- Durations are in milliseconds, unless the meaning names another unit. The exception is a Prometheus name that ends in '_seconds'.
- Some metrics appear only after their first value was recorded, or only if their feature is in use. Only servers report the metrics of Raft and of the stored data.
- The Prometheus format also has the standard 'go_*' and 'process_*' series of the Prometheus client library, which this page does not list.
`

// referenceSections groups the metrics. A metric belongs to the section that lists the longest
// prefix of its name.
var referenceSections = []struct{ title, prefixes string }{
	{"Services and health checks", "muster.service muster.check muster.traffic muster.docker catalog."},
	{"DNS", "dns. muster.dns"},
	{"HTTP API", "api. muster.http client.api client.rpc.error"},
	{"Keys, sessions and prepared queries", "kvs. txn. session prepared-query"},
	{"Discovery cache", "cache. muster.discovery"},
	{"Cluster health and leader tasks", "server. autopilot. muster.raft leader. muster.backup muster.migration"},
	{"Stored data", "state. fsm. muster.disk"},
	{"RPC between agents", "rpc. client.rpc"},
	{"ACLs, certificates and the audit log", "acl. muster.acl agent.tls muster.auto_encrypt muster.audit"},
	{"Shared nodes and bridges", "muster.shared muster.bridge"},
	{"etcd, ZooKeeper and xDS", "muster.etcd muster.zookeeper muster.xds"},
	{"Memory limit", "muster.memory"},
	{"Process", "runtime. version muster.agent"},
	{"Host (with `telemetry.enable_host_metrics`)", "host."},
	{"Gossip", "members. serf. muster.gossip memberlist."},
	{"Raft library", "raft."},
}

// variableLabels has the label names of the metrics whose labels the table does not state.
// TestReferenceHasTheRecordedLabels checks them, and so does TestMetricsMatchTheReference in package
// integration/cluster, which covers those of the libraries.
var variableLabels = map[string]string{
	"version":                             "version pre_release",
	"api.http":                            "method path",
	"muster.http.errors":                  "status",
	"dns.query":                           "node type",
	"dns.domain_query":                    "node",
	"dns.ptr_query":                       "node",
	"muster.dns.errors":                   "code",
	"muster.dns.limited":                  "transport",
	"rpc.rate_limit.exceeded":             "limit_type mode",
	"muster.check.run":                    "kind status",
	"muster.check.turns":                  "status",
	"muster.service.instances":            "service status",
	"muster.service.down":                 "service",
	"muster.service.vanished":             "service",
	"muster.service.failing_open":         "service",
	"muster.etcd.request":                 "op",
	"muster.etcd.errors":                  "op",
	"muster.zookeeper.request":            "op",
	"muster.zookeeper.errors":             "op",
	"muster.shared.instances":             "node",
	"muster.shared.members":               "node",
	"muster.shared.checks_running":        "node",
	"muster.shared.reports":               "node",
	"muster.shared.takeovers":             "node",
	"raft.replication.appendEntries.rpc":  "peer_id",
	"raft.replication.appendEntries.logs": "peer_id",
	"raft.replication.heartbeat":          "peer_id",
	"raft.replication.installSnapshot":    "peer_id",
	"raft.net.rpcDecode":                  "rpcType",
	"raft.net.rpcEnqueue":                 "rpcType",
	"raft.net.rpcRespond":                 "rpcType",
	"memberlist.node.instances":           "node_state network",
}

var labelMeanings = map[string]string{
	"code":        "The DNS response code, such as `NXDOMAIN` or `SERVFAIL`",
	"datacenter":  "The agent's datacenter",
	"kind":        "The type of the health check, such as `http` or `tcp`",
	"limit_type":  "The rate limit that was exceeded: `global/read` or `global/write`",
	"method":      "The HTTP method, or `other` for an unusual method",
	"mode":        "The value of `limits.request_limits.mode`",
	"network":     "`lan` for the gossip within a datacenter, or `wan` for the gossip between datacenters",
	"node":        "The agent's node name. In the metrics of a shared node, it is the name of the shared node.",
	"node_state":  "The gossip state of the members",
	"op":          "The etcd or ZooKeeper operation",
	"path":        "The HTTP route up to its first variable, with underscores instead of slashes, such as `v1_kv_`",
	"peer_id":     "The node ID of the follower",
	"pre_release": "The part of the version after a hyphen, if there is one",
	"rpcType":     "The type of the Raft request, such as `AppendEntries` or `Heartbeat`",
	"service":     "The name of the service. Only the Prometheus format has the metrics with this label.",
	"status":      "The HTTP status code, or the status of the health check",
	"transport":   "`udp` or `tcp`",
	"type":        "The record type of the DNS query, such as `A` or `SRV`",
	"version":     "The agent's version",
}

// TestReference checks that the metrics reference matches the table of metrics.
func TestReference(t *testing.T) {
	want := referencePage(t)
	if *update {
		if err := os.WriteFile(referenceFile, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	got, err := os.ReadFile(referenceFile)
	if err != nil {
		t.Fatal(err)
	}
	if string(got) != want {
		t.Fatalf("%s is out of date; run go test ./agent/process/telemetry -run Reference -update", referenceFile)
	}
}

func referencePage(t *testing.T) string {
	r := newRegistry(t)
	rows := make([][]string, len(referenceSections))
	var used []string
	for _, m := range slices.SortedFunc(slices.Values(table), func(a, b metric) int { return cmp.Compare(a.name, b.name) }) {
		section := sectionOf(m.name)
		if section < 0 {
			t.Fatalf("no entry of referenceSections covers the metric %s", m.name)
		}
		labels := documentedLabels(r, &m)
		used = append(used, labels...)
		for i, name := range labels {
			labels[i] = "`" + name + "`"
		}
		name := r.fullName(m.name)
		rows[section] = append(rows[section], fmt.Sprintf("| `%s` | `%s` | %s | %s | %s |\n",
			prometheusName(&m, name), name, prometheusTypes[m.kind], strings.Join(labels, ", "), m.help))
	}
	page := strings.ReplaceAll(referenceIntroduction, "'", "`")
	for i, section := range referenceSections {
		page += "\n## " + section.title + "\n\n| Prometheus | JSON and statsd | Type | Labels | Meaning |\n|---|---|---|---|---|\n" + strings.Join(rows[i], "")
	}
	page += "\n## Labels\n\n| Label | Value |\n|---|---|\n"
	slices.Sort(used)
	for _, name := range slices.Compact(used) {
		if labelMeanings[name] == "" {
			t.Errorf("labelMeanings lacks the label %s", name)
		}
		page += "| `" + name + "` | " + labelMeanings[name] + " |\n"
	}
	return page
}

// sectionOf returns the index of a metric's entry in referenceSections, or -1.
func sectionOf(name string) int {
	best, longest := -1, 0
	for i, section := range referenceSections {
		for prefix := range strings.FieldsSeq(section.prefixes) {
			if strings.HasPrefix(name, prefix) && len(prefix) > longest {
				best, longest = i, len(prefix)
			}
		}
	}
	return best
}

// documentedLabels returns the sorted label names that the reference gives for a metric.
func documentedLabels(r *Registry, m *metric) []string {
	names := append(strings.Fields(variableLabels[m.name]), labelNames(r.fixedLabels(m))...)
	slices.Sort(names)
	return names
}

func labelNames(labels []label) []string {
	var names []string
	for _, l := range labels {
		names = append(names, l.name)
	}
	slices.Sort(names)
	return names
}

// TestReferenceHasTheRecordedLabels calls each method that records a metric with labels, and
// compares the resulting series with the reference.
func TestReferenceHasTheRecordedLabels(t *testing.T) {
	r := newRegistry(t)
	r.Requests("/v1/catalog/nodes")("GET", time.Millisecond, false)
	r.RequestFailed(500)
	r.DNS("A", "NXDOMAIN", time.Millisecond)
	r.DNS("PTR", "NOERROR", time.Millisecond)
	r.DNSLimited(true)
	r.Exceeded(true, "enforcing", false)
	r.CheckRan("http", health.Passing, time.Millisecond)
	r.CheckStatusChanged(&health.Check{Status: health.Passing}, health.Critical)
	r.ProtocolRequests("etcd").Measure("Put", time.Now(), true)
	r.ProtocolRequests("zookeeper").Measure("create", time.Now(), true)
	r.CountOfNode("muster.shared.reports", "shared")
	r.SetOfNode("muster.shared.members", "shared", 1)
	for _, s := range r.index.Load().sorted {
		if got, want := labelNames(s.labels), documentedLabels(r, s.metric); !slices.Equal(got, want) {
			t.Errorf("%s has the labels %q, but the reference gives %q", s.name, got, want)
		}
	}
}
