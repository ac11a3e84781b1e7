package doctor

import (
	"cmp"
	"fmt"
	"hash/maphash"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/muster-sd/muster/api"
	"github.com/muster-sd/muster/catalog/consumer"
)

var kindSelectionEmpty = declare(kind{code: "selection-empty", severity: warning, check: checkService, private: true,
	summary: "has clients whose filter or query no longer finds an available instance in this datacenter",
	fix:     "Make a matching instance available, or let the clients' token read it. If the selection is retired, remove it from those clients."})

var selectionSeed = maphash.MakeSeed()

// selections follows the results of each [consumer.Selection]. Servers cannot index the removals for arbitrary conditions, so
// the agent that serves one notices when it becomes empty. The zero value is ready.
type selections struct {
	mu    sync.Mutex
	byKey map[uint64]*selection
}

type selection struct {
	service, text string
	// These describe the latest result.
	recorded time.Time
	index    uint64
	matches  bool
	// lost is when the result became empty. It is zero if the selection matches, or never did.
	lost time.Time
	// missed is the latest empty result after the grace period.
	missed  time.Time
	watches int
}

// selectionKey includes the token, because ACLs filter the results.
func selectionKey(l consumer.Lookup) uint64 {
	return maphash.Comparable(selectionSeed, [...]string{l.Service, l.Selection.Text, l.Token})
}

// isMissed reports whether clients still use a selection that has lost its last instance.
func (s *selection) isMissed() bool {
	return !s.lost.IsZero() && (time.Since(s.missed) < missWindow || s.watches > 0 && time.Since(s.lost) >= watchGrace)
}

// isRepeated reports whether a result is no newer than one that was just recorded, as when many watches return together.
func (all *selections) isRepeated(key uint64, v consumer.Version) bool {
	all.mu.Lock()
	defer all.mu.Unlock()
	s := all.byKey[key]
	return s != nil && time.Since(s.recorded) < selectionInterval && v.Index != 0 && v.Index <= s.index
}

// record notes a result. An empty one counts once the selection has been empty for grace.
func (all *selections) record(l consumer.Lookup, v consumer.Version, empty bool, grace time.Duration) {
	key := selectionKey(l)
	if all.isRepeated(key, v) {
		return
	}
	matches := !empty && (l.Selection.Matches == nil || l.Selection.Matches())
	all.mu.Lock()
	defer all.mu.Unlock()
	s := all.byKey[key]
	if s == nil {
		if matches {
			all.makeRoom()
		}
		if empty || len(l.Service) > maxTextBytes || len(all.byKey) == maxSelections { // a caller without permission gets only empty results
			return
		}
		if all.byKey == nil {
			all.byKey = map[uint64]*selection{}
		}
		s = &selection{service: strings.Clone(l.Service), text: strings.Clone(shorten(strings.Join(strings.Fields(l.Selection.Text), " ")))}
		all.byKey[key] = s
	}
	switch {
	case matches:
		s.lost, s.missed = time.Time{}, time.Time{}
	case s.matches:
		s.lost = time.Now()
	case time.Since(s.lost) >= grace:
		s.missed = time.Now()
	}
	s.recorded, s.index, s.matches = time.Now(), v.Index, matches
}

// makeRoom drops an arbitrary selection at the limit, except one that is watched or missed, or was just lost. The caller holds mu.
func (all *selections) makeRoom() {
	for key, s := range all.byKey {
		if len(all.byKey) < maxSelections {
			break
		}
		if s.watches == 0 && !s.isMissed() && time.Since(s.lost) >= missWindow {
			delete(all.byKey, key)
		}
	}
}

// watch records an open request until done is called.
func (all *selections) watch(l consumer.Lookup) (done func()) {
	all.mu.Lock()
	defer all.mu.Unlock()
	s := all.byKey[selectionKey(l)]
	if s == nil {
		return func() {}
	}
	s.watches++
	return func() {
		all.mu.Lock()
		defer all.mu.Unlock()
		s.watches--
	}
}

// faults returns one missed selection of each service.
func (all *selections) faults() (faults []Fault) {
	all.mu.Lock()
	defer all.mu.Unlock()
	for _, s := range all.byKey {
		if s.isMissed() {
			detail := fmt.Sprintf("service %q, for %v, in %s", s.service, time.Since(s.lost).Truncate(time.Second), s.text)
			faults = append(faults, Fault{Kind: kindSelectionEmpty.code, Service: s.service, Detail: detail})
		}
	}
	slices.SortFunc(faults, func(a, b Fault) int { return cmp.Compare(a.Detail, b.Detail) })
	return slices.CompactFunc(faults, func(a, b Fault) bool { return a.Service == b.Service })
}

// dropExplainedSelections omits the empty selections of services that lack all instances or those of a tag. All checks must have returned.
func (f *findings) dropExplainedSelections() {
	explained := map[serviceKey]bool{}
	for _, finding := range f.found {
		switch kinds[finding.Kind] {
		case kindServiceDown, kindServiceMissing, kindTagMissing:
			if !slices.Contains(f.accepted, finding.Kind) {
				explained[keyOf(finding.Service)] = true
			}
		}
	}
	f.found = slices.DeleteFunc(f.found, func(finding api.Finding) bool {
		return finding.Kind == kindSelectionEmpty.code && explained[keyOf(finding.Service)]
	})
}

// selectionRecorder passes all lookups on, and follows their selections.
type selectionRecorder struct {
	consumer.Recorder
	selections *selections
}

// Served implements [consumer.Recorder].
func (r selectionRecorder) Served(l consumer.Lookup, v consumer.Version, empty bool, ttl time.Duration) {
	if l.Selection != nil && !l.Denied {
		r.selections.record(l, v, empty, lookupGrace)
	}
	r.Recorder.Served(l, v, empty, ttl)
}

// Blocked implements [consumer.Recorder].
func (r selectionRecorder) Blocked(l consumer.Lookup, index uint64, wake func()) func(consumer.Version, bool) {
	done := r.Recorder.Blocked(l, index, wake)
	if l.Selection == nil {
		return done
	}
	unwatch := r.selections.watch(l)
	return func(v consumer.Version, empty bool) {
		if !empty || v != (consumer.Version{}) { // otherwise the query has failed
			r.selections.record(l, v, empty, watchGrace)
		}
		unwatch()
		done(v, empty)
	}
}
