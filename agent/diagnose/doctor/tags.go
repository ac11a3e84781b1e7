package doctor

import (
	"fmt"
	"maps"
	"sort"
	"strings"
	"time"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/catalog/consumer"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/overview"
	"github.com/muster-sd/muster/internal/text/shell"
)

// tagRecorder wraps a [consumer.Recorder], and also records the tags that lookups select. It
// records them even if the result is not empty. Health and filters are applied after the result is
// recorded, so the client may still get no instance. Recording successful lookups causes no false
// findings, because the doctor reports a tag only if it also has no available instance. AAAA
// queries and lookups with an invalid token are ignored.
type tagRecorder struct {
	consumer.Recorder
	lookups *misses
}

func (r tagRecorder) add(l consumer.Lookup, at time.Time) {
	for _, key := range tagKeysOf(l) {
		r.lookups.add(key, at)
	}
}

// Served implements [consumer.Recorder].
func (r tagRecorder) Served(l consumer.Lookup, v consumer.Version, empty bool, ttl time.Duration) {
	if l.Tags != "" && !l.Denied && !isAAAA(l) {
		r.add(l, time.Now())
	}
	r.Recorder.Served(l, v, empty, ttl)
}

// Blocked implements [consumer.Recorder].
func (r tagRecorder) Blocked(l consumer.Lookup, index uint64, wake func()) func(consumer.Version, bool) {
	done := r.Recorder.Blocked(l, index, wake)
	if l.Tags == "" || l.Service == "" {
		return done
	}
	unwatch := r.lookups.watch(tagKeysOf(l))
	return func(v consumer.Version, empty bool) {
		if v != (consumer.Version{}) {
			r.add(l, time.Now().Add(-watchAge))
		}
		unwatch()
		done(v, empty)
	}
}

// missed returns the value for Report.Missed: the recent empty lookups of this agent's clients, and
// as many of their lookups of tags as fit within maxMisses.
func (s *Surveyor) missed() missAges {
	ages := s.misses.recent()
	for key, age := range s.tagLookups.recent() {
		if last, known := ages[key]; age < last || (!known && len(ages) < maxMisses) {
			ages[key] = age
		}
	}
	return ages
}

// checkWithdrawnTags reports the tags that clients still look up, although all instances with the
// tag are failing or out of service. The health overview cannot show this problem, because it does
// not track tags.
func (f *findings) checkWithdrawnTags(records []state.Record, s results) {
	type withdrawal struct{ service, tag, node string }
	withdrawn := map[serviceKey]withdrawal{}
	summary, _ := f.view.Summary(nil, nil, nil)
	for _, service := range summary.Services {
		if service.Drained+service.Counts.Critical > 0 && service.Available() > 0 {
			for tag, node := range withdrawnTags(f.view, service.Name) {
				withdrawn[keyOfTag(service.Name, tag)] = withdrawal{service.Name, tag, node}
			}
		}
	}
	callers, latest, continues := map[withdrawal][]string{}, map[withdrawal]int64{}, map[withdrawal]bool{}
	for node, report := range s.reports {
		for key, age := range report.Missed {
			if w, ok := withdrawn[key]; ok && f.sees(acl.Service, w.service) && f.sees(acl.Node, w.node) && f.sees(acl.Node, node) {
				callers[w], latest[w] = append(callers[w], node), max(latest[w], s.began.Add(-age).UnixMilli())
				continues[w] = continues[w] || mayContinue(age)
			}
		}
	}
	for w, nodes := range callers {
		later := sort.Search(len(records), func(i int) bool { return records[i].View.At > latest[w] })
		// The tag still had an available instance at the time of the last lookup, so no client is
		// known to have missed it.
		if later > 0 && withdrawnTags(records[later-1].View, w.service)[w.tag] == "" {
			if continues[w] {
				f.note(checkService, "The tag %q of service %s has just lost its last available instance, and its clients have not stopped looking it up.", w.tag, w.service)
			}
			continue
		}
		f.add(apitype.Finding{Kind: kindTagMissing.code, Node: w.node, Service: w.service, Command: "muster why " + shell.Operand(w.service),
			Summary: fmt.Sprintf("The tag %q of service %s has no available instance while the one on %s is unavailable, but clients still look it up at %s.",
				w.tag, w.service, w.node, nameList(nodes)),
			Fix: "Return that instance to service, or give an available one the tag."})
	}
}

// withdrawnTags returns the tags of a service that only unavailable instances have. The result maps
// each lowercase tag to the node of one such instance. It omits a tag to which a traffic rule gives
// weight 0, because that absence is intended.
func withdrawnTags(v *state.View, service string) map[string]string {
	entries, _ := v.Health.Service(v.Catalog, &health.ServiceQuery{Service: service}, nil)
	nodes := map[string]string{}
	for _, e := range entries {
		for _, tag := range e.Service.Tags {
			nodes[strings.ToLower(tag)] = e.Node.Name
		}
	}
	delete(nodes, "") // an empty tag would get the key of the whole service
	for _, e := range health.Available(entries, health.Caller{}) {
		for _, tag := range e.Service.Tags {
			delete(nodes, strings.ToLower(tag))
		}
	}
	maps.DeleteFunc(nodes, func(tag, _ string) bool { return overview.IsIntended(v.Health, service, tag) })
	return nodes
}
