package doctor

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health/overview"
	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/text/shell"
)

// removalsIn returns the services and tags that have lost their last instance.
func removalsIn(v *state.View) []overview.Removal {
	return slices.Concat(v.Removals(), v.TagRemovals(0))
}

// KeepRemovals persists a server's list of the services and tags that have lost their last
// instance, which Raft snapshots do not contain. It loads the list from the data directory, and
// then saves it periodically until ctx is done. The list is used only for diagnosis, so a failed
// save is just logged and retried.
//
// The list is separate from the history of recent writes, because a busy cluster evicts records
// from that history within minutes. It is saved in the file removed-services, every 30 seconds and
// when the server stops.
func (d *Doctor) KeepRemovals(ctx context.Context) error {
	dir, machine := d.Surveyor.Prober.Dir, d.Inspector.Machine
	saved := dir.Removals()
	if list := []overview.Removal{}; json.Unmarshal(saved, &list) == nil {
		machine.History().Remember(list)
	}
	for running, failing := true, false; running; {
		running = backoff.Sleep(ctx, missInterval)
		list := removalsIn(machine.View())
		text, _ := json.Marshal(list) // strings and numbers always encode
		if len(list)+len(saved) == 0 || bytes.Equal(text, saved) {
			continue
		}
		err := dir.StoreRemovals(text)
		if err == nil {
			saved = text
		} else if !failing {
			d.Logger.Warn("cannot save the removed services, so this server may forget them in a restart", "error", err)
		}
		failing = err != nil
	}
	return nil
}

// ShareRemovals sends this server's list of the services and tags that have lost their last
// instance to the other servers, until ctx is done. A server that starts from the leader's snapshot
// would otherwise not know them. A server that joins gets the list immediately, and all servers get
// it every missInterval.
func (d *Doctor) ShareRemovals(ctx context.Context) error {
	s := d.Surveyor
	changed, cancel := s.Members.Subscribe()
	defer cancel()
	tick := time.NewTicker(missInterval)
	defer tick.Stop()
	var calls sync.WaitGroup
	defer calls.Wait()
	// informed holds the servers that already have the list, by ID. The value is the server's
	// Member.Since, which changes if the server rejoins.
	informed := map[string]time.Time{}
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
			clear(informed)
		case <-changed:
		}
		list := sync.OnceValue(func() []overview.Removal { return fitIntoReport(removalsIn(d.Inspector.Machine.View())) })
		for _, m := range s.Members.Servers() {
			if since, known := informed[m.ID]; m.Status != gossip.Alive || m.ID == s.Members.ID || (known && since.Equal(m.Since)) {
				continue
			}
			informed[m.ID] = m.Since
			if len(list()) > 0 {
				calls.Go(func() { s.sendUnsolicited(ctx, m.ID, Report{Removals: list()}) })
			}
		}
	}
}

// fitIntoReport returns as many removals as fit into a report: first the lost services, and otherwise the newest.
func fitIntoReport(all []overview.Removal) []overview.Removal {
	slices.SortStableFunc(all, overview.MostRelevantAt(time.Now().UnixMilli()))
	return firstWithin(all, maxRemovalsBytes)
}

// isOutage reports whether a removal counts as an outage if clients still look the service up. An
// outage is an error instead of a warning, and counts as a service that is down. The service's last
// instance must have been failing when it was removed, because any other absence may be intended.
func isOutage(r overview.Removal) bool { return r.Failed && r.Tag == "" }

