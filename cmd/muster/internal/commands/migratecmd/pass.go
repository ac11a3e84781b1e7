package migratecmd

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"sync/atomic"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/health/migration"
)

// These constants are HTTP API routes, relative to /v1.
const (
	routeKeys     = "kv/?keys&separator=/" // a short response whose index covers all keys
	routeTokens   = "acl/tokens"
	routePolicies = "acl/policies"
	routeRoles    = "acl/roles"
	routeMethods  = "acl/auth-methods"
	routeRules    = "acl/binding-rules"
	routeQueries  = "query"
	routeNodes    = "catalog/nodes"
	routeServices = "catalog/services"
	routeChecks   = "health/state/any"

	routeStep      = "operator/migration"
	routeData      = "operator/migration/data"
	routeHeartbeat = "operator/migration/heartbeat"
)

// parts is a set of the kinds of data that a pass reads and compares.
type parts uint32

const (
	partKeys parts = 1 << iota
	partObjects
	partCatalog
	partSkipped
	allParts = partKeys | partObjects | partCatalog | partSkipped
)

const errFinished permanentError = "the migration is finished: Muster owns all data, and muster migrate can no longer change it"

// migrator holds what the passes of one run share.
type migrator struct {
	options
	streams        cli.Streams
	consul, muster *client
	instances      instanceCache
	// previous holds the epoch and the member lists that the last pass saw. No blocking query
	// reports changes to them, so each pass compares them with the current values.
	previous struct {
		epoch          uint64
		consul, muster map[string]member
	}
}

// side holds the data that a pass has read from one cluster, either Consul or Muster.
type side struct {
	client *client
	cluster
	migration.Contents
	keys       []entry
	hosts      hosts
	skipped    []line
	storesACLs bool
	indexes    map[string]uint64 // the index of the last response, by route
}

// list reads a route and records its index.
func (s *side) list(ctx context.Context, route string, out any) (err error) {
	s.indexes[route], err = s.client.get(ctx, route, out)
	return err
}

// index returns the highest index that was read.
func (s *side) index() (highest uint64) {
	for _, index := range s.indexes {
		highest = max(highest, index)
	}
	return highest
}

// pass is one round of the migration: it reads Consul and Muster, compares them, and applies the
// differences.
type pass struct {
	*migrator
	parts          parts
	status         migration.Status
	source, target side
	secondary      bool   // Muster's datacenter is not the primary
	raftIndex      uint64 // Consul's Raft index, if known; first pass only
	plan
	written, total atomic.Int64 // counts of edits, for the progress display
}

func (m *migrator) newPass(parts parts) *pass {
	return &pass{migrator: m, parts: parts,
		source: side{client: m.consul, indexes: map[string]uint64{}}, target: side{client: m.muster, indexes: map[string]uint64{}}}
}

func (p *pass) has(part parts) bool { return p.parts&part != 0 }

