// Package bridges copies into the catalog the services that applications have registered in
// ZooKeeper, etcd or Kubernetes, and keeps the copies up to date. It runs on the leader. DESIGN.md
// explains the decisions.
package bridges

import (
	"context"
	"log/slog"
	"sync"

	"github.com/muster-sd/muster/agent/auth/enforce"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog/bridge"
	"github.com/muster-sd/muster/internal/mvcc"
)

// Replica is the part of this server's replica.Store that the bridges use.
type Replica interface {
	// ApplyOwn executes a command without ACL checks, and only while this server leads.
	ApplyOwn(ctx context.Context, o mvcc.WriteOptions, cmd any) error
	// DiscoveryFull returns an error while the servers are at their memory limit and cannot accept
	// new instances.
	DiscoveryFull() error
}

// Config holds the dependencies of [Run].
type Config struct {
	// Node is this server's name.
	Node    string
	Machine *state.Machine
	Replica Replica
	// Enforcer resolves ACL tokens. It is nil if ACLs are disabled.
	Enforcer *enforce.Enforcer
	Logger   *slog.Logger
}

// Run keeps the catalog's copy of each bridge's services up to date, until ctx is done.
func Run(ctx context.Context, c Config) {
	var workers sync.WaitGroup
	defer workers.Wait()
	running := map[string]context.CancelFunc{}
	for w := new(mvcc.Watch); ctx.Err() == nil; w.Reset() {
		view := c.Machine.View()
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
