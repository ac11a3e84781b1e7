package bridges

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/catalog/bridge"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
)

// source is where a bridge finds its instances.
type source interface {
	// watch registers w to be woken by any change in the source. It returns an error if the bridge
	// must not change the catalog at present.
	watch(s *scan, w *mvcc.Watch) error
	// scan reads all registrations in the source, and adds them to s.
	scan(s *scan)
	// update brings the given wanted instances up to date with the source's changes since the last
	// call of scan or update. old is the view at that call. update returns false if a full scan is
	// needed instead.
	update(s *scan, old *state.View, to *wanted) bool
	// check returns an error if result must not replace the instances that are registered in the
	// catalog.
	check(s *scan, result *wanted) error
}

// errStarting means that a source has no data yet.
var errStarting = errors.New("the bridge is starting")

// worker keeps the catalog up to date for one bridge.
type worker struct {
	Config
	name string

	definition bridge.Definition
	source     source
	endSource  context.CancelFunc
	// wanted holds the instances to register, as computed for the view and token below. It is nil
	// if a full scan is due.
	wanted  *wanted
	view    *state.View
	token   *acl.Authorizer
	scanned time.Time
	holders map[string]holder

	failing bool
	// refused counts the new instances that the worker's last update could not register, because
	// the servers were at their memory limit.
	refused int
}

func (k *worker) run(ctx context.Context) {
	for w := new(mvcc.Watch); ctx.Err() == nil; w.Reset() {
		view := k.Machine.View()
		w.Add(view.Gone())
		if b := view.Bridges.Get(k.name, w); b != nil {
			k.pass(ctx, view, b, w)
		} else {
			w.Wait(ctx, nil)
		}
	}
}

// pass brings the catalog up to date with a view, and waits until the next pass is due.
func (k *worker) pass(ctx context.Context, view *state.View, b *bridge.Bridge, w *mvcc.Watch) {
	began := time.Now()
	c, status := k.plan(ctx, view, b, w)
	pause := time.After(min(max(time.Since(began), minPause), maxPause))
	next := refreshInterval
	if k.apply(ctx, view, b, c, status) {
		k.log(b.Status, status)
	}
	if k.failing || status.Frozen != "" {
		next = retryInterval
	} else if k.Enforcer != nil {
		changed, end := k.Enforcer.Follow(view, string(b.Token), nil)
		defer end()
		w.Add(changed)
	}
	select {
	case <-pause:
		w.Wait(ctx, time.After(next))
	case <-ctx.Done():
	}
}

// plan returns the changes that bring the catalog up to date with a bridge's source, and the
// bridge's new status.
func (k *worker) plan(ctx context.Context, view *state.View, b *bridge.Bridge, w *mvcc.Watch) (changes, bridge.Status) {
	if k.source == nil || k.definition != b.Definition {
		k.openSource(ctx, b.Definition)
	}
	node, _ := view.Catalog.Node(&catalog.NodeQuery{Name: b.NodeName()}, w)
	token, err := k.ready(view, b, node)
	s := &scan{Definition: b.Definition, view: view, token: token, holders: k.holders}
	if err = cmp.Or(err, k.source.watch(s, w)); err == nil {
		k.refreshWanted(s)
		err = k.source.check(s, k.wanted)
	} else {
		k.wanted, k.view = nil, nil
	}
	switch {
	case errors.Is(err, errStarting):
		return changes{}, b.Status
	case err != nil:
		return changes{}, bridge.Status{Frozen: err.Error()}
	}
	status := k.wanted.status
	if k.refused > 0 {
		status.SkippedCount += k.refused
		status.Skipped = append(slices.Clip(status.Skipped), bridge.Skipped{Path: b.Path, Reason: fmt.Sprintf(
			"%d new instances are not registered, because %s; see limits.memory_bytes", k.refused, mvcc.TextMemoryFull)})
	}
	k.storeClaims(ctx, view)
	return k.wanted.differences(view, b.NodeName()), status
}

// storeClaims stores the name and settings of each Kubernetes Service from the last scan. It runs
// before the instances are written. A failure must not delay the instances, so storeClaims leaves
// the retry to the next pass.
func (k *worker) storeClaims(ctx context.Context, view *state.View) {
	claims := k.wanted.claims
	if claims == nil || view.Protocol() < state.ClaimsVersion {
		return
	}
	full, complete := k.Replica.DiscoveryFull() != nil, true
	c, bytes := &bridge.SetClaims{Bridge: k.name}, 0
	flush := func(atBytes int) {
		if bytes > atBytes {
			complete = k.Replica.ApplyOwn(ctx, k.origin(), c) == nil && complete
			c, bytes = &bridge.SetClaims{Bridge: k.name}, 0
		}
	}
	for stored := range view.Bridges.Claims(k.name) {
		if claims[stored.Service] == nil {
			c.Delete, bytes = append(c.Delete, stored.Service), bytes+len(stored.Service)
			flush(maxBatchBytes)
		}
	}
	for service, claim := range claims {
		switch stored := view.Bridges.Claim(k.name, service); {
		case stored != nil && claim.Equal(stored):
		case full && stored == nil:
			complete = false
		default:
			c.Set, bytes = append(c.Set, *claim), bytes+state.QueryResultSize(claim)
			flush(maxBatchBytes)
		}
	}
	if flush(0); complete {
		k.wanted.claims = nil
	}
}

