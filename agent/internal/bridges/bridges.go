// Package bridges runs on the leader and keeps the catalog in step with the services that
// ZooKeeper and etcd clients register. See DESIGN.md.
package bridges

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/muster-sd/muster/agent/rights"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/catalog/bridge"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/kv/mvcc"
)

// Config holds the dependencies of [Run].
type Config struct {
	// Node is this server's name.
	Node string
	View func() *state.View
	// Apply executes a command without ACL checks, and only while this server leads.
	Apply func(ctx context.Context, o mvcc.WriteOptions, cmd any) error
	// Rights is nil if ACLs are disabled.
	Rights *rights.Rights
	Logger *slog.Logger
}

// Run reconciles every bridge until ctx is done.
func Run(ctx context.Context, c Config) {
	var workers sync.WaitGroup
	defer workers.Wait()
	running := map[string]context.CancelFunc{}
	for w := new(mvcc.Watch); ctx.Err() == nil; w.Reset() {
		view := c.View()
		for name := range view.Bridges.All(w) {
			if running[name] == nil {
				ctx, cancel := context.WithCancel(ctx)
				running[name] = cancel
				workers.Go(func() { (&worker{Config: c, name: name}).run(ctx) })
			}
		}
		for name, cancel := range running {
			if view.Bridges.Get(name, nil) == nil {
				cancel()
				delete(running, name)
			}
		}
		w.Add(view.Gone())
		w.Wait(ctx, nil)
	}
}

// Metrics returns the gauges of the bridges in a view, or nil if there are none.
func Metrics(v *state.View) map[string]float64 {
	if v.Bridges.Len() == 0 {
		return nil
	}
	var instances, skipped, frozen float64
	all, _ := v.Bridges.List(v.Catalog, &bridge.List{}, nil)
	for _, info := range all {
		instances += float64(info.Instances)
		skipped += float64(info.Bridge.Status.SkippedCount)
		if info.Bridge.Status.Frozen != "" {
			frozen++
		}
	}
	return map[string]float64{"muster.bridge.instances": instances, "muster.bridge.skipped": skipped, "muster.bridge.frozen": frozen}
}

// worker reconciles one bridge.
type worker struct {
	Config
	name string
	// translated holds the rows of the last scan, which used definition.
	definition bridge.Definition
	translated map[row]translation
	failing    bool
}

func (k *worker) run(ctx context.Context) {
	for w := new(mvcc.Watch); ctx.Err() == nil; w.Reset() {
		view := k.View()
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
	commands, status := k.plan(view, b, w)
	pause := time.After(min(max(time.Since(began), minPause), maxPause))
	next := resyncInterval
	if k.apply(ctx, commands) {
		k.log(b.Status, status)
	}
	if k.failing || status.Frozen != "" {
		next = retryInterval
	} else if k.Rights != nil {
		changed, end := k.Rights.Follow(view, string(b.Token), nil)
		defer end()
		w.Add(changed)
	}
	select {
	case <-pause:
		w.Wait(ctx, time.After(next))
	case <-ctx.Done():
	}
}

// plan returns the commands that reconcile a bridge, and its new status.
func (k *worker) plan(view *state.View, b *bridge.Bridge, w *mvcc.Watch) (commands []any, status bridge.Status) {
	var registered catalog.NodeDetail
	if detail, _ := view.Catalog.NodeServices(&catalog.NodeServices{Node: b.NodeName()}, w); detail != nil {
		registered = *detail
	}
	var changes [][]health.TxnOp
	if token, err := k.ready(view, b, registered.Node); err != nil {
		status.Frozen = err.Error()
	} else {
		s := scan{Definition: b.Definition, view: view, token: token}
		if k.definition == b.Definition {
			s.previous = k.translated
		}
		s.run(w)
		k.definition, k.translated = b.Definition, s.translated
		changes, status = differences(view, registered.Services, s.instances), s.status
	}
	if registered.Node == nil || !status.Equal(b.Status) {
		commands = append(commands, &bridge.Report{Name: b.Name, Status: status})
	}
	for batch := range slices.Chunk(changes, maxBatch) {
		commands = append(commands, &health.Transaction{Ops: slices.Concat(batch...)})
	}
	return commands, status
}

// ready returns the bridge's token, or the reason why the bridge must not change the catalog.
func (k *worker) ready(view *state.View, b *bridge.Bridge, node *catalog.Node) (*acl.Asker, error) {
	if _, ok := formats[b.Format]; !ok {
		return nil, fmt.Errorf("the leader's version does not support the format %q", b.Format)
	}
	if b.Format == bridge.GRPC && view.Etcd.Importing() || b.Format != bridge.GRPC && view.Znodes.Importing() {
		return nil, errors.New("an import into its store is in progress")
	}
	if err := b.CheckNode(node); err != nil || k.Rights == nil {
		return nil, err
	}
	token, err := k.Rights.Asker(view, string(b.Token))
	if err != nil {
		return nil, errors.New("its ACL token was deleted or has expired; supply another with: muster bridge set -bridge-token-file")
	}
	return token, nil
}

// differences returns the operations for each instance that must change. Registrations precede
// removals, so that a service whose instances are replaced is never empty.
func differences(view *state.View, registered []*catalog.Service, wanted []*instance) (changes [][]health.TxnOp) {
	stale := make(map[string]*catalog.Service, len(registered))
	for _, s := range registered {
		stale[s.ID] = s
	}
	for _, in := range wanted {
		service, check := stale[in.service.ID], view.Health.Check(in.check.Node, in.check.ID)
		delete(stale, in.service.ID)
		if service == nil || check == nil || !service.Equal(&in.service) || !check.Equal(&in.check) {
			changes = append(changes, []health.TxnOp{
				{Service: &catalog.ServiceOp{Verb: catalog.VerbSet, Service: in.service}},
				{Check: &health.CheckOp{Verb: catalog.VerbSet, Check: in.check}},
			})
		}
	}
	for _, s := range stale {
		gone := catalog.Service{Node: s.Node, ID: s.ID, Name: s.Name}
		changes = append(changes, []health.TxnOp{{Service: &catalog.ServiceOp{Verb: catalog.VerbDelete, Service: gone}}})
	}
	return changes
}

// apply executes commands in order and reports whether all succeeded.
func (k *worker) apply(ctx context.Context, commands []any) bool {
	o := mvcc.WriteOptions{Origin: mvcc.Origin{Node: k.Node, Endpoint: "bridge " + k.name}}
	var err error
	for i := 0; i < len(commands) && err == nil; i++ {
		err = k.Apply(ctx, o, commands[i])
	}
	if err != nil && !k.failing && ctx.Err() == nil {
		k.Logger.Warn("a bridge cannot update the catalog, will retry", "bridge", k.name, "error", err)
	}
	k.failing = err != nil
	return err == nil
}

func (k *worker) log(old, now bridge.Status) {
	switch {
	case now.Frozen != "" && now.Frozen != old.Frozen:
		k.Logger.Warn("a bridge is frozen and no longer updates its instances", "bridge", k.name, "reason", now.Frozen)
	case now.Frozen != old.Frozen:
		k.Logger.Info("a bridge is no longer frozen", "bridge", k.name)
	case now.SkippedCount > 0 && old.SkippedCount == 0:
		k.Logger.Warn("a bridge skips entries; list them with: muster bridge read", "bridge", k.name, "count", now.SkippedCount)
	}
}
