package doctor

import (
	"cmp"
	"fmt"
	"time"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv"
)

// checkChurn adds notes about clients that write very often, instances that keep changing, and lost
// locks. It does nothing unless the caller may read all data, because the records identify other
// clients and the data that they wrote.
func (f *findings) checkChurn(records []state.Record, now time.Time) {
	if !f.readsAll() {
		return
	}
	writes, rows, events := map[mvcc.Origin]int{}, map[mvcc.Origin]string{}, map[churn]int{}
	for _, r := range records {
		if now.Sub(time.UnixMilli(r.View.At)) > churnWindow {
			continue
		}
		r.Origin.Address = hostOf(r.Origin.Address)
		writes[r.Origin]++
		for _, c := range r.Changes {
			if e, ok := c.After.(*kv.Entry); ok {
				rows[r.Origin] = e.Key
			}
			if event := churnOf(c, r); event.minCount > 0 {
				events[event]++
			}
		}
	}
	for o, count := range writes {
		if count < manyWrites {
			continue
		}
		what := o.Endpoint
		if key := rows[o]; key != "" {
			what += fmt.Sprintf(", last to the key %q", shorten(key))
		}
		f.note(checkLimit, "Heavy write load: %s made at least %d writes through %s within %v (%s). Slow it down, or set limits.request_limits.",
			cmp.Or(o.Address, "a client or the agent"), count, o.Node, churnWindow, what)
	}
	for e, count := range events {
		if count >= e.minCount {
			f.note(e.check, "%s (changes within %v: %d). %s", e.text, churnWindow, count, e.fix)
		}
	}
}

// churn describes a suspicious change to the state, and the note about it. The note is added only
// if the change occurs often enough within churnWindow; minCount is that threshold.
type churn struct {
	minCount         int
	check, text, fix string
}

func churnOf(c mvcc.Change, r state.Record) churn {
	switch before := c.Before.(type) {
	case *catalog.Service:
		name := fmt.Sprintf("Instance %q on %s", shorten(before.ID), before.Node)
		// Skip instances on shared nodes. Their replacements are stored in the state, and
		// checkSharedInstances reports them.
		if after, ok := c.After.(*catalog.Service); ok && !r.View.Shared.Has(after.Node) && (after.Address != before.Address || after.Port != before.Port || after.Name != before.Name) {
			return churn{1, checkRegistration, name + " was replaced by a registration with the same ID and another name, address or port", "If these are different processes, give each its own ID."}
		}
		return churn{minFlaps, checkRegistration, name + " keeps being changed or deregistered", "Look for an application that restarts, or for two programs that manage it."}
	case *kv.Entry:
		if after, _ := c.After.(*kv.Entry); before.Session != "" && (after == nil || after.Session == "") && r.Origin.Address == "" {
			return churn{1, checkSession, fmt.Sprintf("The lock on %q was lost with its session", shorten(before.Key)), "Renew sessions well within their TTL, and keep their checks passing."}
		}
	}
	return churn{}
}

// checkElections adds a note if the leader has changed frequently. This is not a warning, because a
// rolling restart also causes several elections.
func (f *findings) checkElections(reports []Report) {
	var winners []string
	count := 0
	for _, r := range reports {
		if r.Elections > 0 {
			winners, count = append(winners, r.Node), count+r.Elections
		}
	}
	if count >= minFlaps {
		f.note(checkQuorum, "The leadership is unstable: %s won %d recent elections. Check the servers' disks, CPU time and network, or raise performance.raft_multiplier.", nameList(winners), count)
	}
}
