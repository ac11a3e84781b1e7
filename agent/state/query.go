package state

import (
	"fmt"

	"github.com/muster-sd/muster/kv/mvcc"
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
	// lastChange is for queries whose index can rise while the response stays the same. It returns
	// the index at which the response last really changed, so that a blocking query does not return
	// needlessly.
	lastChange func(*View) uint64
	// same reports whether two responses are equal, so that a blocking query does not return
	// needlessly. It replaces lastChange for queries that cannot tell when their response last
	// changed.
	same func(a, b R) bool
}

// reply is the typed form of an [Answer].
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
	lastChange  func(*View) uint64

	new        func() any
	validate   func(any) error
	read       func(*View, any, *mvcc.Watch) (Answer, error)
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
	return &querySpec{
		kind:        d.kind,
		response:    newResponse(d.response, d.decode),
		metric:      d.metric,
		clientCache: d.clientCache,
		subscribe:   d.subscribe,
		lastChange:  d.lastChange,
		new:         newOf[Q],
		validate:    erase(d.validate),
		read: func(v *View, q any, w *mvcc.Watch) (Answer, error) {
			r := d.read(v, q.(*Q), w)
			return Answer{Value: r.value, Changed: r.changed, Missing: r.missing}, r.err
		},
		cacheKey:   erase(d.cacheKey),
		cacheIndex: func(v *View, q any, w *mvcc.Watch) uint64 { return d.cacheIndex(v, q.(*Q), w) },
		cacheIf:    erase(d.cacheIf),
		same:       func(a, b any) bool { return d.same != nil && d.same(a.(R), b.(R)) },
	}
}

// Queries returns a pointer to a new zero value of every query type.
func Queries() []any {
	var all []any
	for _, q := range schema.queries.all {
		all = append(all, q.new())
	}
	return all
}

// QueryMetric returns the name of the timer for a query, or "" if it has none.
func QueryMetric(q any) string {
	if spec := schema.queries.of(q); spec != nil {
		return spec.metric
	}
	return ""
}
