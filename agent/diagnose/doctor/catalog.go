package doctor

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/muster-sd/muster/agent/diagnose/remedy"
	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/catalog/bridge"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/overview"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/internal/text/shell"
	"github.com/muster-sd/muster/kv/etcd"
	"github.com/muster-sd/muster/kv/znode"
)

// checkServices reports the services for which DNS returns no instance, and the services for which
// DNS omits some instances because their checks fail.
func (d *Doctor) checkServices(ctx context.Context, o mvcc.ReadOptions, f *findings) {
	summary, meta, err := apitype.Read[*health.Summary](ctx, d.Store, o, &health.SummaryQuery{})
	if err != nil {
		f.skip(checkService, "Services were not examined: %v.", plainTimeout(err))
		return
	}
	if meta.Filtered {
		f.skipFiltered()
	}
	if !meta.KnownLeader {
		f.skip(checkService, "Without a leader, the catalog does not show recent changes of health.")
	}
	degraded, warned := 0, 0
	for _, s := range summary.Services {
		if s.Counts.Passing > s.Drained {
			if s.Drained > s.WithDrain {
				f.note(checkService, `A traffic policy gives weight 0 to %d of the instances of %s; "muster traffic show %s" lists the rules.`, s.Drained-s.WithDrain, s.Name, shell.Operand(s.Name))
			}
			if s.Counts.Critical == 0 && (s.Counts.Warning == 0 || warned == maxNotes) {
				continue
			}
			if s.Counts.Critical == 0 {
				warned++
			} else if degraded++; degraded > maxPerCheck {
				f.skip(checkService, "Only the first %d services with failing instances were examined.", maxPerCheck)
				continue
			}
		}
		entries, meta, err := apitype.Read[[]health.Entry](ctx, d.Store, o, &health.ServiceQuery{Service: s.Name})
		if err != nil {
			f.skip(checkService, "Not all services were examined: %v.", plainTimeout(err))
			return
		}
		available := health.Distribute(entries, health.Caller{OnlyPassing: d.Running.OnlyPassing()}).First() != nil
		out := apitype.Finding{Service: s.Name, Fix: "Find the cause for each instance.", Command: "muster why " + shell.Operand(s.Name)}
		started := slices.DeleteFunc(slices.Clone(entries), func(e health.Entry) bool {
			return d.Surveyor.Now().UnixMilli() < overview.StartingUntil(&e, f.view.StartOf)
		})
		starting := len(entries) - len(started)
		failing, example, fix := failingChecks(started, d.Running.OnlyPassing())
		if s.WithDrain > 0 {
			out.Fix = `Instances are drained. When they are ready, end their drains with "muster undrain".`
		} else if s.Drained > 0 {
			out.Fix = "A traffic policy gives instances the weight 0. Correct or delete it."
		}
		out.Fix = cmp.Or(fix, out.Fix)
		lost := affectedService{service: s.Name}
		var onlyLost bool
		lost.nodes, onlyLost = failedNodes(entries, d.Running.OnlyPassing())
		if len(lost.nodes) > 0 {
			f.addAffectedService(lost)
		}
		// If only dns_config.only_passing makes the service unavailable, do not assume that the
		// health overview shows the outage. The agent that serves the overview may lack that setting.
		related := relation{lost: float64(s.Counts.Critical) / float64(max(len(entries), 1)), inOverview: available || s.Available() == 0}
		switch {
		case len(entries) == 0 || meta.Filtered: // ACLs may be hiding an available instance
			continue
		case starting > 0 && failing == 0 && (available || len(started) == 0):
			f.note(checkService, "Service %s has %d of %d instances that await their first check result.%s", s.Name, starting, len(entries), example)
			if s.Counts.Passing > s.Drained {
				degraded-- // starting services do not count toward maxPerCheck
			}
			continue
		case !available:
			out.Kind, related.lost = kindServiceDown.code, 1
			if onlyLost {
				related.effectOf = lost.nodes
			}
			out.Summary = fmt.Sprintf("Service %s has no available instance: of %d, %d critical and %d drained.", s.Name, len(entries), s.Counts.Critical, s.Drained)
		case s.FailOpen:
			out.Kind = kindFailOpen.code
			out.Summary = fmt.Sprintf("Service %s is failing open, so clients get instances that fail their checks.", s.Name)
		case failing > 0:
			out.Kind = kindServiceDegraded.code
			out.Summary = fmt.Sprintf("Service %s has %d of %d instances that fail their checks.", s.Name, failing, len(entries))
		case onlyLost:
			lost.note = fmt.Sprintf("Service %s has unavailable instances.%s", s.Name, example)
			f.addAffectedService(lost)
			if s.Counts.Passing > s.Drained {
				// Do not count this service toward maxPerCheck. Otherwise one failed host with many
				// services could use up the limit.
				degraded--
			}
			continue
		default:
			if example != "" {
				f.note(checkService, "Service %s has unavailable instances.%s", s.Name, example)
			} else if n, example, fix := failingChecks(entries, true); n > 0 {
				f.note(checkService, "Service %s has instances with warnings, which only ?passing and dns_config.only_passing exclude.%s %s", s.Name, example, fix)
			}
			continue
		}
		out.Summary += example
		if d.Running.OnlyPassing() && s.Counts.Warning > 0 {
			out.Summary += " With dns_config.only_passing, DNS omits instances with warnings."
		}
		f.relate(out, related)
	}
}