func (k *worker) origin() mvcc.WriteOptions {
	return mvcc.WriteOptions{Origin: mvcc.Origin{Node: k.Node, Endpoint: "bridge " + k.name}}
}

func (k *worker) openSource(ctx context.Context, d bridge.Definition) {
	if k.endSource != nil {
		k.endSource()
	}
	k.definition, k.source, k.endSource, k.wanted = d, new(storeSource), nil, nil
	k.holders = map[string]holder{}
	if d.Format == bridge.Kubernetes {
		ctx, k.endSource = context.WithCancel(ctx)
		k.source = followKubernetes(ctx, d)
	}
}

// refreshWanted brings k.wanted up to date. It applies only the changes since the last pass if
// possible, and otherwise runs a full scan. A full scan is needed after a change that involves a
// registration that could not be published, a name collision, a znode's ACL, an annotated
// Kubernetes Service or the bridge's token.
func (k *worker) refreshWanted(s *scan) {
	current := k.wanted != nil && k.token == s.token && k.view.Epoch() == s.view.Epoch() && time.Since(k.scanned) < resyncInterval
	if current && k.source.update(s, k.view, k.wanted) {
		for before, after := range s.view.Catalog.Diff(k.view.Catalog, s.NodeName()) {
			k.wanted.dirty[cmp.Or(after, before).ID] = true
		}
	} else {
		k.source.scan(s)
		s.finish()
		k.wanted, k.scanned = s.wanted(), time.Now()
		for _, service := range s.registered() {
			k.wanted.dirty[service.ID] = true
		}
	}
	k.view, k.token = s.view, s.token
}

// ready returns the bridge's token, or the reason why the bridge must not change the catalog.
func (k *worker) ready(view *state.View, b *bridge.Bridge, node *catalog.Node) (*acl.Authorizer, error) {
	if err := b.CheckNode(node); err != nil || k.Enforcer == nil {
		return nil, err
	}
	token, err := k.Enforcer.Authorizer(view, string(b.Token))
	if err != nil {
		return nil, errors.New("its ACL token was deleted or has expired; supply another with: muster bridge set -bridge-token-file")
	}
	return token, nil
}

// apply stores the status and the changes, and reports whether that succeeded. The status is
// replicated so that any server can serve it, and is written only when it changes.
func (k *worker) apply(ctx context.Context, view *state.View, b *bridge.Bridge, c changes, status bridge.Status) bool {
	o := k.origin()
	var err error
	if node, _ := view.Catalog.Node(&catalog.NodeQuery{Name: b.NodeName()}, nil); node == nil || !status.Equal(b.Status) {
		err = k.Replica.ApplyOwn(ctx, o, &bridge.Report{Name: b.Name, Status: status})
	}
	k.refused = 0
	// Make the next update compare the added instances with the catalog again. The servers may
	// refuse them below, or a client may deregister them before this worker has seen them in the
	// catalog.
	for _, ops := range c.added {
		k.wanted.dirty[ops[0].Service.Service.ID] = true
	}
	for i, list := range [][][]health.TxnOp{c.added, c.updated, c.removed} {
		for len(list) > 0 && err == nil {
			batch := list[:batchLength(list)]
			if list = list[len(batch):]; i > 0 || k.Replica.DiscoveryFull() == nil {
				err = k.Replica.ApplyOwn(ctx, o, &health.Transaction{Ops: slices.Concat(batch...)})
				continue
			}
			k.refused += len(batch)
		}
	}
	if err != nil && !k.failing && ctx.Err() == nil {
		k.Logger.Warn("a bridge cannot update the catalog, will retry", "bridge", k.name, "error", err)
	}
	k.failing = err != nil
	if k.failing {
		k.wanted = nil
	}
	return err == nil
}

// batchLength returns how many instances fit into one transaction.
func batchLength(list [][]health.TxnOp) int {
	bytes := 0
	for i, ops := range list {
		if bytes += state.QueryResultSize(ops); i == maxBatch || (i > 0 && bytes > maxBatchBytes) {
			return i
		}
	}
	return len(list)
}

func (k *worker) log(old, now bridge.Status) {
	switch {
	case now.Frozen != "" && now.Frozen != old.Frozen:
		k.Logger.Warn("a bridge is frozen and no longer updates its instances", "bridge", k.name, "reason", now.Frozen)
	case now.Frozen != old.Frozen:
		k.Logger.Info("a bridge is no longer frozen", "bridge", k.name)
	case now.SkippedCount > 0 && old.SkippedCount == 0:
		k.Logger.Warn("a bridge skipped some entries; list them with: muster bridge read", "bridge", k.name, "count", now.SkippedCount)
	}
}
