package local

import (
	"context"
	"crypto/tls"
	"log/slog"
	"sync"
	"time"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/kv/mvcc"
)

// Catalog is what keeping the catalog true needs of the cluster.
type Catalog interface {
	NodeServices(ctx context.Context, o mvcc.ReadOptions, q *catalog.NodeServices) (*catalog.NodeDetail, mvcc.Meta, error)
	NodeChecks(ctx context.Context, o mvcc.ReadOptions, q *health.NodeChecks) ([]*health.Check, mvcc.Meta, error)
	Register(ctx context.Context, o mvcc.WriteOptions, r *health.Register) error
	Deregister(ctx context.Context, o mvcc.WriteOptions, d *catalog.Deregister) error
}

// Config is what a registry is made of.
type Config struct {
	// Node is this agent's node as it has to stand in the catalog.
	Node catalog.Node
	// DataDir is where registrations are kept; empty keeps none.
	DataDir string
	// CheckUpdateInterval holds back changes of output alone, by half of it and a
	// random time up to it. Zero holds back nothing.
	CheckUpdateInterval time.Duration
	// CheckOutputMaxSize bounds the output of checks in bytes; zero means
	// [check.DefaultOutputMaxSize].
	CheckOutputMaxSize int
	// DiscardCheckOutput keeps no output at all, until the registry is told
	// otherwise.
	DiscardCheckOutput bool
	// EnableScriptChecks allows checks that run commands from any source,
	// EnableLocalScripts only those from files.
	EnableScriptChecks bool
	EnableLocalScripts bool
	// KeepForeign leaves alone what others wrote in the catalog under this node.
	// Otherwise it is removed, as clients know it. It is reported in both cases.
	KeepForeign bool
	// CheckTLS returns what checks with TLS stand on, see [check.Options]. It may
	// be nil, and return nil.
	CheckTLS func() *tls.Config
	// CheckRan is told of each run of a check, by its kind; CheckTurned of each
	// change of a check's status, with the check as it is now. Both may be nil, are
	// called by many goroutines at once, and must not call the registry.
	CheckRan    func(kind string, status health.Status, took time.Duration)
	CheckTurned func(now *health.Check, before health.Status)
	// Blocked is told that a permission was missing for the registration or the
	// deregistration of a node, a service or a check. It may be nil.
	Blocked func(what, change string)
	// Members returns the size of the cluster, by which full syncs are spread. It
	// may be nil.
	Members func() int
	// Cluster names the cluster that this agent belongs to, and is empty while that
	// is not known. When it changes, [Registry.Moved] is to be called. It may be nil.
	Cluster func() string
	// Tokens are the agent's own. They may be nil.
	Tokens Tokens
	Logger *slog.Logger
}

// Registry holds the services and checks of this agent: the table has them in memory, the
// store on disk, the runners carry the checks out, and the syncer keeps the catalog true.
// Its methods may be called at once from many goroutines.
type Registry struct {
	*table
	*syncer
	cfg     Config
	store   *store
	runners runners

	// change is held for writing while services and checks come and go, and for
	// reading while a TTL check is updated: no runner is stopped meanwhile. It is
	// taken before the table's lock, never after.
	change sync.RWMutex
	loaded bool // persisted definitions have been read
}

// New returns a registry that holds nothing yet; see [Registry.Load].
func New(cfg Config) (*Registry, error) {
	if cfg.Tokens == nil {
		cfg.Tokens = noTokens{}
	}
	store, err := openStore(cfg.DataDir, cfg.Logger)
	if err != nil {
		return nil, err
	}
	r := &Registry{cfg: cfg, store: store, table: newTable(&cfg)}
	r.syncer = newSyncer(&r.cfg, r.table)
	r.runners.cfg, r.runners.table, r.runners.store = &r.cfg, r.table, store
	r.runners.discard.Store(cfg.DiscardCheckOutput)
	return r, nil
}

// DiscardCheckOutput says whether the output of checks is kept from their next
// run on.
func (r *Registry) DiscardCheckOutput(discard bool) { r.runners.discard.Store(discard) }

// Run carries out the checks and keeps the catalog true until ctx ends. Then it
// stops every check and waits for what is under way.
func (r *Registry) Run(ctx context.Context, cat Catalog) error {
	r.change.Lock()
	r.runners.begin(cat)
	r.change.Unlock()
	var parts sync.WaitGroup
	parts.Go(func() { r.syncer.run(ctx, cat) })
	parts.Go(func() { r.sweepLoop(ctx) })
	parts.Wait()
	r.change.Lock()
	defer r.change.Unlock()
	r.runners.end()
	return nil
}

// commit makes the change that prepare plans, and waits a little for the catalog to know
// of it.
func (r *Registry) commit(ctx context.Context, by mvcc.Origin, prepare func(*plan) error) error {
	changed, err := r.prepareAndCarryOut(by, prepare)
	if changed && err == nil {
		r.syncer.await(ctx)
	}
	return err
}

// prepareAndCarryOut does so, and reports whether there was anything to change.
func (r *Registry) prepareAndCarryOut(by mvcc.Origin, prepare func(*plan) error) (changed bool, err error) {
	r.change.Lock()
	defer r.change.Unlock()
	p := r.newPlan(by)
	if err := prepare(p); err != nil || p.isEmpty() {
		return false, err
	}
	return true, r.carryOut(p)
}

// newPlan begins a change. The change lock is held until it is carried out.
func (r *Registry) newPlan(by mvcc.Origin) *plan {
	return &plan{cfg: &r.cfg, table: r.table, store: r.store, by: by, services: map[string]*service{}, checks: map[string]*localCheck{}}
}

// carryOut makes a plan true: on disk first, so that what was confirmed is not
// lost, then in memory in one step, so that nobody sees half of it.
func (r *Registry) carryOut(p *plan) error {
	if err := p.checkLimits(); err != nil {
		return err
	}
	if err := r.store.apply(&p.files); err != nil {
		return err
	}
	for _, id := range p.goneChecks {
		r.runners.stop(id)
	}
	for id, c := range p.checks {
		if old := r.checks[id]; old != nil && !handOver(old, c, p.reload) {
			r.runners.stop(id)
		}
	}
	r.table.swap(p)
	for _, id := range p.goneChecks {
		r.store.forgetState(id)
	}
	for id, c := range p.checks {
		r.runners.start(c, 0)
		if !p.reload && c.def.Kind() == check.TTL && r.table.Check(id).Status != health.Critical {
			r.runners.keepState(id) // its status holds from now on, also across a restart
		}
	}
	nudge(r.table.due)
	return nil
}

// sweepLoop removes instances that have been critical for too long.
func (r *Registry) sweepLoop(ctx context.Context) {
	tick := time.NewTicker(SweepInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			r.sweep()
		}
	}
}

func (r *Registry) sweep() {
	r.change.Lock()
	defer r.change.Unlock()
	for service, id := range r.table.criticalTooLong() {
		r.cfg.Logger.Warn(logReaped, "service", service, "check", id)
		p := r.newPlan(mvcc.Origin{Node: r.cfg.Node.Name, Endpoint: sweepOrigin})
		p.removeService(service)
		if err := r.carryOut(p); err != nil {
			r.cfg.Logger.Error(logReapFailed, "service", service, "error", err)
		}
	}
}