// checkRemovals reports the services and tags that have lost their last instance, but that clients
// still look up.
//
// It also reports a service whose last instance disappeared when its agent left the cluster, even
// without lookups. That agent may have failed to restart, which gossip cannot distinguish from an
// intended removal.
func (f *findings) checkRemovals(removals []overview.Removal, members []gossip.Member, s results) {
	left := map[string]bool{}
	for _, m := range absentMembers(members) {
		left[strings.ToLower(m.Name)] = m.Status == gossip.Left && time.Since(m.Since) < leftWindow
	}
	callers, early := s.callersOf(removals)
	for _, r := range removals {
		agentLeft := r.NodeGone && left[strings.ToLower(r.Node)]
		if (callers[r] == nil && !early[r] && !agentLeft) || !f.sees(acl.Node, r.Node) || !f.sees(acl.Service, r.Service) {
			continue
		}
		out, name := apitype.Finding{Node: r.Node, Service: r.Service, Command: "muster why " + shell.Operand(r.Service)}, "Service "+r.Service
		if r.Tag != "" {
			name = fmt.Sprintf("The tag %q of service %s", r.Tag, r.Service)
		}
		switch nodes := slices.DeleteFunc(callers[r], func(node string) bool { return !f.sees(acl.Node, node) }); {
		case len(nodes) > 0 && isOutage(r):
			out.Summary = fmt.Sprintf("%s has lost its last instance, on %s, after a failure, but clients still look it up at %s.", name, r.Node, nameList(nodes))
			out.Kind, out.Severity = kindServiceMissing.code, failure
			out.Fix = "Repair the instance and register it again, or start another. " + acknowledgeFix(r.Service, "")
			f.add(out)
		case len(nodes) > 0:
			out.Summary = fmt.Sprintf("%s has lost its last instance, on %s, but clients still look it up at %s. %s", name, r.Node, nameList(nodes), ifIntended)
			out.Kind, out.Fix = kindServiceMissing.code, "Start an instance, or remove the service from those clients. "+acknowledgeFix(r.Service, "")
			if r.Tag != "" {
				out.Kind, out.Fix = kindTagMissing.code, "Give an instance the tag, or remove it from those clients. "+acknowledgeFix(r.Service, r.Tag)
			}
			f.add(out)
		case agentLeft:
			out.Summary = fmt.Sprintf("%s has had no instance since the agent of %s left the cluster.", name, r.Node)
			out.Kind, out.Command, out.Fix = kindServiceVanished.code, hostDoctorCommand, "Find out why that agent has not returned. If it is retired, remove it with: "+prune(r.Node)
			f.add(out)
		case early[r] && r.Tag == "":
			f.skipForNow(checkService, justLost, name)
		case early[r]:
			f.note(checkService, justLost, name)
		}
	}
}

const (
	ifIntended = "If that is intended, a traffic rule with weight 0 ends this warning."
	justLost   = "%s has just lost its last instance, and its clients have not stopped looking it up."
)

// acknowledgeFix returns a sentence that tells the operator how to declare that a service, or one
// of its tags, is meant to have no instance. Without that declaration, a service that was scaled to
// zero causes a false alarm for as long as a load balancer keeps resolving it.
func acknowledgeFix(service, tag string) string {
	action, selector := "remove its other traffic rules, and set this one", "-all" // other rules take precedence over -all
	if tag != "" {
		action, selector = "set this rule", "-tag="+shell.Quote(tag)
	}
	return fmt.Sprintf("If it is meant to have no instance, %s until it needs traffic again: muster traffic set %s -weight=0 %s", action, selector, shell.Operand(service))
}

// checkRepeatedRemovals adds a note for each service that repeatedly loses its last instance while
// clients look it up, as in a crash loop. checkRemovals can miss such a service, because each
// absence can be shorter than the grace period for lookups.
func (f *findings) checkRepeatedRemovals(records []state.Record, s results) {
	polled := map[serviceKey]bool{}
	for _, report := range s.reports {
		for key, age := range report.Missed {
			polled[key] = polled[key] || age < missInterval
		}
	}
	losses := map[string]int{}
	for _, r := range records {
		lost := map[string]bool{}
		for _, c := range r.Changes {
			if old, ok := c.Before.(*catalog.Service); ok && c.After == nil && !lost[old.Name] && polled[keyOf(old.Name)] &&
				s.began.Sub(time.UnixMilli(r.View.At)) < flapWindow && !r.View.Catalog.HasInstance(old.Name, "") {
				lost[old.Name], losses[old.Name] = true, losses[old.Name]+1
			}
		}
	}
	for service, count := range losses {
		if count >= minFlaps && f.sees(acl.Service, service) {
			f.note(checkService, "Service %s has lost its last instance %d times in the last %v, as in a crash loop, and clients have found none.", service, count, flapWindow)
		}
	}
}

// callersOf matches the removals with the empty lookups in the agents' reports. callers lists, for
// each removal, the agents whose clients still look up the service or tag after the grace period.
// early contains the removals that clients are looking up, but whose grace period has not passed
// yet.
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
			case mayContinue(age):
				early[r] = true
			}
		}
	}
	return callers, early
}
