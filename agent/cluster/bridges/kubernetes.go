package bridges

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/catalog/bridge"
	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/loop"
	"github.com/muster-sd/muster/internal/mvcc"
)

// kubernetesSource watches the Services and EndpointSlices of a Kubernetes cluster. Each Service
// counts as one entry of the bridge, with the key NAMESPACE/NAME.
//
// It uses net/http, because the client-go library would add 9 MB to the binary. The bridge does not
// change the catalog until the watches of both kinds of object are running.
type kubernetesSource struct {
	api     *apiServer
	changed chan struct{}

	mu               sync.Mutex
	services, slices objects
	// owned holds the EndpointSlices of each Service, by Service key and slice name.
	owned map[string]map[string]*object
	// dirty holds the Services whose EndpointSlices have changed since the last scan or update.
	//
	// Two other changes require a full scan. relisted is set when all objects of a resource were
	// listed again, and annotated is set when an annotated Service changes.
	dirty               map[string]bool
	relisted, annotated bool
	// trusted is set once the method check has accepted the latest list from the API server. That
	// method rejects a list that is unexpectedly empty. From then on, watch events may remove even
	// the bridge's last instance.
	trusted bool
	// parsed caches the settings parsed from each valid Service, and published caches the instances
	// built from those settings.
	parsed    map[string]*publication
	published map[string][]*instance
	// granted holds the settings, such as the catalog name, with which the last full scan has
	// published each Kubernetes Service.
	granted map[string]*publication
}

// objects holds all Kubernetes objects of one kind, either Services or EndpointSlices.
type objects struct {
	byKey map[string]*object
	bytes int
	// problem is the reason why the objects may be outdated, or nil.
	problem error
}

func (all *objects) set(o *object, deleted bool) error {
	if old := all.byKey[o.key()]; old != nil {
		all.bytes -= old.bytes
		delete(all.byKey, o.key())
	}
	if !deleted {
		all.byKey[o.key()], all.bytes = o, all.bytes+o.bytes
	}
	if len(all.byKey) > maxObjects || all.bytes > maxListBytes {
		return fmt.Errorf("there are %d objects with %d bytes, and the limits are %d and %d; use one bridge per namespace", len(all.byKey), all.bytes, maxObjects, maxListBytes)
	}
	return nil
}

// followKubernetes returns a source that watches the Kubernetes cluster of d until ctx is done.
func followKubernetes(ctx context.Context, d bridge.Definition) *kubernetesSource {
	k := &kubernetesSource{changed: make(chan struct{}, 1), dirty: map[string]bool{}}
	k.api = newAPIServer(d, k.reportDelay)
	k.services.problem, k.slices.problem = errStarting, errStarting
	go k.follow(ctx, services, &k.services)
	go k.follow(ctx, endpointSlices, &k.slices)
	return k
}

func (k *kubernetesSource) follow(ctx context.Context, r resource, all *objects) {
	defer k.api.client.CloseIdleConnections()
	for pause := minRetryPause; ; pause = backoff.Next(pause, maxRetryPause) {
		began := time.Now()
		if err := k.listAndWatch(ctx, r, all); !errors.Is(err, errExpired) || (pause == maxRetryPause && time.Since(began) < maxRetryPause) {
			k.edit(func() { all.problem = k.api.describe(r, err) })
		}
		if time.Since(began) >= maxRetryPause {
			pause = minRetryPause
		}
		if !backoff.Sleep(ctx, pause) {
			return
		}
	}
}

// reportDelay records that a request for r is delayed. The bridge then stops changing the catalog
// until the watch for r runs again. An earlier reason is kept, so that the bridge's status does not
// alternate between reasons on each attempt.
func (k *kubernetesSource) reportDelay(r resource, cause error) {
	all := &k.services
	if r == endpointSlices {
		all = &k.slices
	}
	k.edit(func() {
		if all.problem == nil || all.problem == errStarting {
			all.problem = k.api.describe(r, cause)
		}
	})
}

func (k *kubernetesSource) listAndWatch(ctx context.Context, r resource, all *objects) error {
	listed := objects{byKey: map[string]*object{}}
	version, err := k.api.list(ctx, r, func(o *object) error { return listed.set(o, false) })
	if err != nil {
		return err
	}
	k.edit(func() {
		all.byKey, all.bytes, k.relisted, k.trusted = listed.byKey, listed.bytes, true, false
		k.parsed, k.published, k.owned = map[string]*publication{}, map[string][]*instance{}, map[string]map[string]*object{}
		for _, o := range k.slices.byKey {
			k.link(o, false)
		}
	})
	started := func() { k.edit(func() { all.problem = nil }) }
	change := func(o *object, deleted bool) (err error) {
		k.edit(func() {
			if all == &k.services {
				old := all.byKey[o.key()]
				k.annotated = k.annotated || len(o.Metadata.Annotations) > 0 || (old != nil && len(old.Metadata.Annotations) > 0)
				delete(k.parsed, o.key())
				delete(k.published, o.key())
			} else {
				if old := all.byKey[o.key()]; old != nil {
					k.markDirty(k.link(old, true))
				}
				k.markDirty(k.link(o, deleted))
			}
			err = all.set(o, deleted)
		})
		return err
	}
	for err == nil {
		err = k.api.whenAvailable(ctx, r, func() error { return k.api.watch(ctx, r, &version, started, change) })
		if err == nil && !backoff.Sleep(ctx, minRetryPause) {
			err = ctx.Err()
		}
	}
	return err
}

