package api

import (
	"maps"
	"slices"
	"unicode/utf8"

	"github.com/muster-sd/muster/catalog/acl"
)

// refreshServiceGauges updates the gauges that count services with problems, so that a Prometheus
// scrape agrees with the health overview's verdict. It returns additional series that name the
// affected services, limited to the services that the caller may read.
func (c *call) refreshServiceGauges() (text []byte) {
	counts, affected := c.h.Doctor.ServiceGauges()
	c.h.Telemetry.Update(counts)
	reader, err := c.viewer()
	if err != nil { // the gauges without labels still count the services
		return nil
	}
	for _, metric := range slices.Sorted(maps.Keys(affected)) {
		// Skip names that are not valid UTF-8. Two such names could become the same label, which
		// would make the whole scrape invalid.
		services := slices.DeleteFunc(affected[metric], func(name string) bool {
			return len(name) > maxServiceLabelBytes || !utf8.ValidString(name) || !reader.canRead(acl.Service, name)
		})
		slices.Sort(services)
		text = append(text, c.h.Telemetry.ServiceSeries(metric, services[:min(len(services), maxServiceSeries)])...)
	}
	return text
}
