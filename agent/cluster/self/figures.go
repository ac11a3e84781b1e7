package self

import (
	"crypto/x509"
	"math"
	"time"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/process/host"
	"github.com/muster-sd/muster/api/apitype"
)

// Metrics returns the agent's gauges and cumulative counters, by metric name.
func (d *Describer) Metrics() map[string]float64 {
	out := map[string]float64{"members.servers": 0, "members.clients": 0}
	for _, member := range d.Pool.Pool.Members() {
		switch {
		case member.Status != gossip.Alive:
		case member.IsServer():
			out["members.servers"]++
		default:
			out["members.clients"]++
		}
	}
	if expiry := d.Certs.Expiry(); !expiry.IsZero() {
		out["agent.tls.cert.expiry"] = time.Until(expiry).Seconds()
	}
	g := d.Pool.Pool.Metrics()
	out["serf.member.join"], out["serf.member.failed"], out["serf.member.left"] = float64(g.Joined), float64(g.Failed), float64(g.Left)
	out["serf.member.flap"], out["muster.gossip.dropped"] = float64(g.Flapped), float64(g.Dropped)
	out["cache.entries_count"], out["cache.evict_expired"] = float64(d.CacheCounts.Kept.Load()), float64(d.CacheCounts.Forgotten.Load())
	out["cache.fetch_success"], out["cache.fetch_error"] = float64(d.CacheCounts.Fetched.Load()), float64(d.CacheCounts.Failed.Load())
	if d.Config.Telemetry.HostMetrics {
		addHost(out, host.Describe(d.Config.DataDir))
	}
	if d.Replica != nil {
		d.addServer(out)
	}
	return out
}

// addHost adds the host's memory, disk and uptime metrics to out, as far as they are available.
func addHost(out map[string]float64, h apitype.Host) {
	if m := h.Memory; m != nil {
		out["host.memory.total"], out["host.memory.available"] = float64(m.Total), float64(m.Available)
		out["host.memory.used"], out["host.memory.used_percent"] = float64(m.Used), m.UsedPercent
	}
	if d := h.Disk; d != nil {
		out["host.disk.size"], out["host.disk.available"] = float64(d.Total), float64(d.Free)
		out["host.disk.used"], out["host.disk.used_percent"] = float64(d.Used), d.UsedPercent
	}
	if h.Host != nil {
		out["host.uptime"] = float64(h.Host.Uptime)
	}
}

// addServer adds the metrics that only a server has to out.
func (d *Describer) addServer(out map[string]float64) {
	node, view := d.Replica.Node, d.Replica.Machine.View()
	out["rpc.queries_blocking"] = float64(d.Replica.Waiting())
	out["state.nodes"] = float64(view.Catalog.CountNodes())
	out["state.services"] = float64(view.Catalog.CountServices())
	out["state.service_instances"] = float64(view.Catalog.CountInstances())
	out["state.kv_entries"] = float64(view.KV.Len())
	out["muster.migration.lag"] = d.Replica.MigrationLag().Seconds()
	out["muster.traffic.failing_open"] = float64(view.Health.CountFailingOpen(view.Catalog))
	if der, _ := view.CA(); der != nil && d.Config.AutoEncrypt.AllowTLS {
		if root, err := x509.ParseCertificate(der); err == nil {
			out["muster.auto_encrypt.ca_expiry"] = time.Until(root.NotAfter).Seconds()
		}
	}

	raft := node.Stats()
	out["raft.applied_index"], out["raft.last_index"] = float64(raft.AppliedIndex), float64(raft.LastLogIndex)
	out["raft.peers"] = float64(len(raft.Peers))
	out["muster.raft.silence"] = raft.LastContact.Seconds()
	out["muster.raft.lag"] = d.Replica.Lag().Seconds()
	out["muster.raft.impaired"] = 0
	if d.Replica.Trouble() != nil {
		out["muster.raft.impaired"] = 1
	}
	out["muster.disk.free_bytes"], out["muster.disk.size_bytes"] = math.NaN(), math.NaN()
	if free, size, ok := node.Space(); ok {
		out["muster.disk.free_bytes"], out["muster.disk.size_bytes"] = float64(free), float64(size)
	}

	// Only the leader knows the following values. Other servers report zero or NaN.
	out["server.isLeader"], out["session_ttl.active"] = 0, 0
	out["autopilot.healthy"], out["autopilot.failure_tolerance"] = math.NaN(), math.NaN()
	if !node.Leading() {
		return
	}
	out["server.isLeader"], out["session_ttl.active"] = 1, float64(d.Sessions.Active())
	if report := d.Autopilot.Report(); report != nil {
		out["autopilot.healthy"], out["autopilot.failure_tolerance"] = 0, float64(report.FailureTolerance)
		if report.Healthy {
			out["autopilot.healthy"] = 1
		}
	}
}
