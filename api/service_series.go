package api

import (
	"maps"
	"slices"
	"unicode/utf8"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health"
)

// refreshServiceGauges updates the gauges that count services with problems, so that a Prometheus
// scrape agrees with the health overview's verdict. It returns additional series that name the
// affected services and count the instances, limited to the services that the caller may read.
func (c *call) refreshServiceGauges() (text []byte) {
	counts, affected := c.h.Doctor.ServiceGauges()
	c.h.Telemetry.Update(counts)
	reader, err := c.viewer()
	if err != nil { // the gauges without labels still count the services
		return nil
	}
	// Omit names that are not valid UTF-8. Two such names could become the same label, which would
	// make the whole scrape invalid.
	omits := func(name string) bool {
		return len(name) > maxServiceLabelBytes || !utf8.ValidString(name) || !reader.canRead(acl.Service, name)
	}
	for _, metric := range slices.Sorted(maps.Keys(affected)) {
		services := slices.DeleteFunc(affected[metric], omits)
		slices.Sort(services)
		text = append(text, c.h.Telemetry.ServiceSeries(metric, services[:min(len(services), maxServiceSeries)])...)
	}
	counted := slices.DeleteFunc(c.h.Doctor.InstanceCounts(), func(s health.InstanceCounts) bool { return omits(s.Service) })
	if len(counted) > maxCountedServices {
		slices.SortStableFunc(counted, health.MostDegradedFirst) // keeps the services that could fire an alert
		counted = counted[:maxCountedServices]
	}
	return append(text, c.h.Telemetry.InstanceSeries(counted)...)
}
