package telemetry

import (
	"testing"

	"github.com/muster-sd/muster/agent/fieldtest"
)

// The name in the Prometheus format is recorded too, because its suffix depends on the metric's type.
func TestReleasedMetrics(t *testing.T) {
	r := newRegistry(t)
	var names []string
	for i := range table {
		name := r.fullName(table[i].name)
		names = append(names, name+" "+prometheusName(&table[i], name))
	}
	fieldtest.Released(t, "../..", "metric", names)
}
