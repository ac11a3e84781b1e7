package config

import (
	"net"
	"net/netip"
	"strconv"
	"strings"
	"time"

	"github.com/muster-sd/muster/agent/incident"
)

// Telemetry are the settings of telemetry.
type Telemetry struct {
	// MetricsPrefix is the first part of the names of all metrics; empty is that by which
	// they are known.
	MetricsPrefix   string
	DisableHostname bool
	HostMetrics     bool // the machine is measured, too
	// PrometheusRetention is zero if Prometheus is to be shown nothing.
	PrometheusRetention time.Duration
	// Allowed and Blocked are beginnings of names, and FilterDefault says whether names pass
	// that neither has.
	Allowed, Blocked []string
	FilterDefault    bool
	// MetricsServers are sent the metrics.
	MetricsServers []MetricsServer
	// RetrySinks starts the agent though a server of them cannot be found.
	RetrySinks bool
}

// MetricsServer is a server that metrics are sent to.
type MetricsServer struct {
	Key              string // that named it
	Network, Address string // as for net.Dial
	Tags             []string
}

// statsdPort is where servers of metrics listen that no port is given for.
const statsdPort = "8125"

func (r *resolver) telemetry() {
	t := &r.out.Telemetry
	if prefix := r.text("telemetry.metrics_prefix"); prefix != "consul" {
		t.MetricsPrefix = strings.Trim(prefix, ".")
	}
	t.DisableHostname = r.yes("telemetry.disable_hostname")
	t.HostMetrics = r.yes("telemetry.enable_host_metrics")
	t.RetrySinks = r.yes("telemetry.retry_failed_connection")
	t.PrometheusRetention = r.duration("telemetry.prometheus_retention_time")
	t.FilterDefault = r.yes("telemetry.filter_default")
	for i, text := range r.list("telemetry.prefix_filter") {
		switch beginning := strings.TrimSpace(text); {
		case len(beginning) > 1 && beginning[0] == '+':
			t.Allowed = append(t.Allowed, beginning[1:])
		case len(beginning) > 1 && beginning[0] == '-':
			t.Blocked = append(t.Blocked, beginning[1:])
		default:
			r.warnAs(incident.ConfigIgnored, r.in["telemetry.prefix_filter"].element(i), "telemetry.prefix_filter entry %q is ignored: it must begin with + or -, as in \"-consul.raft\"", shorten(text))
		}
	}
	r.metricsServer("telemetry.statsd_address", "udp", nil)
	r.metricsServer("telemetry.statsite_address", "tcp", nil)
	r.metricsServer("telemetry.dogstatsd_addr", "udp", r.list("telemetry.dogstatsd_tags"))
	if r.given("telemetry.dogstatsd_tags") && r.text("telemetry.dogstatsd_addr") == "" {
		r.noteAs(incident.ConfigIgnored, "telemetry.dogstatsd_tags", " has no effect without telemetry.dogstatsd_addr")
	}
}

// metricsServer reads the address of a server of metrics, if there is one.
func (r *resolver) metricsServer(path, network string, tags []string) {
	text := strings.TrimSpace(r.text(path))
	if text == "" {
		return
	}
	server := MetricsServer{Key: path, Network: network, Tags: tags}
	if socket, ok := strings.CutPrefix(text, unixScheme); ok && path == "telemetry.dogstatsd_addr" {
		server.Network, server.Address = "unixgram", socket
	} else if address, ok := hostPort(text); ok {
		server.Address = address
	} else {
		r.fail(path, " must be a host and a port, such as \"localhost:%s\", but is %q", statsdPort, shorten(text))
		return
	}
	r.out.Telemetry.MetricsServers = append(r.out.Telemetry.MetricsServers, server)
}

// hostPort returns an address with its port, or false for what is none.
func hostPort(text string) (string, bool) {
	if _, err := netip.ParseAddr(strings.Trim(text, "[]")); err == nil || !strings.Contains(text, ":") {
		text = net.JoinHostPort(strings.Trim(text, "[]"), statsdPort)
	}
	host, port, err := net.SplitHostPort(text)
	number, notNumber := strconv.ParseUint(port, 10, 16)
	return text, err == nil && notNumber == nil && number > 0 && !strings.ContainsAny(host, " \t/@,")
}
