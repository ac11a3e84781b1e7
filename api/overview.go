package api

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health/overview"
	"github.com/muster-sd/muster/health/verdict"
	"github.com/muster-sd/muster/internal/mvcc"
)

// The values of [Member.Status], and of a member's "role" tag, that the overview compares.
const (
	memberAlive  = 1
	memberFailed = 4
	roleOfServer = "consul"
)

// healthOverview returns a summary of the problems that need attention in a datacenter.
func healthOverview(c *call) (any, error) {
	o, err := c.readOptions()
	if err != nil {
		return nil, err
	}
	q := &overview.Query{All: c.has("all"), OnlyPassing: c.h.Settings.OnlyPassing()}
	report, meta, err := readDespiteOutage[*overview.Report](c, c.h.Store, o, q)
	if mvcc.CodeOf(err) == mvcc.Invalid {
		return nil, badRequest("%s", err.Error()) // the at parameter names a future time
	}
	if err != nil {
		return nil, err
	}
	// For a point-in-time read, leave now at zero. The report then describes the time of the last
	// write in that past state, instead of the present.
	var now int64
	if !o.AsOf.Asked() {
		now = time.Now().UnixMilli()
	}
	out := newOverviewResponse(report.At(now))
	out.Datacenter = cmp.Or(c.datacenter(), c.h.Config.Datacenter)
	out.KnownLeader, out.LastContactSeconds = meta.KnownLeader, int(meta.LastContact/time.Second)
	// Without a leader, the catalog still shows failed servers as alive, so count the agents from gossip.
	if !meta.KnownLeader && !c.isRemote() && !o.AsOf.Asked() {
		out.Servers, out.Clients = c.countMembers(report.Restricted)
	}
	held, err := c.heldWhere(func(i apitype.HeldInstance) bool { return i.Service != "" })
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

// judgeOverview returns the verdict on a datacenter's health. It combines the overview r with the
// doctor's recent examination, which all callers share.
func (c *call) judgeOverview(o mvcc.ReadOptions, r *apitype.Overview) *verdict.Result {
	if o.AsOf.Asked() {
		return r.Judge(nil, "that is possible only for the present")
	}
	d, err := c.h.Doctor.Examine(c.r.Context(), mvcc.ReadOptions{Token: o.Token, Datacenter: o.Datacenter}, apitype.Examination{Recent: true})
	switch {
	case mvcc.CodeOf(err) == mvcc.Denied:
		return r.Judge(nil, apitype.ExaminationDenied)
	case err != nil:
		return r.Judge(nil, err.Error())
	}
	return r.Judge(&d, "")
}

// readDespiteOutage runs a query, and falls back to a stale read if the leader fails. The stale
// result may have any age, unless the request has max_stale. There is no fallback for a request
// with ?consistent or ?leader, or for a point-in-time read.
func readDespiteOutage[R any](c *call, from apitype.Reader, o mvcc.ReadOptions, q any) (R, mvcc.Meta, error) {
	if o.Mode != mvcc.Consistent && !c.has("leader") && !o.AsOf.Asked() {
		if !c.has("max_stale") {
			o.MaxStale = 0
		}
		// Use a separate leaderOutage. With the handler's shared one, a slow diagnostic query would
		// make discovery reads skip the leader too.
		from = fallbackReader{store: from, outage: new(leaderOutage)}
	}
	return readDrainable(c, o, q, func(ctx context.Context, o mvcc.ReadOptions, q any) (R, mvcc.Meta, error) {
		return apitype.Read[R](ctx, from, o, q)
	})
}

// countMembers counts the alive and failed agents in the gossip pool. If filtered is true, it
// counts only the agents whose nodes the caller may read, and none if the caller's token cannot be
// resolved.
func (c *call) countMembers(filtered bool) (servers, clients overview.Agents) {
	servers.Failed, clients.Failed = []string{}, []string{}
	reader := new(viewer)
	if filtered {
		var err error
		if reader, err = c.viewer(); err != nil {
			return servers, clients
		}
	}
	byName := func(a, b apitype.Member) int { return cmp.Compare(a.Name, b.Name) }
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

func newOverviewResponse(r *overview.Report) *apitype.Overview {
	out := &apitype.Overview{
		Restricted: r.Restricted, Servers: r.Servers, Clients: r.Clients, Totals: r.Totals, Services: r.Services, AbsentDrains: r.AbsentDrains,
		Causes: make([]apitype.OverviewCause, len(r.Causes)), Changes: make([]apitype.OverviewChange, len(r.Changes)), HistoryBegins: timeIfKnown(r.HistoryBegins),
	}
	for i, cause := range r.Causes {
		out.Causes[i] = apitype.OverviewCause{Cause: cause, Since: timeIfKnown(cause.Since), Latest: timeIfKnown(cause.Latest)}
	}
	for _, gone := range r.Removed {
		out.Removed = append(out.Removed, apitype.OverviewRemoval{Removal: gone, Time: timeIfKnown(gone.Time)})
	}
	for i, change := range r.Changes {
		out.Changes[i] = apitype.OverviewChange{Time: timeIfKnown(change.Time), Change: change}
	}
	return out
}

func timeIfKnown(millis int64) *time.Time {
	if millis == 0 {
		return nil
	}
	return new(time.UnixMilli(millis).UTC())
}
