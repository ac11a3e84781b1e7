package config

import (
	"net"
	"net/netip"
	"strconv"
	"strings"
	"time"

	"github.com/muster-sd/muster/internal/incident"
)

// Telemetry holds the settings of the telemetry block.
type Telemetry struct {
	// MetricsPrefix is the prefix of all metric names. If it is empty, the default prefix "consul"
	// is used.
	MetricsPrefix   string
	DisableHostname bool
	HostMetrics     bool // also report the host's memory and disk
	// PrometheusRetention is how long metrics about another agent are kept after their last update.
	// Zero disables Prometheus output.
	PrometheusRetention time.Duration
	// Allowed and Blocked hold the prefixes of metric names to emit and to drop. FilterDefault says
	// whether a metric that matches neither list is emitted.
	Allowed, Blocked []string
	FilterDefault    bool
	// MetricsServers lists the statsd, statsite and DogStatsD servers to send metrics to.
	MetricsServers []MetricsServer
	// RetrySinks lets the agent start even if the name of a metrics server cannot be resolved.
	RetrySinks bool
}

// MetricsServer is a server that metrics are sent to.
type MetricsServer struct {
	Key              string // the configuration key that names the server
	Network, Address string // as for net.Dial
	Tags             []string
}

// statsdPort is the default port of a metrics server.
const statsdPort = "8125"

func (r *resolver) telemetry() {
	t := &r.out.Telemetry
	if prefix := r.text("telemetry.metrics_prefix"); prefix != "consul" {
		t.MetricsPrefix = strings.Trim(prefix, ".")
	}
	t.DisableHostname = r.boolean("telemetry.disable_hostname")
	t.HostMetrics = r.boolean("telemetry.enable_host_metrics")
	t.RetrySinks = r.boolean("telemetry.retry_failed_connection")
	t.PrometheusRetention = r.duration("telemetry.prometheus_retention_time")
	t.FilterDefault = r.boolean("telemetry.filter_default")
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
	if r.isUserSet("telemetry.dogstatsd_tags") && r.text("telemetry.dogstatsd_addr") == "" {
		r.noteAs(incident.ConfigIgnored, "telemetry.dogstatsd_tags", " has no effect without telemetry.dogstatsd_addr")
	}
}

// metricsServer adds the metrics server that the key path names to the configuration. It does
// nothing if the key is empty.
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

// hostPort returns text in the form host:port, with the default statsd port added if it has none.
// It also reports whether the address is valid.
func hostPort(text string) (string, bool) {
	if _, err := netip.ParseAddr(strings.Trim(text, "[]")); err == nil || !strings.Contains(text, ":") {
		text = net.JoinHostPort(strings.Trim(text, "[]"), statsdPort)
	}
	host, port, err := net.SplitHostPort(text)
	number, notNumber := strconv.ParseUint(port, 10, 16)
	return text, err == nil && notNumber == nil && number > 0 && !strings.ContainsAny(host, " \t/@,")
}
