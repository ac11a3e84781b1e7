package events

import (
	"fmt"
	"regexp"
	"slices"

	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/internal/filter"
)

// audience holds the compiled filters that select the agents for which an event is meant. A nil
// filter matches everything.
type audience struct{ node, service, tag *regexp.Regexp }

// newAudience compiles the filters of an event. Clients depend on the text of its errors.
func newAudience(e *apitype.Event) (*audience, error) {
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

// has reports whether an agent with the given node name and services matches the filters. The tag
// filter must match a tag of a service that also matches the service filter.
func (a *audience) has(node string, r Registry) bool {
	if a.node != nil && !a.node.MatchString(node) {
		return false
	}
	if a.service == nil {
		return true
	}
	return slices.ContainsFunc(r.Services(), func(s *catalog.Service) bool {
		return a.service.MatchString(s.Name) && (a.tag == nil || slices.ContainsFunc(s.Tags, a.tag.MatchString))
	})
}