// failedNodes returns the names of the entries' nodes whose agents have failed. only is set if
// there is at least one such node, and no instance on another node fails a check.
func failedNodes(entries []health.Entry, onlyPassing bool) (nodes []string, only bool) {
	only = true
	for _, e := range entries {
		obstacles := overview.Obstacles(&e, onlyPassing)
		if slices.ContainsFunc(obstacles, func(c *health.Check) bool { return overview.KindOf(c.ID) == overview.NodeFailed }) {
			nodes = append(nodes, e.Node.Name)
		} else if len(obstacles) > 0 {
			only = false
		}
	}
	return distinct(nodes), only && nodes != nil
}

// failingChecks counts the instances whose [overview.MainObstacle] is an ordinary health check.
//
// example is a sentence that describes one such failing check, and fix is the remedy for that
// check. If the count is zero, example describes a maintenance mode or a failed node, if there is
// one.
func failingChecks(entries []health.Entry, onlyPassing bool) (failing int, example, fix string) {
	for _, e := range entries {
		switch c, kind := overview.MainObstacle(&e, onlyPassing); kind {
		case overview.Maintenance:
			example = cmp.Or(example, fmt.Sprintf(` On %s, maintenance mode is on; "muster maint -disable -service=%s" at an agent of that node ends it.`, e.Node.Name, shell.Quote(c.ServiceID)))
		case overview.NodeMaintenance:
			example = cmp.Or(example, fmt.Sprintf(` On %s, maintenance mode is on; "muster maint -disable" there ends it.`, e.Node.Name))
		case overview.NodeFailed:
			example = cmp.Or(example, fmt.Sprintf(" The agent of %s has failed.", e.Node.Name))
		case overview.Check, overview.NodeCheck:
			example = fmt.Sprintf(" On %s, check %q is %s: %s.", e.Node.Name, c.ID, c.Status.Phrase(), cmp.Or(shorten(c.Output), "it has reported no output"))
			if kind == overview.NodeCheck {
				example += " It has no service_id, so it applies to all services of the node."
			}
			hasAgent := slices.ContainsFunc(e.Checks, func(c *health.Check) bool { return c.ID == health.SerfHealth })
			failing, fix = failing+1, remedy.Of(&remedy.Check{Check: *c, HasAgent: hasAgent})
		}
	}
	return failing, example, fix
}

// checkBridges reports the bridges that are frozen or skip entries, and therefore leave the catalog
// out of date. It returns the catalog node names of all bridges, including healthy ones.
func (d *Doctor) checkBridges(ctx context.Context, o mvcc.ReadOptions, f *findings) map[string]bool {
	nodes := map[string]bool{}
	bridges, _, err := apitype.Read[[]bridge.Info](ctx, d.Store, o, &bridge.List{})
	if err != nil {
		f.skip(checkBridge, "Bridges were not examined: %v.", plainTimeout(err))
	}
	for _, info := range bridges {
		b := info.Bridge
		nodes[b.NodeName()] = true
		out := apitype.Finding{Kind: kindBridgeSkips.code, Node: b.NodeName(), Command: "muster bridge read " + shell.Operand(b.Name)}
		switch {
		case b.Status.Frozen != "":
			out.Kind, out.Summary = kindBridgeFrozen.code, fmt.Sprintf("Bridge %s is frozen: %s.", b.Name, b.Status.Frozen)
			out.Fix = `Remove the cause, or correct the definition with "muster bridge set". The bridge then resumes by itself.`
		case b.Status.SkippedCount > 0:
			out.Summary = fmt.Sprintf("Bridge %s skips invalid entries: %d.", b.Name, b.Status.SkippedCount)
			out.Fix = "List the entries, and correct them at their source."
		default:
			continue
		}
		f.add(out)
	}
	return nodes
}

// checkQuotas reports the etcd and ZooKeeper stores if they are nearly full.
func (d *Doctor) checkQuotas(ctx context.Context, o mvcc.ReadOptions, f *findings) {
	check := func(title, name string, used, quota int64) {
		if severity, ok := fullness(used, quota); ok {
			f.add(apitype.Finding{Severity: severity, Kind: kindQuota.code,
				Summary: fmt.Sprintf("The %s store takes %d bytes, and its quota is %d.", title, used, quota),
				Fix:     fmt.Sprintf("Raise %s.quota_bytes on all servers and restart them, or delete data. %s %s", name, snapshotFirst, oneAtATime), Command: "muster " + name + " status"})
		}
	}
	if s, _, err := apitype.Read[*etcd.Status](ctx, d.Store, o, &etcd.StatusQuery{}); err != nil {
		f.skip(checkQuota, "The etcd store was not examined: %v.", plainTimeout(err))
	} else {
		check("etcd", "etcd", s.Bytes, s.Quota)
		if _, full := fullness(s.Bytes, s.Quota); full && s.Versions > 2*s.Keys {
			f.note(checkQuota, `The etcd store keeps %d versions of %d keys. "etcdctl compact %d" frees the old ones.`, s.Versions, s.Keys, s.Revision)
		}
		for _, alarm := range s.Alarms {
			f.add(apitype.Finding{Kind: kindAlarm.code,
				Summary: fmt.Sprintf("A client has raised the %v alarm of the etcd store.", alarm.Type),
				Fix:     "Clear it once its cause is removed.", Command: "etcdctl alarm disarm"})
		}
	}
	if s, _, err := apitype.Read[*znode.Status](ctx, d.Store, o, &znode.StatusQuery{}); err != nil {
		f.skip(checkQuota, "The ZooKeeper store was not examined: %v.", plainTimeout(err))
	} else {
		check("ZooKeeper", "zookeeper", s.Bytes, s.Quota)
	}
}
