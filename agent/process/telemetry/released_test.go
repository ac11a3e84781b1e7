package telemetry

import (
	"testing"

	"github.com/muster-sd/muster/agent/agenttest/fieldtest"
)

// A released metric must keep its name. The test also records the name in the Prometheus format,
// because that name's suffix depends on the metric's type.
func TestReleasedMetrics(t *testing.T) {
	r := newRegistry(t)
	var names []string
	for i := range table {
		name := r.fullName(table[i].name)
		names = append(names, name+" "+prometheusName(&table[i], name))
	}
	fieldtest.Released(t, "../../..", "metric", names)
}
