package migratecmd

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/muster-sd/muster/health/migration"
)

// runOnce runs a single pass. Depending on the flags, the pass is a dry run, a plain copy, a
// -handover or a -finish.
func (m *migrator) runOnce(ctx context.Context) error {
	p := m.newPass(allParts)
	last := p.apply
	switch {
	case m.dryRun:
		last = func(context.Context) error { return nil }
	case m.finish || m.handover != "":
		last = p.takeOver
	}
	if err := p.run(ctx, p.identify, p.readSource, p.compare, last); err != nil {
		return err
	}
	printLines(m.streams.Out, p.lines)
	p.warnStranded()
	p.printWarnings(m.streams.Err)
	switch {
	case m.dryRun:
		fmt.Fprintln(m.streams.Err, "Dry run: nothing was written.")
	case m.finish:
		return p.reportFinished()
	case m.handover != "":
		p.printHandedOver()
	}
	return nil
}

// reportFinished prints the outcome of -finish. It returns [exitDifferent] if conflicts remain, so
// that a script does not go on to stop Consul.
func (p *pass) reportFinished() error {
	conflicts := 0
	for _, l := range p.lines {
		if l.verb == conflict {
			conflicts++
		}
	}
	if conflicts == 0 {
		fmt.Fprintln(p.streams.Err, "The migration is finished. Muster owns all data, and Consul can be stopped.")
		return nil
	}
	fmt.Fprintf(p.streams.Err, "The migration is finished.\nWarning: unresolved conflicts: %d. "+
		"Review them, and copy any data that you need before you stop Consul.\n", conflicts)
	return exitDifferent
}

func (p *pass) printHandedOver() {
	keys := 0
	for _, e := range p.source.keys {
		if strings.HasPrefix(e.Key, p.handover) {
			keys++
		}
	}
	fmt.Fprintf(p.streams.Err, "Muster owns the keys with the prefix %q. Matching keys in Consul: %d.\n", p.handover, keys)
	if keys == 0 {
		fmt.Fprintln(p.streams.Err, `Warning: no key in Consul has this prefix. A leading "/" and "*" are matched literally. `+
			"If the prefix is mistyped, repeat the command with -undo.")
	}
}

// takeOver applies a final pass, and then makes Muster the owner of the -handover prefix or, with
// -finish, of all data.
func (p *pass) takeOver(ctx context.Context) error {
	if err := p.checkTakeOver(); err != nil {
		return err
	}
	// A concurrent -follow may still be about to import older data. The Fence step starts a new
	// epoch, so Muster rejects those imports from now on. Comparing again then finds anything that
	// -follow imported before the fence.
	if p.status.Phase == migration.Copying {
		if err := p.step(ctx, migration.Step{Action: migration.Fence}); err != nil {
			return err
		}
		if err := p.compare(ctx); err != nil {
			return err
		}
	}
	if err := p.apply(ctx); err != nil {
		return err
	}
	if !p.finish {
		return p.step(ctx, migration.Step{Action: migration.Handover, Prefix: p.handover, Index: p.source.indexes[routeKeys]})
	}
	if err := p.checkDNS(ctx); err != nil {
		return err
	}
	p.warnKeysOnlyInMuster()
	p.reportAgentCopies()
	return p.step(ctx, migration.Step{Action: migration.Finish})
}

// checkTakeOver returns an error if Consul still uses the data that Muster is about to own, or if
// some of that data cannot be copied. For -finish, that includes any live Consul client agent, and
// any instance on a live Consul server, because -finish deletes the nodes that were copied from
// Consul's agents.
func (p *pass) checkTakeOver() error {
	obstacles := p.source.locks(p.handover)
	for _, l := range p.rejected {
		if p.finish || (l.kind == kindKey && strings.HasPrefix(l.name, p.handover)) {
			obstacles = append(obstacles, l)
		}
	}
	if !p.finish {
		return refuseFor(fmt.Sprintf("cannot hand over %q", p.handover), obstacles)
	}
	for _, name := range slices.Sorted(maps.Keys(p.source.members)) {
		if m := p.source.members[name]; m.live() && !m.isServer() {
			obstacles = append(obstacles, line{conflict, kindNode, m.Name, "a live client agent in Consul"})
		}
	}
	return refuseFor("cannot finish the migration", append(obstacles, p.stranded()...))
}

func (m *migrator) forceFinish(ctx context.Context) error {
	p := m.newPass(0)
	if err := p.readStatus(ctx); err != nil {
		return err
	}
	if err := p.step(ctx, migration.Step{Action: migration.ForceFinish}); err != nil {
		return err
	}
	fmt.Fprintln(m.streams.Err, "The migration is finished, and Muster owns all data. Copies of Consul's agents keep their last health; "+
		"list them with: muster catalog nodes -node-meta=muster-mirror=consul")
	return nil
}

// runUndo implements -undo: it makes Consul the owner of a handed-over key prefix again.
func (m *migrator) runUndo(ctx context.Context) error {
	p := m.newPass(partKeys)
	if err := p.run(ctx, p.identify, p.readSource, p.readTarget); err != nil {
		return err
	}
	if err := p.status.CheckUndo(m.handover); err != nil {
		return err
	}
	obstacles := p.target.locks(m.handover)
	pairKeys(p.source.keys, p.target.keys, func(name string, from, to *entry) {
		if strings.HasPrefix(name, m.handover) && (from == nil || to == nil || !from.sameValue(to)) {
			obstacles = append(obstacles, line{conflict, kindKey, name, "differs between Consul and Muster"})
		}
	})
	if err := refuseFor(fmt.Sprintf("cannot undo the handover of %q", m.handover), obstacles); err != nil {
		return err
	}
	if err := p.step(ctx, migration.Step{Action: migration.Undo, Prefix: m.handover, Index: p.target.indexes[routeKeys]}); err != nil {
		return err
	}
	fmt.Fprintf(m.streams.Err, "Consul owns the keys with the prefix %q again.\n", m.handover)
	return nil
}
