package local

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/internal/incident"
	"github.com/muster-sd/muster/internal/limit/memory"
	"github.com/muster-sd/muster/internal/loop"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/internal/sys/vfs"
)

// Catalog is the set of cluster operations that anti-entropy requires.
type Catalog interface {
	NodeServices(ctx context.Context, o mvcc.ReadOptions, q *catalog.NodeServices) (*catalog.NodeDetail, mvcc.Meta, error)
	NodeChecks(ctx context.Context, o mvcc.ReadOptions, q *health.NodeChecks) ([]*health.Check, mvcc.Meta, error)
	Register(ctx context.Context, o mvcc.WriteOptions, r *health.Register) error
	Deregister(ctx context.Context, o mvcc.WriteOptions, d *catalog.Deregister) error
	// RecordSync records that the catalog has all registrations of a node. read is the metadata of
	// the first read of the full sync. After the servers have lost data, other agents keep serving
	// the node's instances from their caches until that sync is recorded.
	RecordSync(ctx context.Context, o mvcc.WriteOptions, node string, read mvcc.Meta) error
}

// Config configures a [Registry].
type Config struct {
	// Node is this agent's node as it should appear in the catalog.
	Node catalog.Node
	// DataDir is the directory in which registrations are persisted. If it is empty, nothing is
	// persisted.
	DataDir string
	// Disk, if it is set, replaces the file system through which DataDir is written, for tests.
	Disk vfs.FS
	// Started is when the agent's process started, which can be long before the registry is
	// created. It marks the end of the agent's downtime. Zero means now. The time that a server
	// needs to load a large state therefore does not count as downtime.
	Started time.Time
	// BootID, if it is set, replaces the ID of the host's current boot, for tests.
	BootID string
	// CheckUpdateInterval defers the sync of output-only changes by a random time between 0.5 and
	// 1.5 times its value. Zero disables the delay.
	CheckUpdateInterval time.Duration
	// CheckOutputMaxSize bounds the output of checks in bytes; zero means
	// [check.DefaultOutputMaxSize].
	CheckOutputMaxSize int
	// DiscardCheckOutput discards all check output. [Registry.DiscardCheckOutput] changes the
	// setting at run time.
	DiscardCheckOutput bool
	// EnableScriptChecks allows checks that run commands, regardless of their source.
	// EnableLocalScripts allows them only in configuration files.
	EnableScriptChecks bool
	EnableLocalScripts bool
	// Certs is nil unless enable_agent_tls_for_checks is set.
	Certs check.Certs
	// Network, if it is set, opens the connections of checks, for tests.
	Network check.Network
	// Ports reports when a listening socket on this host closes or opens, so that the checks of
	// that port can run early.
	Ports check.PortWatcher
	// Prober reports when a port in another container closes or opens, so that the checks of that
	// port can run early.
	Prober  check.PortProber
	Pool    Pool
	Cluster Cluster
	Memory  Memory
	Metrics Metrics
	// Tokens provides the agent's ACL tokens. It is nil if ACLs are disabled.
	Tokens Tokens
	Logger *slog.Logger
}

// Pool is the agent's gossip pool.
type Pool interface {
	// Size returns the number of members, which scales the jitter of full syncs.
	Size() int
	// Isolated reports whether the cluster may consider this agent failed. It may block.
	Isolated(context.Context) bool
}

// Cluster knows the cluster that the agent belongs to, and tells its leader whether the catalog is
// in sync with the agent. Its methods must not block.
type Cluster interface {
	// Text returns the ID of the cluster, or "" while that is unknown. Call [Registry.Moved] when
	// the result changes.
	Text() string
	// AnnounceSync is called when the catalog has the check statuses of this agent process, or when
	// ACLs have denied their write. From then on, the leader may return the node to discovery if it
	// had failed.
	AnnounceSync()
	// AnnounceUnsynced is called when a change that takes an instance out of discovery has not been
	// written to the catalog, and [Pool.Isolated] returns true. AnnounceSync is called again once
	// the change is written.
	AnnounceUnsynced()
}

// Memory provides the agent's memory limit, which bounds what clients can register.
type Memory interface{ Limit() memory.Limit }

