package telemetry

import (
	"bytes"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/muster-sd/muster/api/apitype"
)

// Dump writes the result of [Registry.Metrics] as human-readable lines, in the text format of the
// go-metrics library.
func (r *Registry) Dump(w io.Writer) error {
	m := r.Metrics()
	var out bytes.Buffer
	for _, g := range m.Gauges {
		fmt.Fprintf(&out, "[%s][G] '%s': %.3f\n", m.Timestamp, flat(g.Name, g.Labels), g.Value)
	}
	for _, list := range []struct {
		kind    string
		samples []apitype.Sample
	}{{"C", m.Counters}, {"S", m.Samples}} {
		for _, s := range list.samples {
			if s.Count > 0 {
				fmt.Fprintf(&out, "[%s][%s] '%s': Count: %d Min: %.3f Mean: %.3f Max: %.3f Stddev: %.3f Sum: %.3f\n",
					m.Timestamp, list.kind, flat(s.Name, s.Labels), s.Count, s.Min, s.Mean, s.Max, s.Stddev, s.Sum)
			}
		}
	}
	_, err := w.Write(out.Bytes())
	return err
}

// flat appends the label values to a metric name, separated by dots and sorted by label name.
func flat(name string, labels map[string]string) string {
	for _, label := range slices.Sorted(maps.Keys(labels)) {
		name += "." + strings.NewReplacer(" ", "_", ":", "_").Replace(labels[label])
	}
	return name
}
