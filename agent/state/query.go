package state

import (
	"fmt"

	"github.com/muster-sd/muster/internal/mvcc"
)

// query declares the query type *Q with the response type R. It needs kind, response
// and read. The other fields are optional.
type query[Q, R any] struct {
	kind byte
	// response is the number that identifies R in RPCs. All queries and commands that return R must
	// use the same number.
	response byte
	// metric is the name of the timer metric for requests.
	metric string
	// rate returns the query's share of the read rate limit; see [inClass].
	rate func(*Q) RateShare
	// services lists the services whose instances the query may provide; see [ServicesRead].
	services func(q *Q, blocks bool) []string

	// validate normalizes and checks the query; see [Prepare].
	validate func(*Q) error
	// read executes the query and adds the rows that it depends on to the watch.
	read func(*View, *Q, *mvcc.Watch) reply[R]
	// decode, if it is set, decodes R instead of the msgpack library.
	decode func(body []byte) (R, error)

	// cacheKey and cacheIndex together enable the server's response cache. The key
	// must cover every field of Q, and the response must not change unless the index does.
	cacheKey   func(*Q) string
	cacheIndex func(*View, *Q, *mvcc.Watch) uint64
	// clientCache lets client agents keep the response and revalidate it by its index.
	clientCache bool
	// cacheIf restricts both caches to some queries of this type.
	cacheIf func(*Q) bool
	// subscribe lets client agents watch the query through their subscription; see [Subscribable].
	// The response must then depend only on the watched rows and on the caller's permissions.
	subscribe bool
	// discovery marks a query that finds instances or their addresses; see [IsDiscovery].
	discovery bool
	// listDiffs marks a query whose response can be sent as differences; see [HasListDiffs].
	listDiffs bool
	// lastChange is for queries whose index can rise while the response stays the same. It returns
	// the index at which the response last really changed, so that a blocking query does not return
	// needlessly.
	lastChange func(*View) uint64
	// same reports whether two responses are equal, so that a blocking query does not return
	// needlessly. It replaces lastChange for queries that cannot tell when their response last
	// changed.
	same func(a, b R) bool
}

// reply is the typed form of a [QueryResult].
type reply[R any] struct {
	value   R
	changed uint64
	missing bool
	err     error
}

// single returns the reply for one row, which is nil if it does not exist.
func single[T any](r *T, changed uint64) reply[*T] { return singleOrError(r, changed, nil) }

func singleOrError[T any](r *T, changed uint64, err error) reply[*T] {
	return reply[*T]{value: r, changed: changed, missing: r == nil, err: err}
}

// list returns the reply for a list of rows.
func list[L ~[]T, T any](rows L, changed uint64) reply[L] {
	return reply[L]{value: rows, changed: changed, missing: len(rows) == 0}
}

type querySpec struct {
	kind        byte
	response    *responseSpec
	metric      string
	clientCache bool
	subscribe   bool
	discovery   bool
	listDiffs   bool
	lastChange  func(*View) uint64

	new        func() any
	rate       func(any) RateShare
	services   func(any, bool) []string
	validate   func(any) error
	read       func(*View, any, *mvcc.Watch) (QueryResult, error)
	cacheKey   func(any) string
	cacheIndex func(*View, any, *mvcc.Watch) uint64
	cacheIf    func(any) bool
	same       func(a, b any) bool

	noHistory bool // the history omits the query's table
}

func (d query[Q, R]) spec() *querySpec {
	if d.read == nil || (d.cacheKey == nil) != (d.cacheIndex == nil) {
		panic(fmt.Sprintf("state: query %T needs read, and both or neither of cacheKey and cacheIndex", new(Q)))
	}
	s := &querySpec{
		kind:        d.kind,
		response:    newResponse(d.response, d.decode),
		metric:      d.metric,
		clientCache: d.clientCache,
		subscribe:   d.subscribe,
		discovery:   d.discovery,
		listDiffs:   d.listDiffs,
		rate:        erase(d.rate),
		lastChange:  d.lastChange,
		new:         newOf[Q],
		validate:    erase(d.validate),
		read: func(v *View, q any, w *mvcc.Watch) (QueryResult, error) {
			r := d.read(v, q.(*Q), w)
			return QueryResult{Value: r.value, Changed: r.changed, Missing: r.missing}, r.err
		},
		cacheKey:   erase(d.cacheKey),
		cacheIndex: func(v *View, q any, w *mvcc.Watch) uint64 { return d.cacheIndex(v, q.(*Q), w) },
		cacheIf:    erase(d.cacheIf),
		same:       func(a, b any) bool { return d.same != nil && d.same(a.(R), b.(R)) },
	}
	if d.services != nil {
		s.services = func(q any, blocks bool) []string { return d.services(q.(*Q), blocks) }
	}
	return s
}

// QueryMetric returns the name of the timer for a query, or "" if it has none.
func QueryMetric(q any) string {
	if spec := schema.queries.of(q); spec != nil {
		return spec.metric
	}
	return ""
}

// anyService is the name that [ServicesRead] returns for a query that can concern any service.
const anyService = ""

// ServicesRead returns the services whose instances the query q may provide to clients. An empty
// name means that the query can concern any service. blocks says whether q is a blocking query.
func ServicesRead(q any, blocks bool) []string {
	if spec := schema.queries.of(q); spec != nil && spec.services != nil {
		return spec.services(q, blocks)
	}
	return nil
}

func onlyIf(reads bool, service string) []string {
	if !reads {
		return nil
	}
	return []string{service}
}
