package state

import (
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
)

// editTrafficPolicy replaces the traffic policy of a service with the result of next. If the old or
// new policy publishes weights in tags or metadata, it also raises the index of the service list,
// because the clients that read such weights watch that list.
func (tx *Txn) editTrafficPolicy(service string, next func(old *health.TrafficPolicy) *health.TrafficPolicy, cas *uint64) Result {
	old := tx.Health().TrafficPolicy(service)
	result := tx.replaceTrafficPolicy(service, next(old), cas)
	if now := tx.Health().TrafficPolicy(service); now != old && (old.HasLabels() || now.HasLabels()) {
		tx.Catalog().TouchServiceList()
	}
	return result
}

// admitTrafficPolicy validates the policy that c would store, including the settings for weight
// tags and metadata that it inherits from the current policy.
func (v *View) admitTrafficPolicy(c *health.SetTrafficPolicy) error {
	old, _ := v.Health.TrafficPolicy(c.Policy.Service, nil)
	if err := c.Next(old).Validate(); err != nil {
		return &mvcc.Error{Code: mvcc.Invalid, Text: "Invalid traffic policy: " + err.Error()}
	}
	return nil
}

func (v *View) readServices(q *catalog.Services, w *mvcc.Watch) reply[catalog.ServiceTags] {
	services, index := v.services(q, w)
	v.Health.AddWeightVersions(v.Catalog, services)
	return list(services, index)
}