// Metrics records the metrics of a [Registry]. Its methods are called concurrently, and must not
// call the registry.
type Metrics interface {
	// CheckRan is called after each run of a check, with the check's kind.
	CheckRan(kind string, status health.Status, took time.Duration)
	// CheckStatusChanged is called after each status change, with the updated check.
	CheckStatusChanged(now *health.Check, before health.Status)
	// Blocked is called when ACLs deny a catalog write. what is "node", "service" or "check", and
	// change is "registration" or "deregistration".
	Blocked(what, change string)
}

// Registry holds the services and checks of this agent. The table keeps them in memory, the store
// persists them, the runners run the checks, and the syncer synchronizes the catalog. Its methods
// are safe for concurrent use.
type Registry struct {
	*table
	*syncer
	cfg      Config
	store    *store
	runners  runners
	requests requestQueue

	// change serializes changes to the registrations. It is held while a change waits for the disk,
	// so check results, TTL updates, catalog writes and diagnoses must never need it.
	change waitLock
	// switching is held for writing, in addition to change, while runners are replaced and the
	// table gains or loses entries. It is held for reading to use a runner, as a TTL update does.
	// It is never held during a wait for the disk.
	//
	// The order of the locks is change, switching, and then the table's lock.
	switching sync.RWMutex
	loaded    bool // persisted definitions have been read; guarded by change
	// containers holds the latest argument of SetContainer for each instance ID, so that Load can
	// register those instances again.
	containers map[string]Container
}

// waitLock is a mutex that may be held during a long wait. Unlike a sync.Mutex, it lets the virtual
// time of tests advance while a goroutine waits for it. Its channel must have a capacity of one.
type waitLock chan struct{}

// Lock waits for the lock and acquires it.
func (l waitLock) Lock() { l <- struct{}{} }

// Unlock releases the lock.
func (l waitLock) Unlock() { <-l }

// New returns an empty registry. Call [Registry.Load] to fill it, and [Registry.Run] to start the
// checks and the sync.
func New(cfg Config) (*Registry, error) {
	if cfg.Tokens == nil {
		cfg.Tokens = noTokens{}
	}
	store, err := openStore(cfg.DataDir, vfs.OrOS(cfg.Disk), cfg.Logger)
	if err != nil {
		return nil, err
	}
	r := &Registry{cfg: cfg, store: store, table: newTable(&cfg), containers: map[string]Container{}}
	r.table.boot, r.table.wasDown = cmp.Or(cfg.BootID, bootID()), store.wasDown(cmp.Or(cfg.Started, time.Now()))
	r.change, r.requests.executing = make(waitLock, 1), make(chan struct{}, 1)
	r.syncer = newSyncer(&r.cfg, r.table, store, r.reviewStatuses)
	r.runners.cfg, r.runners.table, r.runners.store = &r.cfg, r.table, store
	r.runners.discard.Store(cfg.DiscardCheckOutput)
	return r, nil
}

// DiscardCheckOutput sets whether check output is discarded. It takes effect at each check's next
// run.
func (r *Registry) DiscardCheckOutput(discard bool) { r.runners.discard.Store(discard) }

// Run runs the checks and anti-entropy until ctx is done. It then stops all checks and waits for
// work in progress.
func (r *Registry) Run(ctx context.Context, cat Catalog) error {
	r.change.Lock()
	r.switching.Lock()
	r.runners.begin(cat)
	r.switching.Unlock()
	r.change.Unlock()
	var parts sync.WaitGroup
	parts.Go(func() { r.syncer.run(ctx, cat) })
	parts.Go(func() { r.sweepLoop(ctx) })
	parts.Go(func() { r.store.runHeartbeat(ctx) })
	parts.Wait()
	r.change.Lock()
	defer r.change.Unlock()
	r.runners.endCommands(slices.Collect(maps.Keys(r.checks)))
	r.switching.Lock()
	r.runners.end()
	r.switching.Unlock()
	r.store.saver.flush()
	return nil
}

