package api

import (
	"maps"
	"slices"
	"unicode/utf8"

	"github.com/muster-sd/muster/catalog/acl"
)

// namingDoctor is a [Doctor] that counts the affected services, and names them, by metric.
type namingDoctor interface {
	ServiceGauges() (counts map[string]float64, names map[string][]string)
}

// labelingTelemetry is a [Telemetry] that accepts new values of gauges, and formats one with a series for each service.
type labelingTelemetry interface {
	Update(values map[string]float64)
	ServiceSeries(metric string, services []string) []byte
}

// refreshServiceGauges updates the counts of affected services, so that a scrape agrees with the verdict. It returns
// the Prometheus series that name those which the token may read.
func (c *call) refreshServiceGauges() (text []byte) {
	doctor, names := c.h.Doctor.(namingDoctor)
	telemetry, labels := c.h.Telemetry.(labelingTelemetry)
	if !names || !labels {
		return nil
	}
	counts, affected := doctor.ServiceGauges()
	telemetry.Update(counts)
	reader, err := c.viewer()
	if err != nil { // the gauges without labels still count the services
		return nil
	}
	for _, metric := range slices.Sorted(maps.Keys(affected)) {
		// Names that are not UTF-8 could become equal labels, which would make the whole scrape invalid.
		services := slices.DeleteFunc(affected[metric], func(name string) bool {
			return len(name) > maxServiceLabelBytes || !utf8.ValidString(name) || !reader.canRead(acl.Service, name)
		})
		slices.Sort(services)
		text = append(text, telemetry.ServiceSeries(metric, services[:min(len(services), maxServiceSeries)])...)
	}
	return text
}
