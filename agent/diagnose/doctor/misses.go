package doctor

import (
	"context"
	"strings"
	"sync"
	"time"

	"github.com/muster-sd/muster/catalog/consumer"
	"github.com/muster-sd/muster/health/overview"
)

// serviceKey is a hash of a service's lowercase name, optionally with a tag. The hash function must
// never change, because agents of different releases exchange these keys.
type serviceKey uint64

// keyOf returns the FNV-1a hash of a service's lowercase name. It does not allocate if the name is
// already lowercase.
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

// keysOf returns one key for each tag that a lookup selects, up to maxLookupTags, and the key of
// its service.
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

// missAges maps each service or tag to the time since the latest lookup that may have found no
// instance.
type missAges map[serviceKey]time.Duration

// misses remembers the services for which a client's lookup may have found no instance. The doctor
// uses them to tell whether clients still need a service that has lost its last instance. The zero
// value is ready to use.
//
// The doctor does not notice a lookup that finds nothing because of a filter, for example on
// metadata. To do so, it would have to evaluate each filter again for each token.
type misses struct {
	mu     sync.Mutex
	latest map[serviceKey]time.Time
	// watches counts the open blocking queries and streams for each key.
	watches map[serviceKey]int
}

// add records a lookup of key at the given time. If maxMisses keys are already recorded, it evicts
// an arbitrary one. An evicted service that is still in use is recorded again at its next lookup.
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

// watch records that a blocking query or stream for the keys is open. The caller must call done
// when it ends.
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

// recent returns the ages of the lookups within missWindow, for at most maxMisses keys. An open
// watch counts as a lookup that is watchAge old. That extends its grace period after a removal from
// lookupGrace to watchGrace.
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

// mayContinue reports whether the client behind a lookup of this age may still be looking the
// service up. A small age suggests a polling client. An age just above watchAge suggests a watch
// that is open or between two requests.
func mayContinue(age time.Duration) bool {
	return age <= lookupGrace || (age >= watchAge && age <= watchAge+lookupGrace)
}

// wants reports whether a client looked up key at least lookupGrace after the removal r, which
// shows that the client still needs the service. The ages are relative to now.
func (ages missAges) wants(key serviceKey, r overview.Removal, now time.Time) bool {
	age, ok := ages[key]
	return ok && now.Add(-age).Sub(time.UnixMilli(r.Time)) >= lookupGrace
}

// Observe wraps next in a recorder that also gives the doctor the lookups that it needs: those that
// find no instance, select tags, or have passing=false.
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

// Blocked implements [consumer.Recorder]. A blocking query counts as an open watch of a missing
// service if a recent lookup of that service was empty. It counts as a miss if its own result is
// empty.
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

// Streaming implements [consumer.Recorder]. Streams do not tell the recorder whether their results
// are empty, so every stream of a service counts as a possible miss.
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

// sendMisses sends a client agent's recent empty lookups, and its dns_config.only_passing setting,
// to its current server. The server needs both for its gauges. sendMisses does nothing on a server.
//
// If the servers instead asked all agents after a service had lost its last instance, every
// finished batch job would cause work on every agent. An agent with only_passing sends the message
// even if it has no empty lookups.
func (s *Surveyor) sendMisses(ctx context.Context) {
	r := Report{Missed: s.misses.recent(), OnlyPassing: s.Prober.Running.OnlyPassing()}
	if s.Server || (len(r.Missed) == 0 && !r.OnlyPassing) {
		return
	}
	for _, id := range first(s.Servers.Servers.List(), 1) {
		s.sendUnsolicited(ctx, id, r)
	}
}
