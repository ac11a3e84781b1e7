package overview

import (
	"cmp"
	"maps"
	"slices"

	"github.com/muster-sd/muster/catalog"
)

type tagKey struct{ service, tag string }

// tagRemovals records, for each tag of each service, the latest removal of an instance with that
// tag. Other instances may still have the tag. Finding that out takes a pass over the service's
// instances, so it is left to [WithoutInstance].
type tagRemovals map[tagKey]Removal

// note records a removal for each tag of old, if the instance was deregistered or its name or tags
// changed. old and now are the instance before and after the step.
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

// Tags returns, for each tag, the latest removal of an instance with that tag. Pass the result to
// [WithoutInstance] to select the tags that no instance has any longer.
func (all *Removals) Tags() []Removal { return slices.Collect(maps.Values(all.byTag)) }

// WithoutInstance selects the tag removals up to the time at whose service still has instances in
// c, but none with the tag. It filters tags in place, and sorts the result newest first.
func WithoutInstance(tags []Removal, c catalog.Table, at int64) []Removal {
	present := map[string]map[string]bool{} // the current tags of each service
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