// run executes stages in order until one fails, and shows their progress on a terminal.
func (p *pass) run(ctx context.Context, stages ...func(context.Context) error) error {
	received := func() int64 { return p.consul.connection.Received.Load() + p.muster.connection.Received.Load() }
	before := received()
	defer p.streams.Progress(func() string {
		if total := p.total.Load(); total > 0 {
			return fmt.Sprintf("Writing: %d of %d", p.written.Load(), total)
		}
		return "Reading: " + cli.ByteSize(received()-before)
	})()
	for _, stage := range stages {
		if err := stage(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (p *pass) readStatus(ctx context.Context) error {
	var contents migration.Contents
	_, err := p.muster.get(ctx, routeData, &contents)
	p.status = contents.Status
	switch status := statusOf(err); {
	case status == http.StatusNotFound || status == http.StatusOK || (err == nil && p.status.Phase == ""):
		return refuse("the target %s is not a Muster agent that supports migration; set -http-addr (CONSUL_HTTP_ADDR also selects the target)", p.muster.connection.ServerAddress())
	case p.status.Phase == migration.Finished:
		return errFinished
	}
	return err
}

// identify reads the migration status and both member lists, and checks that the two clusters are
// the right pair. It must run before any of Consul's data is read. The pass's epoch is then at
// least as old as its data, so a later Fence step makes Muster reject that data.
func (p *pass) identify(ctx context.Context) error {
	probe, cancel := ctx, func() {}
	if p.follow {
		probe, cancel = context.WithTimeout(ctx, probeTimeout)
	}
	defer cancel()
	if err := p.readStatus(probe); err != nil {
		return err
	}
	if err := p.readMembers(probe, p.status.Source.Servers); err != nil {
		return err
	}
	if p.follow && p.status.Epoch != p.previous.epoch {
		p.parts = allParts
	}
	if p.follow && !(maps.Equal(p.source.members, p.previous.consul) && maps.Equal(p.target.members, p.previous.muster)) {
		p.parts |= partCatalog
	}
	if err := p.consul.checkToken(ctx, p.source.cluster); err != nil {
		return err
	}
	if p.status.Phase == migration.None {
		return p.checkSettings(ctx)
	}
	if p.target.acls && !p.source.acls {
		return refuse("acl.enabled is no longer set in Consul, so its ACL objects cannot be read")
	}
	return nil
}

// readMembers reads the member lists of both clusters. If servers is not empty, it returns an error
// unless Consul still has at least one of those server IDs.
func (p *pass) readMembers(ctx context.Context, servers []string) (err error) {
	p.source.cluster, err = p.consul.readCluster(ctx)
	if err != nil {
		return err
	}
	p.target.cluster, err = p.muster.readCluster(ctx)
	if err != nil {
		return err
	}
	return p.source.checkSame(servers)
}

func (p *pass) readSource(ctx context.Context) error {
	s := &p.source
	if p.parts == allParts {
		p.instances = instanceCache{}
	}
	for _, r := range []struct {
		part parts
		read func(context.Context) error
	}{
		{partObjects, s.readObjects},
		{partSkipped, s.readSkipped},
		{partKeys, s.readKeys},
		{partCatalog, func(ctx context.Context) error { return s.readCatalog(ctx, &p.instances) }},
	} {
		if p.has(r.part) {
			if err := r.read(ctx); err != nil {
				return err
			}
		}
	}
	// Matching server IDs are not enough, because Consul servers that lost their data can restart
	// with the same IDs. A lower index reveals the loss.
	if was := p.status.Source.Index; p.parts == allParts && s.index() < was {
		return refuse("Consul's index decreased from %d to %d, so it is empty or has lost data; restore its snapshot and write any key, or use -finish -force", was, s.index())
	}
	return nil
}

func (p *pass) readTarget(ctx context.Context) error {
	t, route := &p.target, routeData
	if p.has(partKeys) {
		if err := t.readKeys(ctx); err != nil {
			return err
		}
	}
	if p.has(partObjects) {
		if err := p.checkReplication(ctx); err != nil {
			return err
		}
		route = withParameter(route, "objects")
	}
	if p.has(partCatalog) {
		route = withParameter(route, "catalog")
	}
	t.Contents = migration.Contents{}
	_, err := p.muster.get(ctx, route, &t.Contents)
	t.hosts = hostsOf(&t.Contents)
	t.Nodes, t.Services, t.Checks = nil, nil, nil
	return err
}

// compare reads Muster's data, compares it with Consul's, and builds the plan of the writes.
//
// Muster's rows come from a dedicated export route, because traffic policies alter the responses of
// the health routes. Keys come from the normal KV route, which streams its response.
func (p *pass) compare(ctx context.Context) error {
	if p.parts == 0 {
		return nil
	}
	if err := p.readTarget(ctx); err != nil {
		return err
	}
	// Read the members again. During the reads, hosts may have moved, or the -from address may have
	// started to reach a different cluster.
	if err := p.readMembers(ctx, p.source.servers); err != nil {
		return err
	}
	p.plan = plan{}
	if p.has(partObjects) {
		p.compareObjects()
	}
	p.compareCatalog(&p.source, &p.target)
	if p.writeBack {
		if p.source.old {
			p.target.hosts.dropNewerFields()
		}
		p.compareCatalog(&p.target, &p.source)
	}
	p.compareKeys()
	p.lines = append(p.lines, p.source.skipped...)
	if p.has(partCatalog) {
		p.previous.consul, p.previous.muster = p.source.members, p.target.members
	}
	if p.status.Phase == migration.None {
		return p.checkFirstPass()
	}
	if index := p.source.index(); index >= p.status.Floor {
		p.report(conflict, "index", "floor", fmt.Sprintf("Consul's index has overtaken %d, so watchers must be restarted when they move", p.status.Floor))
	}
	return nil
}

func (p *pass) checkFirstPass() error {
	var existing []line
	for _, e := range p.target.keys {
		existing = append(existing, line{kind: kindKey, name: e.Key})
	}
	for _, q := range p.target.Queries {
		existing = append(existing, line{kind: string(migration.Query), name: q.Name, note: "ID " + q.ID})
	}
	if len(existing) > 0 {
		return refuseFor("the target is not empty; delete these keys and prepared queries in Muster before the first pass", existing)
	}
	return refuseFor("cannot begin the migration", slices.Concat(p.rejected, p.clashes))
}

// step asks Muster to advance the migration by one step, such as a handover, and stores the
// resulting status in p.status. The request carries the epoch of the status that p last read.
func (p *pass) step(ctx context.Context, step migration.Step) error {
	step.Epoch = p.status.Epoch
	step.Source = migration.Source{Servers: p.source.servers, Index: max(p.source.index(), p.status.Source.Index)}
	return p.muster.put(ctx, routeStep, &step, &p.status)
}

// apply executes the plan. If there are no differences, it normally sends only a heartbeat, which
// adds nothing to Muster's Raft log. Operators alert on the status field LastPass, so that time
// must advance even if nothing changes. The leader keeps the heartbeat's time only in memory. After
// an election, LastPass therefore shows the last logged pass until the next heartbeat arrives.
func (p *pass) apply(ctx context.Context) error {
	if p.status.Phase == migration.None {
		if err := p.step(ctx, migration.Step{Action: migration.Begin, Index: max(p.source.index(), p.raftIndex)}); err != nil {
			return err
		}
	}
	p.previous.epoch = p.status.Epoch
	if err := p.pruneMembers(ctx); err != nil {
		return err
	}
	if err := p.importEdits(ctx); err != nil {
		return err
	}
	if err := p.writeToConsul(ctx); err != nil {
		return err
	}
	if len(p.edits) > 0 || p.status.LastPass == 0 || !slices.Equal(p.source.servers, p.status.Source.Servers) {
		return p.step(ctx, migration.Step{Action: migration.Pass})
	}
	return p.muster.put(ctx, routeHeartbeat, nil, nil)
}

// pruneMembers force-removes each moved host from the member list of its former cluster, and then
// builds the plan again.
func (p *pass) pruneMembers(ctx context.Context) error {
	if len(p.prune) == 0 {
		return nil
	}
	if err := inParallel(ctx, len(p.prune), func(ctx context.Context, i int) error { return p.prune[i].remove(ctx) }); err != nil {
		return err
	}
	if err := p.source.readCatalog(ctx, &p.instances); err != nil {
		return err
	}
	return p.compare(ctx)
}
