package overview

import (
	"cmp"
	"maps"
	"slices"

	"github.com/muster-sd/muster/catalog"
)

type tagKey struct{ service, tag string }

// tagRemovals has the latest loss of an instance for each tag of a service. Whether others remain is decided only on
// request, because that takes a pass over the service.
type tagRemovals map[tagKey]Removal

// note records the tags that the change of an instance has removed.
func (all *tagRemovals) note(s Step, old, now *catalog.Service) {
	if old == nil || (now != nil && now.Name == old.Name && slices.Equal(now.Tags, old.Tags)) {
		return
	}
	for _, tag := range old.Tags {
		if tag != "" && len(old.Name)+len(tag)+len(old.Node) <= maxRemovalBytes {
			all.add(Removal{Service: old.Name, Tag: tag, Node: old.Node, Time: s.At})
		}
	}
}

func (all *tagRemovals) add(r Removal) {
	if *all == nil {
		*all = tagRemovals{}
	}
	if key := (tagKey{fold(r.Service), fold(r.Tag)}); r.Time >= (*all)[key].Time {
		(*all)[key] = r
	}
	if len(*all) > 2*maxTagRemovals {
		for _, old := range slices.SortedFunc(maps.Values(*all), newestFirst)[maxTagRemovals:] {
			delete(*all, tagKey{fold(old.Service), fold(old.Tag)})
		}
	}
}

func newestFirst(a, b Removal) int {
	return cmp.Or(cmp.Compare(b.Time, a.Time), cmp.Compare(a.Service, b.Service), cmp.Compare(a.Tag, b.Tag))
}

// Tags returns the latest loss of an instance for each tag. [WithoutInstance] selects those that were the last.
func (all *Removals) Tags() []Removal { return slices.Collect(maps.Values(all.byTag)) }

// WithoutInstance returns the removals up to a time whose service is in a catalog, but not with that tag, newest first.
// It reuses the memory of tags.
func WithoutInstance(tags []Removal, c catalog.Table, at int64) []Removal {
	present := map[string]map[string]bool{} // by service
	tags = slices.DeleteFunc(tags, func(r Removal) bool {
		own, known := present[fold(r.Service)]
		if !known {
			instances, _ := c.Instances(&catalog.Instances{Service: r.Service}, nil)
			if len(instances) > 0 {
				own = map[string]bool{}
			}
			for _, in := range instances {
				for _, tag := range in.Service.Tags {
					own[fold(tag)] = true
				}
			}
			present[fold(r.Service)] = own
		}
		return r.Time > at || own == nil || own[fold(r.Tag)]
	})
	slices.SortFunc(tags, newestFirst)
	return tags
}
