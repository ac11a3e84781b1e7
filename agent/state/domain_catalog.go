package state

import (
	"crypto/sha256"
	"slices"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
)

var catalogTable = table[catalog.Table, *catalog.Txn]{
	field:   func(v *View) *catalog.Table { return &v.Catalog },
	empty:   catalog.NewTable,
	rows:    catalog.Table.Rows,
	begin:   func(t catalog.Table, tx *Txn) *catalog.Txn { return t.Txn(&tx.journal, tx.index) },
	advance: func(x *catalog.Txn, index uint64, _ int64) { x.Continue(index) },
}.spec()

// Catalog returns the transaction on nodes and service instances.
func (tx *Txn) Catalog() *catalog.Txn { return tx.open(catalogTable).(*catalog.Txn) }

// kindRegister is the kind of the [health.Register] command. It is a named constant because the log
// decoder handles this command specially, by reusing its memory.
const kindRegister = 48

var catalogDomain = domain{
	table: catalogTable,
	rows: []rowDecl{
		row[catalog.Node]{
			kind: 48, name: "Node", group: "Register",
			indexes: func(r *catalog.Node) int {
				return indexEntries(1+min(len(r.ID), 1), 0) + addressEntries(r.IndexedAddresses(), len(r.Name))
			},
		},
		row[catalog.Service]{
			kind: 49, name: "Service", group: "Register", fieldsSince: serviceVersion,
			indexes: func(r *catalog.Service) int {
				named := len(r.Name) + len(r.Node) + len(r.ID)
				return indexEntries(2, len(r.Node)+len(r.ID)+named) + addressEntries(r.IndexedAddresses(), named)
			},
		},
		row[catalog.LastModified]{kind: 50, name: "CatalogMark", group: "Index"},
		row[catalog.Coordinate]{kind: 51, since: 4, name: "Coordinate"},
	},
	commands: []commandDecl{
		command[health.Register]{
			kind: kindRegister, since: 1, metric: "catalog.register", applyMetric: "fsm.register", sharesTxn: true,
			rate:       registerShare,
			namedPorts: func(c *health.Register) bool { return hasPorts(c.Service) },
			outputs: func(c *health.Register, visit func(*string)) {
				for i := range c.Checks {
					visit(&c.Checks[i].Output)
				}
			},
			validate: (*health.Register).Normalize,
			admit:    (*View).admitRegister,
			apply: func(tx *Txn, c *health.Register) Result {
				err := tx.register(c)
				return Result{OK: err == nil, Err: err}
			},
		},
		command[catalog.Deregister]{
			kind: 49, since: 1, grows: never[catalog.Deregister], metric: "catalog.deregister", applyMetric: "fsm.deregister", sharesTxn: true,
			rate:     func(c *catalog.Deregister) RateShare { return deregistrationShare(c.Node, c.ServiceID) },
			validate: validateDeregister,
			apply:    func(tx *Txn, c *catalog.Deregister) Result { return outcome(tx.deregister(c)) },
		},
		command[catalog.SetCoordinates]{
			kind: 50, since: 4, applyMetric: "fsm.coordinate.batch-update",
			validate: (*catalog.SetCoordinates).Validate,
			apply:    always((*Txn).setCoordinates),
		},
	},
	queries: []queryDecl{
		query[catalog.NodeQuery, *catalog.Node]{
			kind: 48, response: 48, subscribe: true, discovery: true, rate: inClass[catalog.NodeQuery](LookupClass),
			read: func(v *View, q *catalog.NodeQuery, w *mvcc.Watch) reply[*catalog.Node] {
				return single(v.Catalog.Node(q, w))
			},
			decode: decodeRow[catalog.Node],
		},
		query[catalog.Nodes, []*catalog.Node]{
			kind: 49, response: 49, clientCache: true, listDiffs: true,
			read: func(v *View, q *catalog.Nodes, w *mvcc.Watch) reply[[]*catalog.Node] {
				return list(v.Catalog.Nodes(q, w))
			},
			cacheKey: func(q *catalog.Nodes) string { return selectorKey("", nil, q.Meta) },
			cacheIndex: func(v *View, _ *catalog.Nodes, w *mvcc.Watch) uint64 {
				v.Catalog.WatchNodes(w)
				return v.Catalog.NodesIndex(nil)
			},
			lastChange: func(v *View) uint64 { return v.Catalog.LastNodeChange() },
		},
		query[catalog.NodeServices, *catalog.NodeDetail]{
			kind: 50, response: 50, rate: inClass[catalog.NodeServices](upkeepClass),
			read: func(v *View, q *catalog.NodeServices, w *mvcc.Watch) reply[*catalog.NodeDetail] {
				return single(v.Catalog.NodeServices(q, w))
			},
		},
		query[catalog.Instances, []*catalog.Instance]{
			kind: 51, response: 51, clientCache: true, subscribe: true, discovery: true, listDiffs: true,
			rate:     func(q *catalog.Instances) RateShare { return RateShare{Class: LookupClass, Service: q.Service} },
			services: func(q *catalog.Instances, _ bool) []string { return onlyIf(q.Service != "", q.Service) },
			read: func(v *View, q *catalog.Instances, w *mvcc.Watch) reply[[]*catalog.Instance] {
				return list(v.Catalog.Instances(q, w))
			},
			same:     sameInstances, // check changes also raise the service's index
			cacheKey: func(q *catalog.Instances) string { return selectorKey(q.Service, q.Tags, q.NodeMeta) },
			cacheIndex: func(v *View, q *catalog.Instances, w *mvcc.Watch) uint64 {
				if q.Service == "" {
					return max(v.Catalog.ServicesIndex(w), v.Catalog.NodesIndex(w))
				}
				return v.Catalog.ServiceIndex(q.Service, w)
			},
		},
		query[catalog.Services, catalog.ServiceTags]{
			kind: 52, response: 52, clientCache: true, subscribe: true, discovery: true, listDiffs: true, rate: inClass[catalog.Services](LookupClass),
			read:     (*View).readServices,
			cacheKey: func(q *catalog.Services) string { return selectorKey("", nil, q.NodeMeta) },
			cacheIndex: func(v *View, q *catalog.Services, w *mvcc.Watch) uint64 {
				if len(q.NodeMeta) > 0 {
					return max(v.Catalog.ServicesIndex(w), v.Catalog.NodesIndex(w))
				}
				return v.Catalog.ServicesIndex(w)
			},
		},
		query[catalog.AddressQuery, *catalog.AddressOwner]{
			kind: 53, response: 53, subscribe: true, discovery: true, rate: inClass[catalog.AddressQuery](LookupClass),
			read: func(v *View, q *catalog.AddressQuery, w *mvcc.Watch) reply[*catalog.AddressOwner] {
				return single(v.Health.Address(v.Catalog, q, w))
			},
		},
		query[catalog.Coordinates, []*catalog.Coordinate]{
			kind: 54, response: 54, clientCache: true,
			read: func(v *View, q *catalog.Coordinates, w *mvcc.Watch) reply[[]*catalog.Coordinate] {
				return list(v.Catalog.Coordinates(q, w))
			},
			cacheIf: func(q *catalog.Coordinates) bool { return q.Node == "" },
			cacheKey: func(q *catalog.Coordinates) string {
				sum := sha256.Sum256([]byte(q.Among)) // the list of nodes can be too long for a cache key
				return string(sum[:])
			},
			cacheIndex: func(v *View, _ *catalog.Coordinates, w *mvcc.Watch) uint64 { return v.Catalog.CoordinatesIndex(w) },
		},
	},
}

func sameInstances(a, b []*catalog.Instance) bool {
	return len(a) > 0 && slices.EqualFunc(a, b, func(x, y *catalog.Instance) bool {
		return *x == *y || (x.Node.ModifyIndex == y.Node.ModifyIndex && x.Service.ModifyIndex == y.Service.ModifyIndex &&
			x.Node.Equal(y.Node) && x.Service.Equal(y.Service))
	})
}

func validateDeregister(c *catalog.Deregister) error {
	if c.Node == "" {
		return &mvcc.Error{Code: mvcc.Invalid, Text: "Must provide node"}
	}
	return nil
}

func (tx *Txn) setCoordinates(c *catalog.SetCoordinates) {
	for _, coordinate := range c.Coordinates {
		tx.Catalog().SetCoordinate(coordinate)
	}
}