// edit calls change while holding k.mu, and then wakes the bridge's worker.
func (k *kubernetesSource) edit(change func()) {
	k.mu.Lock()
	defer k.mu.Unlock()
	change()
	loop.Wake(k.changed)
}

// link adds an EndpointSlice to k.owned, or removes it if remove is true. It returns the key of the
// slice's Service.
func (k *kubernetesSource) link(slice *object, remove bool) string {
	key := slice.Metadata.Namespace + "/" + slice.Metadata.Labels.Service
	if k.owned[key] == nil {
		k.owned[key] = map[string]*object{}
	}
	k.owned[key][slice.Metadata.Name] = slice
	if remove {
		if delete(k.owned[key], slice.Metadata.Name); len(k.owned[key]) == 0 {
			delete(k.owned, key)
		}
	}
	return key
}

func (k *kubernetesSource) markDirty(key string) {
	delete(k.published, key)
	k.dirty[key] = true
	if len(k.dirty) > maxObjects { // bound the map while a frozen bridge does not empty it
		k.dirty, k.relisted = map[string]bool{}, true
	}
}

func (k *kubernetesSource) watch(_ *scan, w *mvcc.Watch) error {
	w.Add(k.changed)
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.services.problem == errStarting {
		return cmp.Or(k.slices.problem, errStarting)
	}
	return cmp.Or(k.services.problem, k.slices.problem)
}

func (k *kubernetesSource) scan(s *scan) {
	k.mu.Lock()
	defer k.mu.Unlock()
	all := k.applicants(s)
	grantNames(all)
	k.granted, s.claims = map[string]*publication{}, map[string]*bridge.Claim{}
	for _, a := range all {
		key := a.service.key()
		switch {
		case a.granted == nil || errors.Is(a.problem, errServiceType) || !s.allows(acl.Service, a.granted.claim.Name, acl.Write):
			s.skip(key, key, a.problem.Error())
			if a.granted != nil {
				s.claims[key] = &a.granted.claim
			}
			continue
		case a.problem != nil:
			s.skip(key, key, a.problem.Error()+"; its previous settings still apply")
		}
		instances := k.instances(key, a.granted)
		claim := a.granted.claim
		if claim.Port == 0 && len(instances) > 0 { // the target port is named, so get its number from a pod
			claim.Port = slices.MinFunc(instances, func(a, b *instance) int { return a.service.Port - b.service.Port }).service.Port
		} else if claim.Port == 0 && a.previous != nil && a.previous.claim.Meta[portMeta] == claim.Meta[portMeta] {
			claim.Port = a.previous.claim.Port
		}
		k.granted[key], s.claims[key] = a.granted, &claim
		s.add(instances...)
	}
	k.dirty, k.relisted, k.annotated = map[string]bool{}, false, false
}

func (k *kubernetesSource) update(s *scan, _ *state.View, to *wanted) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.relisted || k.annotated {
		return false
	}
	for key := range k.dirty {
		part := s.forEntry()
		if p := k.granted[key]; p != nil && k.lacksPort(key, p) {
			return false
		} else if p != nil {
			part.add(k.instances(key, p)...)
		}
		if !to.replace(key, part) {
			return false
		}
	}
	k.dirty = map[string]bool{}
	return true
}

// publication returns the result of [parsePublication] for a Service.
func (k *kubernetesSource) publication(s *scan, key string) (p *publication, err error) {
	if p = k.parsed[key]; p == nil {
		if p, err = parsePublication(&s.Definition, k.services.byKey[key]); p != nil {
			k.parsed[key] = p
		}
	}
	return p, err
}

// instances returns the instances of the Service with the given key, built with the settings in p.
func (k *kubernetesSource) instances(key string, p *publication) []*instance {
	if p != k.parsed[key] {
		return p.instances(k.services.byKey[key], k.owned[key])
	}
	instances, ok := k.published[key]
	if !ok {
		instances = p.instances(k.services.byKey[key], k.owned[key])
		k.published[key] = instances
	}
	return instances
}

// lacksPort reports whether a Service has endpoints, but none of them has the port that p
// publishes.
func (k *kubernetesSource) lacksPort(key string, p *publication) bool {
	if k.services.byKey[key].Spec.Type == "LoadBalancer" || len(k.instances(key, p)) > 0 {
		return false
	}
	return slices.ContainsFunc(slices.Collect(maps.Values(k.owned[key])), func(slice *object) bool { return len(slice.Endpoints) > 0 })
}

// hasPublishedSlice reports whether any published Service has an EndpointSlice. If so, a result
// without instances means that the pods are really gone, and not that the list is incomplete.
func (k *kubernetesSource) hasPublishedSlice() bool {
	for key := range k.granted {
		if len(k.owned[key]) > 0 {
			return true
		}
	}
	return false
}

func (k *kubernetesSource) check(s *scan, result *wanted) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	switch n := len(result.byID); {
	case n > maxInstances:
		return fmt.Errorf("the cluster has more instances than the limit of %d; use one bridge per namespace", maxInstances)
	case k.relisted: // a newer list has arrived and will trigger another pass
		return errStarting
	case ((n == 0 && !k.hasPublishedSlice()) || len(k.slices.byKey) == 0) && !k.trusted && len(s.registered()) > 0:
		return errors.New("the API server lists no instances or no EndpointSlices, which would deregister all of the bridge's instances; if this is intended, delete the bridge and create it again")
	}
	k.trusted = true
	return nil
}
