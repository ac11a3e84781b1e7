package bridges

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/catalog/bridge"
)

// scan collects the instances that a bridge should register as of one view.
type scan struct {
	bridge.Definition
	view  *state.View
	token *acl.Asker // nil if ACLs are disabled

	instances  []*instance
	status     bridge.Status
	unreadable int
	// sources and skipped are as in [wanted].
	sources map[string]string
	skipped map[string]bool
	// contested holds the names in the catalog that several sources claim.
	contested map[string]bool
	// holders is the worker's record of who has those names.
	holders map[string]holder
	// claims holds the claims to store, by Service.
	claims map[string]*bridge.Claim
}

// holder is the source that has a contested name.
type holder struct {
	source string
	seen   time.Time // when it last had an instance
}

// forEntry returns an empty scan of the same view, for one entry.
func (s *scan) forEntry() *scan { return &scan{Definition: s.Definition, view: s.view, token: s.token} }

// registered returns the bridge's instances in the catalog.
func (s *scan) registered() []*catalog.Service {
	if detail, _ := s.view.Catalog.NodeServices(&catalog.NodeServices{Node: s.NodeName()}, nil); detail != nil {
		return detail.Services
	}
	return nil
}

// add adds the instances of an entry, which belong to one service, if the token may register them.
func (s *scan) add(instances ...*instance) {
	if len(instances) == 0 {
		return
	}
	if in := instances[0]; !s.allows(acl.Service, in.service.Name, acl.Write) {
		s.skip(in.entry, in.path, fmt.Sprintf("the bridge's token lacks service:write on %q", in.service.Name))
		return
	}
	s.instances = append(s.instances, instances...)
}

// finish completes a scan of all entries.
func (s *scan) finish() {
	s.dropCollisions()
	if s.unreadable > 0 { // their names are not disclosed
		s.status.SkippedCount += s.unreadable
		s.status.Skipped = append(s.status.Skipped, bridge.Skipped{Path: s.Path, Reason: fmt.Sprintf(
			"the bridge's token lacks %s:read on %d of the entries below this path", s.Resource(), s.unreadable)})
	}
}

// assignNames chooses one source for each name in the catalog. A source that is already registered wins,
// so that a newcomer cannot take its traffic. If several are, because a removal has failed, the first keeps it.
func (s *scan) assignNames() {
	s.sources = map[string]string{}
	rivals := map[string]map[string]bool{}
	for _, in := range s.instances {
		switch name := in.service.Name; {
		case s.sources[name] == "":
			s.sources[name] = in.source
		case s.sources[name] == in.source:
		case rivals[name] == nil:
			rivals[name] = map[string]bool{in.source: true}
		default:
			rivals[name][in.source] = true
		}
	}
	s.contested = map[string]bool{}
	defer s.keepHolders(maps.Clone(s.sources), rivals)
	if len(rivals) == 0 {
		return
	}
	first, settled := maps.Clone(s.sources), map[string]bool{}
	for _, service := range s.registered() {
		switch name, source := service.Name, service.Meta[sourceMeta]; {
		case rivals[name] != nil && source == first[name]:
			s.sources[name] = source
			settled[name] = true
		case rivals[name][source] && !settled[name]:
			s.sources[name] = source
		}
	}
	for name := range rivals {
		s.contested[name] = true
	}
}

// keepHolders lets a source keep a name that has been contested for a while after its last instance, which may only be restarting.
func (s *scan) keepHolders(first map[string]string, rivals map[string]map[string]bool) {
	for name, h := range s.holders {
		switch {
		case first[name] == h.source || rivals[name][h.source]:
			s.sources[name], s.holders[name] = h.source, holder{h.source, time.Now()}
		case time.Since(h.seen) > holdTime:
			delete(s.holders, name)
		default:
			s.sources[name], s.contested[name] = h.source, true
		}
	}
	for name := range s.contested {
		if _, ok := s.holders[name]; !ok {
			s.holders[name] = holder{s.sources[name], time.Now()}
		}
	}
}

// collision returns an error if the name of an instance is assigned to another source.
func (s *scan) collision(in *instance) error {
	switch winner := s.sources[in.service.Name]; {
	case in.source == winner:
		return nil
	default:
		return fmt.Errorf("the service %q collides with %q: both become %q", in.source, winner, in.service.Name)
	}
}

// dropCollisions skips the entries whose name is assigned to another source.
func (s *scan) dropCollisions() {
	s.assignNames()
	s.instances = slices.DeleteFunc(s.instances, func(in *instance) bool {
		err := s.collision(in)
		if err != nil && !s.skipped[in.entry] {
			s.skip(in.entry, in.path, err.Error())
		}
		return err != nil
	})
	for name := range s.contested {
		s.sources[name] = ""
	}
}

func (s *scan) allows(r acl.Resource, name string, want acl.Access) bool {
	return s.token == nil || s.token.Decide(r, name, want).Allowed
}

// skip lists an entry in the status, under the path that may be shown.
func (s *scan) skip(entry, path, reason string) {
	s.markSkipped(entry)
	s.status.SkippedCount++
	if len(s.status.Skipped) < maxSkipped {
		s.status.Skipped = append(s.status.Skipped, bridge.Skipped{Path: path, Reason: reason})
	}
}

// skipUnreadable only counts an entry.
func (s *scan) skipUnreadable(entry string) {
	s.markSkipped(entry)
	s.unreadable++
}

func (s *scan) markSkipped(entry string) {
	if s.skipped == nil {
		s.skipped = map[string]bool{}
	}
	s.skipped[entry] = true
}
