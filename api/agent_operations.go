package api

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/internal/mvcc"
)

// nodeMaintenance turns maintenance mode on or off for the agent's node.
func nodeMaintenance(c *call) (any, error) {
	on, err := c.enable()
	if err != nil {
		return nil, err
	}
	return localWriteResult(c.h.Local.SetNodeMaintenance(c.r.Context(), c.writeOptions(), on, c.value("reason")))
}

// serviceMaintenance turns maintenance mode on or off for one instance.
func serviceMaintenance(c *call) (any, error) {
	if c.rest == "" {
		return nil, badRequest("Missing service ID")
	}
	on, err := c.enable()
	if err != nil {
		return nil, err
	}
	return localWriteResult(c.h.Local.SetServiceMaintenance(c.r.Context(), c.writeOptions(), c.rest, on, c.value("reason")))
}

// enable parses the enable parameter, which is required and must be a boolean.
func (c *call) enable() (bool, error) {
	if !c.has("enable") {
		return false, badRequest("Missing value for enable")
	}
	on, err := strconv.ParseBool(c.value("enable"))
	if err != nil {
		return false, badRequest("Invalid value for enable: %q", c.value("enable"))
	}
	return on, nil
}

// ReloadHeader is the response header that carries the [ReloadReport], as JSON with only ASCII
// characters. The report is in a header because clients expect an empty body.
const ReloadHeader = "X-Muster-Reload"

// reload reloads the agent's configuration. Every failure has status 500, because clients expect
// that status.
func reload(c *call) (any, error) {
	report, err := c.h.Agent.Reload(c.r.Context())
	if err != nil {
		return nil, refuse(http.StatusInternalServerError, "%v", err)
	}
	c.w.Header().Set(ReloadHeader, report.header())
	return empty{}, nil
}

// header encodes the report as the value of [ReloadHeader]. If the result exceeds maxReloadHeader,
// it drops warnings and then changes from the ends of their lists until the report fits.
func (r ReloadReport) header() string {
	if extra := len(r.Warnings) - maxReloadWarnings; extra > 0 {
		r.Warnings, r.MoreWarnings = r.Warnings[:maxReloadWarnings], r.MoreWarnings+extra
	}
	for {
		encoded, err := json.Marshal(r)
		if err != nil {
			return "{}" // cannot happen for strings and numbers
		}
		text := inASCII(string(encoded))
		switch {
		case len(text) <= maxReloadHeader:
			return text
		case len(r.Warnings) > 0:
			r.Warnings, r.MoreWarnings = r.Warnings[:len(r.Warnings)-1], r.MoreWarnings+1
			continue
		case len(r.Applied) > 0 && len(r.Applied) >= len(r.Restart):
			r.Applied = r.Applied[:len(r.Applied)-1]
		case len(r.Restart) > 0:
			r.Restart = r.Restart[:len(r.Restart)-1]
		}
		r.More++
	}
}

// inASCII replaces each non-ASCII character in a JSON text with a \u escape (RFC 8259, section 7).
func inASCII(encoded string) string {
	var b strings.Builder
	for _, char := range encoded {
		if char < utf8.RuneSelf && char != 0x7f {
			b.WriteByte(byte(char))
			continue
		}
		for _, unit := range utf16.Encode([]rune{char}) {
			fmt.Fprintf(&b, "\\u%04x", unit)
		}
	}
	return b.String()
}

// leave makes the agent leave the cluster. The response is sent while the agent is still shutting
// down.
func leave(c *call) (any, error) {
	if err := c.h.Agent.Leave(); err != nil {
		return nil, refuse(http.StatusInternalServerError, "%v", err)
	}
	return empty{}, nil
}

// join makes the agent join the gossip pool of the address in the request path. Every failure has
// status 500, because clients expect that status.
func join(c *call) (any, error) {
	if err := c.h.Agent.Join(c.r.Context(), c.rest, c.selectsWAN()); err != nil {
		return nil, refuse(http.StatusInternalServerError, "%v", err)
	}
	return empty{}, nil
}

// selectsWAN reports whether a join or a member list applies to the WAN gossip pool. These two
// endpoints ignore a wan parameter without a value, whereas force-leave treats it as true.
func (c *call) selectsWAN() bool { return c.value("wan") != "" && c.enabled("wan") }

// forceLeave changes the state of a failed member to left. An unknown member is an error with
// status 500, because clients expect that status.
func forceLeave(c *call) (any, error) {
	err := c.h.Agent.ForceLeave(c.r.Context(), c.rest, c.enabled("wan"), c.enabled("prune"))
	if mvcc.CodeOf(err) == mvcc.Unknown {
		return nil, refuse(http.StatusInternalServerError, "agent: No node found with name '%s'", c.rest)
	}
	return localWriteResult(err)
}

// agentHost describes the machine that the agent runs on.
func agentHost(c *call) (any, error) { return c.h.Agent.Host(), nil }

// agentMetrics returns the metrics of the last complete interval as JSON. If the client asks for
// the Prometheus format, it returns the cumulative metrics in that format instead.
func agentMetrics(c *call) (any, error) {
	if !c.wantsPrometheus() {
		return c.h.Telemetry.Metrics(), nil
	}
	named := c.refreshServiceGauges()
	text, on := c.h.Telemetry.Prometheus()
	if !on {
		c.w.Header().Set("X-Consul-Reason", "Prometheus is not enabled: telemetry.prometheus_retention_time is 0")
		return empty{}, nil
	}
	return exposition(append(text, named...)), nil
}

// agentMetricsHistory returns the agent's request rates, latency and memory use during the last
// hour.
func agentMetricsHistory(c *call) (any, error) { return c.h.Telemetry.MetricsHistory(), nil }

// wantsPrometheus reports whether the request asks for the Prometheus text format, either with
// format=prometheus or with an Accept header that Prometheus scrapers send.
func (c *call) wantsPrometheus() bool {
	if c.value("format") == "prometheus" {
		return true
	}
	accept := strings.Join(c.r.Header["Accept"], ",")
	accept = strings.ReplaceAll(accept, " ", "")
	return strings.Contains(accept, "application/openmetrics-text") ||
		strings.Contains(accept, "text/plain;version=0.0.4") || strings.Contains(accept, "text/plain;version=0.4.0")
}

// agentMetricsStream sends the metrics of each interval when the interval ends, until the client
// disconnects.
func agentMetricsStream(c *call) (any, error) {
	ctx, cancel := c.whileAllowed()
	defer cancel()
	out := c.stream(ctx, "application/json", acceptsGzip(c.r.Header))
	defer out.close()
	c.h.Telemetry.WatchMetrics(ctx, func(m apitype.Metrics) error { return out.object(m) })
	return streamed{}, nil
}
