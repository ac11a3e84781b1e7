package api

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/overview"
	"github.com/muster-sd/muster/health/verdict"
	"github.com/muster-sd/muster/kv/mvcc"
)

// The values of a [Member] that the overview needs.
const (
	memberAlive  = 1
	memberFailed = 4
	roleOfServer = "consul"
)

type overviewResponse struct {
	Datacenter         string
	KnownLeader        bool
	LastContactSeconds int
	// Held counts the instances that this agent holds because the servers have lost them.
	Held int `json:",omitempty"`
	// Limited is set if the servers are too old to report causes and changes.
	Restricted, Limited bool
	Servers, Clients    overview.Agents
	Totals              overview.Totals
	Causes              []overviewCause
	Services            []overview.Service
	Changes             []overviewChange
	Removed             []overviewRemoval      `json:",omitempty"`
	AbsentDrains        []overview.AbsentDrain `json:",omitempty"`
	HistoryBegins       *time.Time
	Verdict             *verdict.Verdict `json:",omitempty"`
}

type overviewCause struct {
	overview.Cause
	Since, Latest *time.Time
}

type overviewRemoval struct {
	overview.Removal
	Time *time.Time
}

type overviewChange struct {
	Time *time.Time
	overview.Change
}

// healthOverview shows what needs attention in a datacenter.
func healthOverview(c *call) (any, error) {
	o, err := c.readOptions()
	if err != nil {
		return nil, err
	}
	q := &overview.Query{All: c.has("all"), OnlyPassing: c.h.OnlyPassing != nil && c.h.OnlyPassing()}
	report, meta, err := readDespiteOutage[*overview.Report](c, c.h.Store, o, q)
	limited := mvcc.CodeOf(err) == mvcc.Invalid && !o.Past.Asked() // every such query is valid, unless its type is unknown
	if mvcc.CodeOf(err) == mvcc.Invalid && !limited {
		return nil, badRequest("%s", err.Error()) // a time in the future
	}
	if limited {
		var summary *health.Summary
		if summary, meta, err = readDespiteOutage[*health.Summary](c, c.h.Store, o, &health.SummaryQuery{}); err == nil {
			report = overview.FromSummary(q, summary)
			report.Restricted = meta.Filtered
		}
	}
	if err != nil {
		return nil, invalidAs400(err)
	}
	var now int64 // a report of the past is as of its last write
	if !o.Past.Asked() {
		now = time.Now().UnixMilli()
	}
	out := newOverviewResponse(report.At(now))
	out.Datacenter, out.Limited = cmp.Or(c.datacenter(), c.h.Config.Datacenter), limited
	out.KnownLeader, out.LastContactSeconds = meta.KnownLeader, int(meta.LastContact/time.Second)
	// Without a leader, the catalog still shows the failed servers as alive.
	if (limited || !meta.KnownLeader) && !c.isRemote() && !o.Past.Asked() {
		out.Servers, out.Clients = c.countMembers(limited || report.Restricted)
	}
	held, err := c.heldWhere(func(i HeldInstance) bool { return i.Service != "" })
	if err != nil {
		return nil, err
	}
	out.Held = len(held)
	if c.has("verdict") {
		out.Verdict = c.judgeOverview(o, out)
	}
	c.setMeta(meta, true)
	return out, nil
}

// readDespiteOutage falls back to a stale read of any age if the leader fails, unless the request rules that out.
func readDespiteOutage[R any](c *call, from Reader, o mvcc.ReadOptions, q any) (R, mvcc.Meta, error) {
	if o.Mode != mvcc.Consistent && !c.has("leader") && !o.Past.Asked() {
		if !c.has("max_stale") {
			o.MaxStale = 0
		}
		// The outage is not shared, so that a slow diagnosis does not make discovery reads stale.
		from = fallbackReader{store: from, outage: new(leaderOutage)}
	}
	return readDrainable(c, o, q, func(ctx context.Context, o mvcc.ReadOptions, q any) (R, mvcc.Meta, error) {
		return Read[R](ctx, from, o, q)
	})
}

// countMembers counts the agents as gossip sees them. If filtered is set, it counts those that the token may read,
// or none if the token cannot be resolved.
func (c *call) countMembers(filtered bool) (servers, clients overview.Agents) {
	servers.Failed, clients.Failed = []string{}, []string{}
	reader := new(viewer)
	if filtered {
		var err error
		if reader, err = c.viewer(); err != nil {
			return servers, clients
		}
	}
	byName := func(a, b Member) int { return cmp.Compare(a.Name, b.Name) }
	for _, m := range slices.SortedFunc(slices.Values(c.h.Agent.Members()), byName) {
		switch {
		case (m.Status != memberAlive && m.Status != memberFailed) || !reader.canRead(acl.Node, m.Name):
		case m.Tags["role"] == roleOfServer:
			servers.Add(m.Name, m.Status == memberAlive)
		default:
			clients.Add(m.Name, m.Status == memberAlive)
		}
	}
	return servers, clients
}

func newOverviewResponse(r *overview.Report) *overviewResponse {
	out := &overviewResponse{
		Restricted: r.Restricted, Servers: r.Servers, Clients: r.Clients, Totals: r.Totals, Services: r.Services, AbsentDrains: r.AbsentDrains,
		Causes: make([]overviewCause, len(r.Causes)), Changes: make([]overviewChange, len(r.Changes)), HistoryBegins: timeIfKnown(r.HistoryBegins),
	}
	for i, cause := range r.Causes {
		out.Causes[i] = overviewCause{cause, timeIfKnown(cause.Since), timeIfKnown(cause.Latest)}
	}
	for _, gone := range r.Removed {
		out.Removed = append(out.Removed, overviewRemoval{gone, timeIfKnown(gone.Time)})
	}
	for i, change := range r.Changes {
		out.Changes[i] = overviewChange{timeIfKnown(change.Time), change}
	}
	return out
}

func timeIfKnown(millis int64) *time.Time {
	if millis == 0 {
		return nil
	}
	return new(time.UnixMilli(millis).UTC())
}
