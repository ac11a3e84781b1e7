package doctor

import (
	"context"
	"strings"
	"sync"
	"time"

	"github.com/muster-sd/muster/catalog/consumer"
	"github.com/muster-sd/muster/health/overview"
)

// serviceKey is a hash of a service's name in lower case. Agents exchange it, so it never changes.
type serviceKey uint64

// keyOf returns the FNV-1a hash. It does not allocate for a name in lower case.
func keyOf(service string) serviceKey {
	key := serviceKey(14695981039346656037)
	for _, b := range []byte(strings.ToLower(service)) {
		key = (key ^ serviceKey(b)) * 1099511628211
	}
	return key
}

// keyOfTag returns the key of a tag of a service, or that of the service if the tag is empty.
func keyOfTag(service, tag string) serviceKey {
	if tag == "" {
		return keyOf(service)
	}
	return keyOf(service + "\x00" + tag)
}

// keysOf returns the keys of the service and the tags that a lookup selects.
func keysOf(l consumer.Lookup) []serviceKey { return append(tagKeysOf(l), keyOf(l.Service)) }

func tagKeysOf(l consumer.Lookup) (keys []serviceKey) {
	for tag := range l.AllTags() {
		if len(keys) < maxLookupTags {
			keys = append(keys, keyOfTag(l.Service, tag))
		}
	}
	return keys
}

func isAAAA(l consumer.Lookup) bool { return strings.HasSuffix(l.Selector, " AAAA") }

// missAges has the time since the latest lookup of each service.
type missAges map[serviceKey]time.Duration

// misses remembers the services for which clients may have found no instance. The zero value is ready.
type misses struct {
	mu     sync.Mutex
	latest map[serviceKey]time.Time
	// watches counts the open requests.
	watches map[serviceKey]int
}

// add records a lookup. At the limit it replaces an arbitrary one, so that a service in use soon returns.
func (m *misses) add(key serviceKey, at time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.latest == nil {
		m.latest = map[serviceKey]time.Time{}
	}
	last, known := m.latest[key]
	if !known && len(m.latest) == maxMisses {
		for other := range m.latest {
			delete(m.latest, other)
			break
		}
	}
	if at.After(last) {
		m.latest[key] = at
	}
}

func (m *misses) has(key serviceKey) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return time.Since(m.latest[key]) < missWindow
}

// watch records an open request until done is called.
func (m *misses) watch(keys []serviceKey) (done func()) {
	count := func(n int) {
		m.mu.Lock()
		defer m.mu.Unlock()
		if m.watches == nil {
			m.watches = map[serviceKey]int{}
		}
		for _, key := range keys {
			m.watches[key] += n
			if m.watches[key] == 0 {
				delete(m.watches, key)
			}
		}
	}
	count(1)
	return func() { count(-1) }
}

func (m *misses) addLookup(l consumer.Lookup, at time.Time) {
	for _, key := range keysOf(l) {
		m.add(key, at)
	}
}

// recent returns up to maxMisses lookups within missWindow. An open request counts as an earlier one, which gives it watchGrace.
func (m *misses) recent() missAges {
	m.mu.Lock()
	defer m.mu.Unlock()
	ages := missAges{}
	for key, at := range m.latest {
		if age := time.Since(at); age < missWindow {
			ages[key] = age
		} else {
			delete(m.latest, key)
		}
	}
	for key := range m.watches {
		if age, known := ages[key]; age > watchAge || (!known && len(ages) < maxMisses) {
			ages[key] = watchAge
		}
	}
	return ages
}

const watchAge = watchGrace - lookupGrace

// mayContinue reports whether a lookup of some age can be a poll, or a watch that is open or pauses.
func mayContinue(age time.Duration) bool {
	return age <= lookupGrace || (age >= watchAge && age <= watchAge+lookupGrace)
}

// wants reports whether a client has looked a service up well after it lost its last instance. The ages count from now.
func (ages missAges) wants(key serviceKey, r overview.Removal, now time.Time) bool {
	age, ok := ages[key]
	return ok && now.Add(-age).Sub(time.UnixMilli(r.Time)) >= lookupGrace
}

// Observe returns a recorder that passes all lookups on, and remembers those without a result, with tags or with passing=false.
func (d *Doctor) Observe(next consumer.Recorder) consumer.Recorder {
	return missRecorder{tagRecorder{unfilteredRecorder{next, &d.Surveyor.unfiltered}, &d.Surveyor.tagLookups}, &d.Surveyor.misses}
}

type missRecorder struct {
	consumer.Recorder
	misses *misses
}

// Served implements [consumer.Recorder]. It ignores AAAA queries, which are empty for most healthy services.
func (r missRecorder) Served(l consumer.Lookup, v consumer.Version, empty bool, ttl time.Duration) {
	if empty && !isAAAA(l) {
		r.misses.addLookup(l, time.Now())
	}
	r.Recorder.Served(l, v, empty, ttl)
}

// Blocked implements [consumer.Recorder]. The query counts if it follows an empty result.
func (r missRecorder) Blocked(l consumer.Lookup, index uint64, wake func()) func(consumer.Version, bool) {
	done := r.Recorder.Blocked(l, index, wake)
	if l.Service == "" {
		return done
	}
	unwatch := func() {}
	if r.misses.has(keyOf(l.Service)) {
		unwatch = r.misses.watch(keysOf(l))
	}
	return func(v consumer.Version, empty bool) {
		if empty && v != (consumer.Version{}) {
			r.misses.addLookup(l, time.Now().Add(-watchAge))
		}
		unwatch()
		done(v, empty)
	}
}

// Streaming implements [consumer.Recorder]. A stream does not report empty results, so each one counts.
func (r missRecorder) Streaming(l consumer.Lookup, has func() consumer.Version, wake func()) func() {
	done := r.Recorder.Streaming(l, has, wake)
	if l.Service == "" {
		return done
	}
	unwatch := r.misses.watch(keysOf(l))
	return sync.OnceFunc(func() {
		unwatch()
		done()
	})
}

// sendMisses sends a client agent's misses to its server, and whether its DNS omits instances with warnings.
func (s *Surveyor) sendMisses(ctx context.Context) {
	r := Report{Missed: s.misses.recent(), OnlyPassing: s.Prober.Running().DNS.OnlyPassing}
	if s.Server || (len(r.Missed) == 0 && !r.OnlyPassing) {
		return
	}
	for _, id := range first(s.Servers.Servers.List(), 1) {
		s.sendUnasked(ctx, id, r)
	}
}