// reviewStatuses revises the provisional statuses of checks after a full sync has read the catalog;
// see [table.reconsider]. If a check's earlier status is discarded, it also tells the check's
// runner, and saves the new status.
func (r *Registry) reviewStatuses(nodeID string, remote []*health.Check, isPartial bool) {
	ids := r.table.reconsider(nodeID, remote, isPartial)
	r.switching.RLock()
	defer r.switching.RUnlock()
	for _, id := range ids {
		if c := r.checks[id]; c != nil && c.runner != nil {
			c.runner.DiscardStatus()
		}
		// Save the critical status, because the agent may be unable to read this check in the
		// catalog after its next restart.
		r.runners.saveState(id)
	}
}

// commit applies the plan that prepare builds, and waits up to [SyncWait] for the change to reach
// the catalog.
func (r *Registry) commit(ctx context.Context, by mvcc.Origin, prepare func(*plan) error) error {
	r.syncer.callers.Add(1)
	defer r.syncer.callers.Add(-1)
	q := &request{by: by, prepare: prepare, done: make(chan struct{})}
	if r.execute(q); q.needsSync {
		r.syncer.await(ctx)
	}
	// The change may have reset a TTL or set tags, which should survive a crash of the agent too.
	r.store.saver.awaitAll()
	return q.err
}

// newPlan returns an empty plan for a change of the registrations. by identifies the client that
// has requested the change. The caller must hold r.change until the plan is applied.
func (r *Registry) newPlan(by mvcc.Origin) *plan {
	return &plan{cfg: &r.cfg, table: r.table, store: r.store, by: by, services: map[string]*service{}, checks: map[string]*localCheck{}}
}

// activate applies a plan to the table, and starts and stops the runners accordingly. The plan's
// files must already be on disk. Readers of the table never see a partial change.
// The caller must hold r.change.
func (r *Registry) activate(p *plan) {
	r.runners.endCommands(r.table.replacedProbes(p))
	r.switching.Lock()
	defer r.switching.Unlock()
	for _, id := range p.goneChecks {
		r.runners.stop(id)
	}
	r.table.linkRenumbered(p)
	reassigned := r.table.reassigned(p)
	for _, id := range reassigned {
		r.runners.stop(id)
	}
	for id, c := range p.checks {
		if old := r.checks[id]; old != nil && !transferRunner(old, c, p.reload) {
			r.runners.stop(id)
		}
	}
	r.table.swap(p)
	r.store.saveTags(r.table)
	for _, id := range p.goneChecks {
		r.store.forgetState(id)
	}
	for _, id := range reassigned {
		r.store.forgetState(id)
		r.runners.saveState(id)
	}
	for id, c := range p.checks {
		if !p.reload && c.runner != nil && r.table.Check(id).Status == health.Critical {
			// An application registers again when it restarts, so retry its failed check sooner
			// than usual.
			c.runner.Restarting()
		}
	}
	r.runners.startAll(p.checks, (*localCheck).isStarting, nil)
	if !p.reload {
		r.table.forgetLostPorts(p)
	}
	for id, c := range p.checks {
		if !p.reload && c.def.Kind() == check.TTL && r.table.Check(id).Status != health.Critical {
			r.runners.saveState(id) // persist the reset TTL, so that it survives a restart
		} else if c.def.Kind() == "" && r.isContainer(c.def.ServiceID) {
			r.runners.saveState(id)
		}
	}
	if p.reload || r.table.needsSync(p) {
		loop.Wake(r.table.due)
		loop.Wake(r.table.changed)
	}
}

// sweepLoop removes instances that have been critical for too long.
func (r *Registry) sweepLoop(ctx context.Context) {
	for range loop.Ticks(ctx, SweepInterval) {
		r.sweep()
	}
}

func (r *Registry) sweep() {
	r.change.Lock()
	defer r.change.Unlock()
	for service, id := range r.table.criticalTooLong() {
		r.cfg.Logger.Warn(logReaped, "service", service, "check", id, incident.Reaped.Attr())
		p := r.newPlan(r.table.sweptBy(service))
		err := p.releaseService(service)
		if err == nil {
			err = r.applyPlan(p)
		}
		if err != nil {
			r.cfg.Logger.Error(logReapFailed, "service", service, "error", err)
		}
	}
}
