package telemetry

import (
	"strconv"
	"strings"
	"time"

	"github.com/muster-sd/muster/health"
)

// shares lists the quantiles that the Prometheus output reports for each timer.
var shares = []float64{0.5, 0.9, 0.99}

// Prometheus returns all series in the Prometheus text format. It returns false if Prometheus
// output is disabled.
func (r *Registry) Prometheus() ([]byte, bool) {
	if r.config.Retention <= 0 {
		return nil, false
	}
	process := r.processText()
	var out []byte
	var family string
	r.mu.Lock()
	defer r.mu.Unlock()
	r.forEachExported(func(s *series, name string) {
		name = prometheusName(s.metric, name)
		if name != family {
			family = name
			out = append(out, s.header(name)...)
		}
		out = s.appendText(out, name)
	})
	return append(out, process...), true
}

// ServiceSeries returns Prometheus text for the named gauge, with one series of value 1 for each of
// services. The registry does not store these series, because the visible services depend on the
// caller's ACLs.
//
// The JSON and statsd outputs are not built for a particular caller, so they cannot be filtered by
// token. They report only the number of such services.
func (r *Registry) ServiceSeries(metric string, services []string) []byte {
	name, out := r.beginGauge(metric)
	if out == nil || len(services) == 0 {
		return nil
	}
	for _, service := range services {
		out = appendLine(out, name, []label{{"service", service}}, 1)
	}
	return out
}

// InstanceSeries is like [Registry.ServiceSeries] for the gauge muster.service.instances, which has
// one series for each service and status.
func (r *Registry) InstanceSeries(services []health.InstanceCounts) []byte {
	name, out := r.beginGauge("muster.service.instances")
	if out == nil || len(services) == 0 {
		return nil
	}
	statuses := [...]string{"passing", "warning", "critical", "maintenance", "drained"}
	for _, s := range services {
		for i, count := range [len(statuses)]int{s.Passing, s.Warning, s.Critical, s.Maintenance, s.Drained} {
			out = appendLine(out, name, []label{{"service", s.Service}, {"status", statuses[i]}}, float64(count))
		}
	}
	return out
}

// beginGauge returns the Prometheus name and the header of a gauge. The header is nil if the
// configured filter blocks the gauge.
func (r *Registry) beginGauge(metric string) (name string, header []byte) {
	m, name := metricOf(gauge, metric), r.fullName(metric)
	if !r.filter.Load().passes(name, r.withHost(gauge, name)) {
		return "", nil
	}
	name = prometheusName(m, name)
	return name, []byte(m.header(name))
}

// header returns the lines that precede the series of a metric.
func (m *metric) header(name string) string {
	return "# HELP " + name + " " + m.help + "\n# TYPE " + name + " " + prometheusTypes[m.kind] + "\n"
}

var prometheusTypes = map[kind]string{counter: "counter", gauge: "gauge", timer: "summary"}

// prometheusName converts a metric name to the characters that Prometheus allows. Metrics that
// Consul also has keep the names that existing dashboards use. Muster's own metrics get the
// conventional suffixes _total and _seconds.
func prometheusName(m *metric, name string) string {
	name = strings.Map(letter, name)
	if name[0] >= '0' && name[0] <= '9' {
		name = "_" + name
	}
	switch {
	case !m.own():
	case m.kind == counter:
		name += "_total"
	case m.kind == timer:
		name += "_seconds"
	}
	return name
}

// letter returns char if it is an ASCII letter or digit, and otherwise an underscore.
func letter(char rune) rune {
	if (char >= 'a' && char <= 'z') || (char >= 'A' && char <= 'Z') || (char >= '0' && char <= '9') {
		return char
	}
	return '_'
}

// appendText appends the series to out in the Prometheus text format. The caller must hold
// Registry.mu.
func (s *series) appendText(out []byte, name string) []byte {
	now := s.total()
	if s.kind != timer {
		return appendLine(out, name, s.labels, now.sum)
	}
	unit := 1.0
	if s.own() {
		unit = float64(time.Second / time.Millisecond)
	}
	recent := &counts{}
	if spread := s.histogram.Load(); spread != nil {
		*recent = spread.now().since(&spread.older)
	}
	for i, value := range recent.quantiles(shares...) {
		quantile := label{"quantile", strconv.FormatFloat(shares[i], 'g', -1, 64)}
		out = appendLine(out, name, append(s.labels[:len(s.labels):len(s.labels)], quantile), value/unit)
	}
	out = appendLine(out, name+"_sum", s.labels, now.sum/unit)
	return appendLine(out, name+"_count", s.labels, float64(now.count))
}

var escaper = strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`)

func appendLine(out []byte, name string, labels []label, value float64) []byte {
	out = append(out, name...)
	for i, l := range labels {
		out = append(out, "{,"[min(i, 1)])
		out = append(append(out, strings.Map(letter, l.name)...), '=', '"')
		out = append(append(out, escaper.Replace(strings.ToValidUTF8(l.value, "\ufffd"))...), '"')
	}
	if len(labels) > 0 {
		out = append(out, '}')
	}
	return append(strconv.AppendFloat(append(out, ' '), value, 'g', -1, 64), '\n')
}
