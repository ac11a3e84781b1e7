package bridges

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/catalog/bridge"
)

// applicant is a Kubernetes Service whose annotations ask for it to be published in the catalog.
type applicant struct {
	service *object
	// wanted holds the settings from the Service's current annotations. previous holds the settings
	// with which it was last published. Either may be nil.
	wanted, previous *publication
	// problem is the reason why the wanted settings cannot be used, or nil.
	problem error
	// granted holds the settings to publish: wanted, previous, or nil if the Service is not
	// published.
	granted *publication
}

func (a *applicant) namespace() string { return a.service.Metadata.Namespace }

// applicants returns the Services whose annotations ask for them to be published, oldest first.
func (k *kubernetesSource) applicants(s *scan) (all []*applicant) {
	// A Service may have no stored settings (claim) yet, for example during an upgrade. Reconstruct
	// its previous settings from the instances in the catalog.
	registered := map[string]*bridge.Claim{}
	for _, service := range s.registered() {
		if key := service.Meta[sourceMeta] + "/" + service.Meta[serviceMeta]; registered[key] == nil {
			registered[key] = &bridge.Claim{Service: key, Name: service.Name, Tags: service.Tags, Meta: service.Meta, Weight: service.Weights.Passing, Port: service.Port}
		}
	}
	for key, service := range k.services.byKey {
		if len(service.Metadata.Annotations) == 0 {
			continue
		}
		a := &applicant{service: service}
		a.wanted, a.problem = k.publication(s, key)
		if a.wanted == nil && a.problem == nil {
			continue
		}
		claim := s.view.Bridges.Claim(s.Name, key)
		if p := k.granted[key]; claim == nil && p != nil {
			claim = &p.claim
		}
		if claim = cmp.Or(claim, registered[key]); claim != nil {
			a.previous = &publication{&s.Definition, *claim}
			a.previous.claim.Bridge = s.Name
		}
		switch {
		case a.problem != nil:
		case !s.allows(acl.Service, a.wanted.claim.Name, acl.Write):
			a.problem = fmt.Errorf("the bridge's token lacks service:write on %q", a.wanted.claim.Name)
		case k.lacksPort(key, a.wanted):
			a.problem = fmt.Errorf("no endpoint has the port %.64q yet", a.wanted.claim.Meta[portMeta])
		}
		all = append(all, a)
	}
	slices.SortFunc(all, func(a, b *applicant) int {
		return cmp.Or(cmp.Compare(a.service.Metadata.CreationTimestamp, b.service.Metadata.CreationTimestamp), cmp.Compare(a.service.key(), b.service.key()))
	})
	return all
}

// grantNames sets each applicant's granted field to its wanted settings, its previous settings, or
// nil. A catalog name belongs to one namespace, and stays with that namespace while any of its
// Services uses the name.
//
// Every rename is first assumed to succeed, so that two Services can swap names. A Service whose
// rename fails returns to its previous name, which can make other renames fail in turn. Each
// Service returns to its previous name at most once.
func grantNames(all []*applicant) {
	holders := map[string]string{}        // the namespace that keeps each name
	arriving := map[string][]*applicant{} // new or renamed Services, by the name they want
	former := map[[2]string]bool{}        // the previously published (name, namespace) pairs
	var refused []*applicant
	refuse := func(a *applicant, holder string) {
		a.granted, a.problem = nil, fmt.Errorf("the namespace %q already publishes the service %q", holder, a.wanted.claim.Name)
		refused = append(refused, a)
	}
	// hold assigns name to namespace, unless another namespace already has it. It reports whether
	// namespace now has the name.
	hold := func(name, namespace string) bool {
		if holders[name] == "" {
			holders[name] = namespace
			for _, a := range arriving[name] {
				if a.granted == a.wanted && a.namespace() != namespace {
					refuse(a, namespace)
				}
			}
		}
		return holders[name] == namespace
	}
	for _, a := range all {
		if a.previous != nil {
			former[[2]string{a.previous.claim.Name, a.namespace()}] = true
		}
		if a.problem != nil {
			refused = append(refused, a)
			continue
		}
		a.granted = a.wanted
		if a.previous == nil || a.previous.claim.Name != a.wanted.claim.Name {
			arriving[a.wanted.claim.Name] = append(arriving[a.wanted.claim.Name], a)
		}
	}
	for _, a := range all {
		if a.granted != nil && a.previous != nil && a.previous.claim.Name == a.wanted.claim.Name && !hold(a.wanted.claim.Name, a.namespace()) {
			refuse(a, holders[a.wanted.claim.Name])
		}
	}
	for name, rivals := range arriving {
		winner := rivals[max(0, slices.IndexFunc(rivals, func(a *applicant) bool { return former[[2]string{name, a.namespace()}] }))]
		for _, a := range rivals {
			if holder := cmp.Or(holders[name], winner.namespace()); a.granted != nil && a.namespace() != holder {
				refuse(a, holder)
			}
		}
	}
	for i := 0; i < len(refused); i++ {
		if a := refused[i]; a.previous != nil && hold(a.previous.claim.Name, a.namespace()) {
			a.granted = a.previous
		}
	}
}
