package doctor

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/muster-sd/muster/agent/backoff"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/api"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health/overview"
)

// removalsIn returns the services and tags that have lost their last instance.
func removalsIn(v *state.View) []overview.Removal {
	return slices.Concat(v.Removals(), v.TagRemovals())
}

// KeepRemovals restores a server's removals, which Raft snapshots lack, and saves them until ctx is done. They serve
// only diagnosis, so a failure is retried and not reported.
func (d *Doctor) KeepRemovals(ctx context.Context) error {
	dir, machine := d.Surveyor.Prober.Dir, d.Inspector.Machine
	saved := dir.Removals()
	if list := []overview.Removal{}; json.Unmarshal(saved, &list) == nil {
		machine.History().Remember(list)
	}
	for running := true; running; {
		running = backoff.Sleep(ctx, missInterval)
		list := removalsIn(machine.View())
		text, _ := json.Marshal(list) // strings and numbers always encode
		if len(list)+len(saved) > 0 && !bytes.Equal(text, saved) && dir.StoreRemovals(text) == nil {
			saved = text
		}
	}
	return nil
}

// checkRemovals reports the services and tags without instances that clients still look up, and the services whose last
// instance went with a node that has left. An agent that cannot start again looks like a retired one.
func (f *findings) checkRemovals(removals []overview.Removal, members []gossip.Member, s results) {
	left := map[string]bool{}
	for _, m := range absentees(members) {
		left[strings.ToLower(m.Name)] = m.Status == gossip.Left && time.Since(m.Since) < leftWindow
	}
	callers, early := s.callersOf(removals)
	for _, r := range removals {
		agentLeft := r.NodeGone && left[strings.ToLower(r.Node)]
		if callers[r] == nil && !early[r] && !agentLeft || !f.sees(acl.Node, r.Node) || !f.sees(acl.Service, r.Service) {
			continue
		}
		out, name := api.Finding{Node: r.Node, Service: r.Service, Command: "muster why " + operand(r.Service)}, "Service "+r.Service
		if r.Tag != "" {
			name = fmt.Sprintf("The tag %q of service %s", r.Tag, r.Service)
		}
		switch nodes := slices.DeleteFunc(callers[r], func(node string) bool { return !f.sees(acl.Node, node) }); {
		case len(nodes) > 0:
			out.Summary = fmt.Sprintf("%s has lost its last instance, on %s, but clients still look it up at %s.", name, r.Node, nameList(nodes))
			out.Kind, out.Fix = kindServiceMissing.code, "Start an instance. If the service is retired, remove it from those clients."
			if r.Tag != "" {
				out.Kind, out.Fix = kindTagMissing.code, "Give an instance the tag. If the tag is retired, remove it from those clients."
			}
			f.add(out)
		case agentLeft:
			out.Summary = fmt.Sprintf("%s has had no instance since the agent of %s left the cluster.", name, r.Node)
			out.Kind, out.Command, out.Fix = kindServiceVanished.code, hostDoctorCommand, "Find out why that agent has not returned. If it is retired, remove it with: "+prune(r.Node)
			f.relate(out, relation{inOverview: r.Listed(s.began.UnixMilli())})
		case early[r]:
			f.skipForNow(checkService, "%s has just lost its last instance, and its clients have not stopped looking it up.", name)
		}
	}
}

// callersOf returns the agents at which clients look up each of the removed services and tags. It also returns the
// removals that are too recent to tell whether their lookups will last.
func (s results) callersOf(removals []overview.Removal) (callers map[overview.Removal][]string, early map[overview.Removal]bool) {
	removed := map[serviceKey]overview.Removal{}
	for _, r := range removals {
		removed[keyOfTag(r.Service, r.Tag)] = r
	}
	callers, early = map[overview.Removal][]string{}, map[overview.Removal]bool{}
	for node, report := range s.reports {
		for key, age := range report.Missed {
			switch r, ok := removed[key]; {
			case !ok:
			case report.Missed.wants(key, r, s.began):
				callers[r] = append(callers[r], node)
			case age <= lookupGrace || age == watchAge:
				early[r] = true
			}
		}
	}
	return callers, early
}
