package telemetry

import (
	"bytes"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/common/expfmt"
)

// newProcessMetrics returns the standard go_* and process_* collectors. Their names are
// the same in every Go program, so neither the prefix nor the filter applies.
func newProcessMetrics() prometheus.Gatherer {
	registry := prometheus.NewRegistry()
	registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return registry
}

// processText returns the standard series in the Prometheus text format.
func (r *Registry) processText() []byte {
	families, _ := r.process().Gather() // after an error, the remaining families are valid
	var text bytes.Buffer
	for _, family := range families {
		_, _ = expfmt.MetricFamilyToText(&text, family) // a buffer accepts every write
	}
	return text.Bytes()
}
