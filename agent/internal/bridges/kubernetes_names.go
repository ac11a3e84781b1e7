package bridges

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/catalog/bridge"
)

// applicant is a Service that is published, or asks to be.
type applicant struct {
	service *object
	// wanted follows from its annotations, and previous from its claim. Either may be nil.
	wanted, previous *publication
	// problem is why wanted does not apply.
	problem error
	// granted is one of the two publications, or nil.
	granted *publication
}

func (a *applicant) namespace() string { return a.service.Metadata.Namespace }

// applicants returns the Services that have opted in, oldest first.
func (k *kubernetesSource) applicants(s *scan) (all []*applicant) {
	registered := map[string]*bridge.Claim{} // for Services whose claim is not stored yet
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

// grantNames decides which publication applies to each applicant. A name belongs to one namespace, and stays with
// it while any of its Services uses the name. Every rename is first assumed to succeed, so that Services can swap
// names. One that fails returns to its previous name, which can make others fail. Each does so at most once.
func grantNames(all []*applicant) {
	holders := map[string]string{}        // the namespace that keeps each name
	arriving := map[string][]*applicant{} // by the name that they move to
	former := map[[2]string]bool{}        // pairs of name and namespace
	var refused []*applicant
	refuse := func(a *applicant, holder string) {
		a.granted, a.problem = nil, fmt.Errorf("the namespace %q already publishes the service %q", holder, a.wanted.claim.Name)
		refused = append(refused, a)
	}
	// hold gives a name to a namespace, unless another one has it.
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
