package rights

import (
	"github.com/muster-sd/muster/catalog/acl"
)

// changeTraffic authorizes a change of a service's traffic policy. ACL rules are case-sensitive
// but service names are not, so it also checks the spellings that the change affects.
func (a *writer) changeTraffic(service string) error {
	names := []string{service}
	if p, _ := a.view.Health.TrafficPolicy(service, nil); p != nil {
		names = append(names, p.Service)
	}
	for _, s := range a.view.Catalog.ServiceTags(service) {
		names = append(names, s.Name)
	}
	for _, name := range names {
		if err := a.Check(acl.Service, name, acl.Write); err != nil {
			return err
		}
	}
	return nil
}
