package api

import (
	"maps"
	"slices"
	"unicode/utf8"

	"github.com/muster-sd/muster/catalog/acl"
)

// namingDoctor is a [Doctor] that reports which services have problems. For each metric,
// ServiceGauges returns the number of affected services and their names.
type namingDoctor interface {
	ServiceGauges() (counts map[string]float64, names map[string][]string)
}

// labelingTelemetry is a [Telemetry] that can report metrics for single services. Update sets the
// values of gauges. ServiceSeries formats a Prometheus gauge with one series for each service.
type labelingTelemetry interface {
	Update(values map[string]float64)
	ServiceSeries(metric string, services []string) []byte
}

// refreshServiceGauges updates the gauges that count services with problems, so that a Prometheus
// scrape agrees with the health overview's verdict. It returns additional series that name the
// affected services, limited to the services that the caller may read.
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
		// Skip names that are not valid UTF-8. Two such names could become the same label, which
		// would make the whole scrape invalid.
		services := slices.DeleteFunc(affected[metric], func(name string) bool {
			return len(name) > maxServiceLabelBytes || !utf8.ValidString(name) || !reader.canRead(acl.Service, name)
		})
		slices.Sort(services)
		text = append(text, telemetry.ServiceSeries(metric, services[:min(len(services), maxServiceSeries)])...)
	}
	return text
}
