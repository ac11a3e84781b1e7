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

	"github.com/muster-sd/muster/agent/backoff"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/catalog/bridge"
	"github.com/muster-sd/muster/kv/mvcc"
)

// kubernetesSource follows the Services and EndpointSlices of a cluster. An entry is a Service, named
// NAMESPACE/NAME.
type kubernetesSource struct {
	api     *apiServer
	changed chan struct{}

	mu               sync.Mutex
	services, slices objects
	// owned holds the slices of each Service.
	owned map[string]map[string]*object
	// dirty holds the Services that changed since the last scan or update, unless relisted is set.
	dirty    map[string]bool
	relisted bool
	// trusted is set once the result of the last list has agreed with the catalog that there are
	// instances. Only then can a watch remove the last one.
	trusted bool
	// published caches the translations of valid Services.
	published map[string][]*instance
}

// objects holds all objects of one resource.
type objects struct {
	byKey map[string]*object
	bytes int
	// problem is why they may be outdated.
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

// followKubernetes returns a source that runs until ctx is done.
func followKubernetes(ctx context.Context, d bridge.Definition) *kubernetesSource {
	k := &kubernetesSource{changed: make(chan struct{}, 1), dirty: map[string]bool{}, published: map[string][]*instance{}}
	k.api = newAPIServer(d, k.reportSilence)
	k.services.problem, k.slices.problem = errStarting, errStarting
	go k.follow(ctx, services, &k.services)
	go k.follow(ctx, endpointSlices, &k.slices)
	return k
}

func (k *kubernetesSource) follow(ctx context.Context, r resource, all *objects) {
	defer k.api.client.CloseIdleConnections()
	for pause := minRetryPause; ; pause = backoff.Next(pause, maxRetryPause) {
		began := time.Now()
		if err := k.listAndWatch(ctx, r, all); !errors.Is(err, errExpired) || pause == maxRetryPause && time.Since(began) < maxRetryPause {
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

// reportSilence freezes the bridge until the resource's watch runs again. It keeps an earlier reason, so that
// the status does not alternate between attempts.
func (k *kubernetesSource) reportSilence(r resource) {
	all := &k.services
	if r == endpointSlices {
		all = &k.slices
	}
	k.edit(func() {
		if all.problem == nil || all.problem == errStarting {
			all.problem = k.api.describe(r, errSilent)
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
		k.published, k.owned = map[string][]*instance{}, map[string]map[string]*object{}
		for _, o := range k.slices.byKey {
			k.link(o, false)
		}
	})
	started := func() { k.edit(func() { all.problem = nil }) }
	change := func(o *object, deleted bool) (err error) {
		k.edit(func() {
			if all == &k.services {
				k.touch(o.key())
			} else {
				if old := all.byKey[o.key()]; old != nil {
					k.touch(k.link(old, true))
				}
				k.touch(k.link(o, deleted))
			}
			err = all.set(o, deleted)
		})
		return err
	}
	for err == nil {
		if err = k.api.watch(ctx, r, &version, started, change); err == nil && !backoff.Sleep(ctx, minRetryPause) {
			err = ctx.Err()
		}
	}
	return err
}

// edit changes the source under its lock, and wakes the worker.
func (k *kubernetesSource) edit(change func()) {
	k.mu.Lock()
	defer k.mu.Unlock()
	change()
	select {
	case k.changed <- struct{}{}:
	default:
	}
}

// link adds a slice to its Service, or removes it. It returns that Service.
func (k *kubernetesSource) link(slice *object, remove bool) string {
	key := slice.Metadata.Namespace + "/" + slice.Metadata.Labels.Service
	if k.owned[key] == nil {
		k.owned[key] = map[string]*object{}
	}
	if k.owned[key][slice.Metadata.Name] = slice; remove {
		if delete(k.owned[key], slice.Metadata.Name); len(k.owned[key]) == 0 {
			delete(k.owned, key)
		}
	}
	return key
}

func (k *kubernetesSource) touch(key string) {
	delete(k.published, key)
	if k.dirty[key] = true; len(k.dirty) > maxObjects { // the bridge is frozen, and takes no updates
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
	registered := sync.OnceValue(func() map[string]*catalog.Service {
		byEntry := map[string]*catalog.Service{}
		for _, service := range s.registered() {
			byEntry[service.Meta[sourceMeta]+"/"+service.Meta[serviceMeta]] = service
		}
		return byEntry
	})
	for _, key := range slices.Sorted(maps.Keys(k.services.byKey)) {
		if err := k.add(s, key); err != nil {
			k.keep(s, key, registered()[key], err)
		}
	}
	for k.keepRenamed(s, registered) { // a name that is kept can block another rename
	}
	k.dirty, k.relisted = map[string]bool{}, false
}

// keepRenamed keeps each registered Service under its old name while another namespace has its new one.
// It reports whether it found any.
func (k *kubernetesSource) keepRenamed(s *scan, registered func() map[string]*catalog.Service) bool {
	s.assignNames()
	refused := map[string]error{}
	s.instances = slices.DeleteFunc(s.instances, func(in *instance) bool {
		if err := s.collision(in); err != nil {
			if old := registered()[in.entry]; old != nil && old.Name != in.service.Name {
				refused[in.entry] = err
			}
		}
		return refused[in.entry] != nil
	})
	for _, key := range slices.Sorted(maps.Keys(refused)) {
		k.keep(s, key, registered()[key], refused[key])
	}
	return len(refused) > 0
}

func (k *kubernetesSource) update(s *scan, _ *state.View, to *wanted) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	for key := range k.dirty {
		if part := s.part(); k.relisted || k.add(part, key) != nil || !to.replace(key, part) {
			return false
		}
	}
	k.dirty = map[string]bool{}
	return !k.relisted
}

// add adds the instances of a Service, or returns what is wrong with it.
func (k *kubernetesSource) add(s *scan, key string) error {
	instances, ok := k.published[key]
	if service := k.services.byKey[key]; !ok && service != nil {
		p, err := parsePublication(&s.Definition, service)
		if p == nil || err != nil {
			return err
		}
		instances = p.instances(service, k.owned[key])
		hasEndpoints := func(slice *object) bool { return len(slice.Endpoints) > 0 }
		if len(instances) == 0 && service.Spec.Type != "LoadBalancer" && slices.ContainsFunc(slices.Collect(maps.Values(k.owned[key])), hasEndpoints) {
			return fmt.Errorf("no endpoint has the port %.64q yet", p.template.Meta[portMeta])
		}
		k.published[key] = instances
	}
	if len(instances) > 0 && !s.allows(acl.Service, instances[0].service.Name, acl.Write) {
		return fmt.Errorf("the bridge's token lacks service:write on %q", instances[0].service.Name)
	}
	s.add(instances...)
	return nil
}

// keep lists a Service as skipped. If it has a registered instance, it stays published with the settings
// of that instance, and still follows its endpoints.
func (k *kubernetesSource) keep(s *scan, key string, registered *catalog.Service, reason error) {
	if registered == nil || errors.Is(reason, errServiceType) || !s.allows(acl.Service, registered.Name, acl.Write) {
		s.skip(key, key, reason.Error())
		return
	}
	s.skip(key, key, reason.Error()+"; its previous settings still apply")
	s.add(publicationOf(&s.Definition, registered).instances(k.services.byKey[key], k.owned[key])...)
}

func (k *kubernetesSource) check(s *scan, result *wanted) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	switch n := len(result.byID); {
	case n > maxInstances:
		return fmt.Errorf("the cluster has more instances than the limit of %d; use one bridge per namespace", maxInstances)
	case k.relisted: // the worker has been woken
		return errStarting
	case (n == 0 || len(k.slices.byKey) == 0) && !k.trusted && len(s.registered()) > 0:
		return errors.New("the API server lists no instance or no EndpointSlice, which would remove them all; if that is right, delete the bridge and create it again")
	}
	k.trusted = true
	return nil
}
