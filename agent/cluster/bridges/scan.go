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

// scan reads a bridge's source, and collects the instances that the bridge should have in the
// catalog for one version of the state.
type scan struct {
	bridge.Definition
	view  *state.View
	token *acl.Authorizer // nil if ACLs are disabled

	instances  []*instance
	status     bridge.Status
	unreadable int
	// When the scan has finished, sources and skipped are copied to the fields with the same names
	// in [wanted].
	sources map[string]string
	skipped map[string]bool
	// contested holds the catalog names that several sources want to publish, such as a-b for the
	// services "a_b" and "a.b".
	contested map[string]bool
	// holders records which source has each contested name. The map belongs to the worker, and
	// outlives the scan.
	holders map[string]holder
	// claims holds the name and settings to store for each Kubernetes Service, by Service key.
	claims map[string]*bridge.Claim
}

// holder records which source may publish a catalog name that several sources want.
type holder struct {
	source string
	seen   time.Time // when the source last had an instance
}

// forEntry returns an empty scan with the same definition, view and token, to collect the result
// for a single entry.
func (s *scan) forEntry() *scan { return &scan{Definition: s.Definition, view: s.view, token: s.token} }

// registered returns the bridge's instances in the catalog.
func (s *scan) registered() []*catalog.Service {
	if detail, _ := s.view.Catalog.NodeServices(&catalog.NodeServices{Node: s.NodeName()}, nil); detail != nil {
		return detail.Services
	}
	return nil
}

// add records the instances that come from one znode, etcd key or Kubernetes Service, if the
// bridge's token may register them. All of them must belong to one service.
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

// finish must be called after all entries were scanned. It resolves name collisions, and adds the
// number of unreadable entries to the status.
func (s *scan) finish() {
	s.dropCollisions()
	if s.unreadable > 0 { // report only their number, not their names
		s.status.SkippedCount += s.unreadable
		s.status.Skipped = append(s.status.Skipped, bridge.Skipped{Path: s.Path, Reason: fmt.Sprintf(
			"the bridge's token lacks %s:read on %d of the entries below this path", s.Resource(), s.unreadable)})
	}
}

// assignNames chooses one source for each catalog name. A source that already has registered
// instances wins, so that a new source cannot take over its traffic. Several sources can have
// registered instances if a removal has failed. In that case, the first source in the scan keeps
// the name.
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

// keepHolders handles catalog names that several sources want. It reserves each such name for the
// source that has it now, until holdTime after that source's last instance is gone, because the
// instance may only be restarting.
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

// collision returns an error if the instance cannot be published, because its catalog name is
// assigned to another source.
func (s *scan) collision(in *instance) error {
	if winner := s.sources[in.service.Name]; in.source != winner {
		return fmt.Errorf("the service %q collides with %q: both become %q", in.source, winner, in.service.Name)
	}
	return nil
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

// skip records that an entry is not published, and lists it in the bridge's status with the reason.
// path is the entry's name in a form that is safe to display.
func (s *scan) skip(entry, path, reason string) {
	s.markSkipped(entry)
	s.status.SkippedCount++
	if len(s.status.Skipped) < maxSkipped {
		s.status.Skipped = append(s.status.Skipped, bridge.Skipped{Path: path, Reason: reason})
	}
}

// skipUnreadable records that the bridge's token may not read an entry. The status counts such
// entries, but does not name them.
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
