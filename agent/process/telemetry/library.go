package telemetry

import (
	"slices"
	"strings"

	metrics "github.com/hashicorp/go-metrics/compat"
)

// librarySink is a go-metrics sink that records the metrics of Raft and memberlist in a [Registry].
type librarySink struct{ to *Registry }

func (s librarySink) find(k kind, key []string, from []metrics.Label) *series {
	labels := make([]label, len(from), len(from)+1)
	for i, l := range from {
		labels[i] = label{l.Name, l.Value}
	}
	if key[0] == "memberlist" && !slices.Contains(labels, label{"network", "wan"}) {
		labels = append(labels, label{"network", "lan"})
	}
	name := strings.Join(key, ".")
	if name == "raft.fsm.applyBatch" {
		// Existing dashboards expect the name raft.fsm.apply. The Raft library never emits that
		// metric here, because all entries are applied in batches, so the batch metric can take its
		// name.
		name = "raft.fsm.apply"
	}
	return s.to.find(k, name, labels...)
}

// SetGauge sets a gauge.
func (s librarySink) SetGauge(key []string, value float32) { s.SetGaugeWithLabels(key, value, nil) }

// SetGaugeWithLabels sets a gauge.
func (s librarySink) SetGaugeWithLabels(key []string, value float32, labels []metrics.Label) {
	s.find(gauge, key, labels).set(float64(value))
}

// EmitKey discards the value. Neither Raft nor memberlist calls this method.
func (s librarySink) EmitKey([]string, float32) {}

// IncrCounter adds to a counter.
func (s librarySink) IncrCounter(key []string, value float32) {
	s.IncrCounterWithLabels(key, value, nil)
}

// IncrCounterWithLabels adds to a counter.
func (s librarySink) IncrCounterWithLabels(key []string, value float32, labels []metrics.Label) {
	s.find(counter, key, labels).add(float64(value))
}

// AddSample adds a duration.
func (s librarySink) AddSample(key []string, value float32) { s.AddSampleWithLabels(key, value, nil) }

// AddSampleWithLabels adds a duration.
func (s librarySink) AddSampleWithLabels(key []string, value float32, labels []metrics.Label) {
	s.find(timer, key, labels).add(float64(value))
}
