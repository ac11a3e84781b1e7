package state

import (
	"slices"
	"strconv"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/overview"
	"github.com/muster-sd/muster/internal/mvcc"
)

var healthTable = table[health.Table, *health.Txn]{
	field:   func(v *View) *health.Table { return &v.Health },
	empty:   health.NewTable,
	rows:    health.Table.Rows,
	begin:   func(t health.Table, tx *Txn) *health.Txn { return t.Txn(&tx.journal, tx.index) },
	advance: func(x *health.Txn, index uint64, _ int64) { x.Continue(index) },
}.spec()

// Health returns the transaction on health checks.
func (tx *Txn) Health() *health.Txn { return tx.open(healthTable).(*health.Txn) }

// healthDomain has no commands for checks: registrations and transactions write them.
var healthDomain = domain{
	table: healthTable,
	rows: []rowDecl{
		row[health.Check]{
			kind: 64, name: "Check", group: "Register",
			indexes: func(r *health.Check) int { return indexEntries(2, 2*len(r.Node)+len(r.ID)+len(r.ServiceID)) },
		},
		row[health.LastModified]{kind: 65, name: "HealthMark", group: "Index"},
		row[health.TrafficPolicy]{kind: 76, since: 6, name: "TrafficPolicy"},
		row[health.Drain]{kind: 78, since: drainVersion, name: "Drain"},
	},
	commands: []commandDecl{
		command[health.SetTrafficPolicy]{
			kind: 76, since: TrafficVersion, grows: never[health.SetTrafficPolicy], metric: "muster.traffic.apply", applyMetric: "fsm.traffic",
			validate: func(c *health.SetTrafficPolicy) error { return c.Policy.Validate() },
			admit:    (*View).admitTrafficPolicy,
			apply: func(tx *Txn, c *health.SetTrafficPolicy) Result {
				return tx.editTrafficPolicy(c.Policy.Service, c.Next, c.CAS)
			},
		},
		command[health.DeleteTrafficPolicy]{
			kind: 77, since: TrafficVersion, grows: never[health.DeleteTrafficPolicy], metric: "muster.traffic.apply", applyMetric: "fsm.traffic",
			apply: func(tx *Txn, c *health.DeleteTrafficPolicy) Result {
				return tx.editTrafficPolicy(c.Service, c.Next, c.CAS)
			},
		},
		command[health.SetDrain]{
			kind: 78, since: drainVersion, grows: never[health.SetDrain], metric: "muster.traffic.apply", applyMetric: "fsm.traffic",
			validate: (*health.SetDrain).Validate,
			admit:    func(v *View, c *health.SetDrain) error { return v.Health.AdmitDrain(c.Target) },
			returns:  typed(78, (*Txn).setDrain),
		},
		command[health.DeleteDrain]{
			kind: 79, since: drainVersion, grows: never[health.DeleteDrain], metric: "muster.traffic.apply", applyMetric: "fsm.traffic",
			validate: func(c *health.DeleteDrain) error { return c.Target.Validate() },
			returns:  typed(78, (*Txn).deleteDrain),
		},
	},
	queries: []queryDecl{
		query[health.ServiceQuery, []health.Entry]{
			kind: 64, response: 64, clientCache: true, subscribe: true, discovery: true,
			rate:     func(q *health.ServiceQuery) RateShare { return RateShare{Class: LookupClass, Service: q.Service} },
			services: func(q *health.ServiceQuery, _ bool) []string { return []string{q.Service} },
			read: func(v *View, q *health.ServiceQuery, w *mvcc.Watch) reply[[]health.Entry] {
				return list(v.Health.Service(v.Catalog, q, w))
			},
			decode:   readEntries,
			cacheKey: func(q *health.ServiceQuery) string { return selectorKey(q.Service, q.Tags, q.NodeMeta) },
			cacheIndex: func(v *View, q *health.ServiceQuery, w *mvcc.Watch) uint64 {
				return v.Catalog.ServiceIndex(q.Service, w)
			},
		},
		query[health.NodeChecks, []*health.Check]{
			kind: 65, response: 65, clientCache: true, listDiffs: true, rate: inClass[health.NodeChecks](upkeepClass),
			cacheIf: func(q *health.NodeChecks) bool { return q.Drains && q.ServiceID == "" }, // the variant that the HTTP API sends
			read: func(v *View, q *health.NodeChecks, w *mvcc.Watch) reply[[]*health.Check] {
				if q.ServiceID != "" {
					return list(v.Health.InstanceChecks(v.Catalog, q, w))
				}
				checks, index := v.Health.NodeChecks(q, w)
				if q.Drains {
					checks, index = q.AddDrains(v.Health, v.Catalog, checks, index, w)
				}
				return list(checks, index)
			},
		},
		query[health.ServiceChecks, []*health.Check]{
			kind: 66, response: 65, clientCache: true, listDiffs: true,
			services: func(q *health.ServiceChecks, _ bool) []string { return []string{q.Service} },
			read: func(v *View, q *health.ServiceChecks, w *mvcc.Watch) reply[[]*health.Check] {
				return list(v.Health.ServiceChecks(v.Catalog, q, w))
			},
			cacheKey: func(q *health.ServiceChecks) string { return selectorKey(q.Service, nil, q.NodeMeta) },
			cacheIndex: func(v *View, q *health.ServiceChecks, w *mvcc.Watch) uint64 {
				return v.Catalog.ServiceIndex(q.Service, w)
			},
		},
		query[health.StateChecks, []*health.Check]{
			kind: 67, response: 65, clientCache: true, listDiffs: true,
			// A blocking query of all checks counts as a read of every service. Its client may rely
			// on an instance list that it read long ago, for any service.
			services: func(_ *health.StateChecks, blocks bool) []string { return onlyIf(blocks, anyService) },
			read: func(v *View, q *health.StateChecks, w *mvcc.Watch) reply[[]*health.Check] {
				checks, index := v.Health.StateChecks(v.Catalog, q, w)
				return list(q.AddDrains(v.Health, v.Catalog, checks, index, w))
			},
			cacheKey: func(q *health.StateChecks) string { return selectorKey(q.State, nil, q.NodeMeta) },
			cacheIndex: func(v *View, q *health.StateChecks, w *mvcc.Watch) uint64 {
				return v.Health.StateChecksIndex(v.Catalog, q, w)
			},
		},
		query[health.SummaryQuery, *health.Summary]{
			kind: 69, response: 69, clientCache: true,
			read: func(v *View, _ *health.SummaryQuery, w *mvcc.Watch) reply[*health.Summary] {
				return single(v.Summary(nil, nil, w))
			},
			cacheKey: func(*health.SummaryQuery) string { return "" },
			cacheIndex: func(v *View, _ *health.SummaryQuery, w *mvcc.Watch) uint64 {
				return v.Health.SummaryIndex(v.Catalog, w)
			},
		},
		query[overview.Query, *overview.Report]{
			kind: 70, response: 70, clientCache: true,
			read: func(v *View, q *overview.Query, w *mvcc.Watch) reply[*overview.Report] {
				return single(v.Overview(q, nil, nil, w))
			},
			cacheKey: func(q *overview.Query) string { return strconv.FormatBool(q.All) + strconv.FormatBool(q.OnlyPassing) },
			cacheIndex: func(v *View, _ *overview.Query, w *mvcc.Watch) uint64 {
				return v.Health.SummaryIndex(v.Catalog, w)
			},
		},
		query[health.TrafficPolicyQuery, *health.TrafficPolicy]{
			kind: 76, response: 76,
			read: func(v *View, q *health.TrafficPolicyQuery, w *mvcc.Watch) reply[*health.TrafficPolicy] {
				return single(v.Health.TrafficPolicy(q.Service, w))
			},
		},
		query[health.TrafficPolicies, []*health.TrafficPolicy]{
			kind: 77, response: 77,
			read: func(v *View, _ *health.TrafficPolicies, w *mvcc.Watch) reply[[]*health.TrafficPolicy] {
				return list(v.Health.TrafficPolicies(w))
			},
		},
		query[health.DrainPreview, *health.DrainEffect]{
			kind: 78, response: 78,
			validate: func(q *health.DrainPreview) error { return q.Command.Validate() },
			read:     (*View).previewDrain,
		},
		query[health.Drains, []health.DrainStatus]{
			kind: 79, response: 79,
			read: func(v *View, q *health.Drains, w *mvcc.Watch) reply[[]health.DrainStatus] {
				if q.Target != nil {
					return list(v.Health.DrainsFor(v.Catalog, *q.Target, w))
				}
				return list(v.Health.Drains(v.Catalog, w))
			},
			same: slices.Equal[[]health.DrainStatus], // any registration also raises the list's index
		},
	},
}

// unfiltered accepts every name. ACL filtering is the responsibility of agent/auth/enforce.
func unfiltered(string) bool { return true }
