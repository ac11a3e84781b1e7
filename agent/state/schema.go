package state

import (
	"fmt"
	"reflect"
)

// schema declares the state machine. Snapshots store the domains in this order, so
// new domains go last.
var schema = newSchema(
	clusterDomain,
	kvDomain,
	catalogDomain,
	healthDomain,
	aclDomain,
	sessionDomain,
	preparedDomain,
	znodeDomain,
	etcdDomain,
	bridgeDomain,
	migrationDomain,
	restoreDomain,
	protocolDomain,
	sharedDomain,
	generationDomain,
)

// domain declares a table with its row types, commands and queries.
//
// Each declaration has a kind: the number that identifies it in logs, snapshots and
// RPCs. Rows, commands, queries and responses are numbered separately. A kind is
// never changed or reused.
type domain struct {
	table    *tableSpec
	store    store // the store that the rows' memory counts toward
	rows     []rowDecl
	commands []commandDecl
	queries  []queryDecl
}

// The generic declarations [row], [command] and [query] are checked by the compiler.
// Their spec methods erase the type parameters for dispatch.
type (
	rowDecl interface {
		spec(*tableSpec, store) *rowSpec
	}
	commandDecl interface{ spec() *commandSpec }
	queryDecl   interface{ spec() *querySpec }
)

// schemaIndex indexes the declarations of all domains. It is immutable.
type schemaIndex struct {
	domains   []domain
	rows      specIndex[rowSpec]
	commands  specIndex[commandSpec]
	queries   specIndex[querySpec]
	responses specIndex[responseSpec]
}

// newSchema indexes domains. It panics if a kind or type is declared twice.
func newSchema(domains ...domain) *schemaIndex {
	s := &schemaIndex{domains: domains}
	for _, d := range domains {
		for _, decl := range d.rows {
			r := decl.spec(d.table, d.store)
			s.rows.add(r.kind, r.new(), r)
		}
		for _, decl := range d.commands {
			c := decl.spec()
			c.store = d.store
			s.commands.add(c.kind, c.new(), c)
			if c.response != nil {
				s.addResponse(c.response)
			}
		}
		for _, decl := range d.queries {
			q := decl.spec()
			q.noHistory = d.table.clear != nil
			s.queries.add(q.kind, q.new(), q)
			s.addResponse(q.response)
		}
	}
	return s
}

// addResponse indexes a response type, which several operations may share.
func (s *schemaIndex) addResponse(r *responseSpec) {
	if same := s.responses.of(r.zero); same == nil || same.kind != r.kind {
		s.responses.add(r.kind, r.zero, r)
	}
}

// specIndex finds declarations by kind and by Go type.
type specIndex[S any] struct {
	all    []*S // in declaration order
	byKind [256]*S
	byType map[reflect.Type]*S
}

func (x *specIndex[S]) add(kind byte, value any, spec *S) {
	if kind == 0 || x.byKind[kind] != nil || x.of(value) != nil {
		panic(fmt.Sprintf("state: cannot declare %T as kind %d: kinds must be nonzero, and kinds and types unique", value, kind))
	}
	if x.byType == nil {
		x.byType = map[reflect.Type]*S{}
	}
	x.all = append(x.all, spec)
	x.byKind[kind] = spec
	x.byType[reflect.TypeOf(value)] = spec
}

// of returns the declaration of value's type, or nil.
func (x *specIndex[S]) of(value any) *S { return x.byType[reflect.TypeOf(value)] }

func newOf[T any]() any { return new(T) }

// erase adapts a function of *T to an untyped argument. A nil function stays nil.
//
// Each declaration of an operation calls erase for many fields. Inlining would compile the closure
// again for each of those calls.
//
//go:noinline
func erase[T, R any](f func(*T) R) func(any) R {
	if f == nil {
		return nil
	}
	return func(v any) R { return f(v.(*T)) }
}

// eraseWithView is like [erase], for a function that also takes a view.
//
//go:noinline
func eraseWithView[T, R any](f func(*View, *T) R) func(*View, any) R {
	if f == nil {
		return nil
	}
	return func(v *View, op any) R { return f(v, op.(*T)) }
}
