package events

import (
	"fmt"
	"regexp"
	"slices"

	"github.com/muster-sd/muster/api"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/filter"
)

// audience says which agents an event is meant for. A filter that is nil lets all pass.
type audience struct{ node, service, tag *regexp.Regexp }

// newAudience reads the filters of an event. Clients know the texts of its errors.
func newAudience(e *api.Event) (*audience, error) {
	a := &audience{}
	for _, of := range []struct {
		name, text string
		to         **regexp.Regexp
	}{{"node", e.NodeFilter, &a.node}, {"service", e.ServiceFilter, &a.service}, {"tag", e.TagFilter, &a.tag}} {
		if of.text == "" {
			continue
		}
		var err error
		*of.to, err = filter.Regexp(of.text, maxSteps)
		if err != nil {
			return nil, fmt.Errorf("Invalid %s filter: %w", of.name, err)
		}
	}
	return a, nil
}

// has reports whether the agent of a node, with its services, belongs to the audience. The
// tag must be one of a service that passes.
func (a *audience) has(node string, services func() []*catalog.Service) bool {
	if a.node != nil && !a.node.MatchString(node) {
		return false
	}
	if a.service == nil {
		return true
	}
	return slices.ContainsFunc(services(), func(s *catalog.Service) bool {
		return a.service.MatchString(s.Name) && (a.tag == nil || slices.ContainsFunc(s.Tags, a.tag.MatchString))
	})
}
