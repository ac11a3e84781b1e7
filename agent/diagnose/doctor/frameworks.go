package doctor

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/consumer"
)

const (
	// maxUnfiltered is the maximum number of services for which an agent remembers a client that
	// queries with passing=false. unfilteredTime is how long the agent remembers that client.
	maxUnfiltered  = 64
	unfilteredTime = 10 * time.Minute
	// refusedTime is how long a rejected registration is reported. The time is limited because an
	// unrelated process may later listen on the same port.
	refusedTime = 24 * time.Hour
)

// The kinds of faults in applications that use the agent, which those applications do not report
// themselves.
var (
	kindIgnoresHealth = declare(kind{code: "client-ignores-health", severity: warning, check: checkClient, deliberate: true,
		summary: "has a client that sends passing=false, and so gets failing instances",
		fix:     "In Spring Cloud, set spring.cloud.consul.discovery.query-passing=true. Other clients should send passing=true, unless they read the checks.",
		command: "muster consumers SERVICE"})
	kindXDSRejected = declare(kind{code: "xds-rejected", severity: warning, check: checkClient,
		summary: "has an xDS client that rejects an update, and so keeps its previous endpoints",
		fix:     "Correct the client's configuration, or the traffic policy of the service. Envoy's local cluster must not prefer zones.",
		command: "muster traffic show SERVICE"})
	kindRefused = declare(kind{code: "registration-refused", severity: warning, check: checkRegistration, unsynced: true,
		summary: "rejected the registration of a process that is still running",
		fix:     "Correct the application's registration or its token, and have it register again.", command: "sudo ss -tulnp"})
)

// xdsFault returns the fault for a resource that an xDS client has rejected.
func xdsFault(r apitype.XDSRejection) Fault {
	return Fault{Kind: kindXDSRejected.code, Service: r.Service, Detail: fmt.Sprintf("%.64q at %s rejected %.80q: %s", r.Node, hostOf(r.Address), r.Resource, r.Reason)}
}

// refusedFaults returns a fault for each rejected registration whose application still seems to be
// running: a process listens on its port, but no instance is registered with that port or ID. Other
// rejected registrations are ignored, because their authors may already have seen the error.
func refusedFaults(refused []apitype.RefusedRegistration, registered []*catalog.Service, n hostNetwork) (faults []Fault) {
	for _, r := range refused {
		if time.Since(r.Time) < refusedTime && len(n.bound[r.Port]) > 0 &&
			!slices.ContainsFunc(registered, func(s *catalog.Service) bool { return s.ID == r.ID || s.Port == r.Port }) {
			faults = append(faults, Fault{Kind: kindRefused.code, Service: r.Service, Detail: fmt.Sprintf("%.80q on port %d: %s", r.ID, r.Port, r.Reason)})
		}
	}
	return faults
}

// unfilteredCallers remembers, for each service, the latest client that queried it with
// passing=false and therefore also got failing instances. The zero value is ready to use. Such a
// client may filter those instances itself, so the resulting warning is marked as deliberate.
type unfilteredCallers struct {
	mu        sync.Mutex
	byService map[serviceKey]unfilteredCaller
}

type unfilteredCaller struct {
	Fault
	at time.Time
}

// add records a lookup with passing=false that returned instances. If maxUnfiltered services are
// already recorded, it evicts an arbitrary one. An evicted client that is still active is recorded
// again at its next lookup.
func (u *unfilteredCallers) add(l consumer.Lookup) {
	if l.Denied || len(l.Service) > maxTextBytes {
		return
	}
	key := keyOf(l.Service)
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.byService == nil {
		u.byService = map[serviceKey]unfilteredCaller{}
	}
	last, known := u.byService[key]
	if known && time.Since(last.at) < sampleInterval {
		return
	}
	for other := range u.byService {
		if known || len(u.byService) < maxUnfiltered {
			break
		}
		delete(u.byService, other)
	}
	from := "a Unix socket"
	if l.Address.IsValid() {
		from = l.Address.Unmap().String()
	}
	detail := fmt.Sprintf("%.64q from %s calls %q", l.Program, from, l.Service)
	u.byService[key] = unfilteredCaller{Fault{Kind: kindIgnoresHealth.code, Service: strings.Clone(l.Service), Detail: detail}, time.Now()}
}

func (u *unfilteredCallers) faults() (faults []Fault) {
	u.mu.Lock()
	defer u.mu.Unlock()
	maps.DeleteFunc(u.byService, func(_ serviceKey, c unfilteredCaller) bool { return time.Since(c.at) > unfilteredTime })
	for _, c := range u.byService {
		faults = append(faults, c.Fault)
	}
	slices.SortFunc(faults, func(a, b Fault) int { return cmp.Compare(a.Service, b.Service) })
	return faults
}

// unfilteredRecorder wraps a [consumer.Recorder], and also records the lookups that have
// passing=false.
type unfilteredRecorder struct {
	consumer.Recorder
	callers *unfilteredCallers
}

// Served implements [consumer.Recorder].
func (r unfilteredRecorder) Served(l consumer.Lookup, v consumer.Version, empty bool, ttl time.Duration) {
	if l.PassingFalse && !empty {
		r.callers.add(l)
	}
	r.Recorder.Served(l, v, empty, ttl)
}

// Blocked implements [consumer.Recorder].
func (r unfilteredRecorder) Blocked(l consumer.Lookup, index uint64, wake func()) func(consumer.Version, bool) {
	done := r.Recorder.Blocked(l, index, wake)
	if !l.PassingFalse {
		return done
	}
	return func(v consumer.Version, empty bool) {
		if !empty {
			r.callers.add(l)
		}
		done(v, empty)
	}
}
