package enforce

import (
	"fmt"
	"reflect"
	"slices"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/mvcc"
)

// rule is the ACL rule for one type of query or command. The functions in this file create rules.
type rule struct {
	op reflect.Type
	// read returns the query to evaluate and the filter for its result, or the denial.
	read func(a reader, q any) (any, filter, error)
	// cached is set by [cachedQuery].
	cached bool
	// write returns the denial of a command, or nil.
	write func(a *writer, cmd any) error
	// public is set by [publicCommand].
	public bool
}

// ruleTable holds the rule of each operation. It is immutable. Queries and commands are separate,
// because a transaction is both.
type ruleTable struct{ queries, commands map[reflect.Type]*rule }

// newRuleTable indexes the rules of all domains. It panics if an operation has two rules.
func newRuleTable(domains ...[]rule) ruleTable {
	t := ruleTable{map[reflect.Type]*rule{}, map[reflect.Type]*rule{}}
	for _, r := range slices.Concat(domains...) {
		index := t.commands
		if r.read != nil {
			index = t.queries
		}
		if index[r.op] != nil {
			panic(fmt.Sprintf("rights: %v has two rules", r.op))
		}
		index[r.op] = &r
	}
	return t
}

// ofQuery and ofCommand return nil for an operation without a rule.

func (t ruleTable) ofQuery(q any) *rule     { return t.queries[reflect.TypeOf(q)] }
func (t ruleTable) ofCommand(cmd any) *rule { return t.commands[reflect.TypeOf(cmd)] }

// query returns the rule for *Q. The function check returns an error if the query is denied, and
// otherwise the filter for its result, which is nil if nothing needs to be removed.
func query[Q any](check func(reader, *Q) (filter, error)) rule {
	return rule{op: reflect.TypeFor[*Q](), read: func(a reader, q any) (any, filter, error) {
		f, err := check(a, q.(*Q))
		return q, f, err
	}}
}

// filteredQuery returns the rule for a query that is never denied, but whose result is filtered.
func filteredQuery[Q any](filterOf func(reader, *Q) filter) rule {
	return query(func(a reader, q *Q) (filter, error) { return filterOf(a, q), nil })
}

// cachedQuery is like [filteredQuery], and lets callers with the same ACL rules share one cached,
// filtered result. The result must be a slice or a pointer. The filtered result must depend only on
// the caller's rules, and on rows whose changes raise the query's index.
func cachedQuery[Q any](filterOf func(reader, *Q) filter) rule {
	r := filteredQuery(filterOf)
	r.cached = true
	return r
}

// replacedQuery is like [query], but check also returns the query to evaluate instead.
func replacedQuery[Q any](check func(reader, *Q) (*Q, filter, error)) rule {
	return rule{op: reflect.TypeFor[*Q](), read: func(a reader, q any) (any, filter, error) { return check(a, q.(*Q)) }}
}

// needsRead returns the rule for a query that needs read access to a resource without names.
func needsRead[Q any](r acl.Resource) rule {
	return query(func(a reader, _ *Q) (filter, error) { return nil, a.Check(r, "", acl.Read) })
}

// command returns the rule for *C. The function check returns an error if the command is denied.
func command[C any](check func(*writer, *C) error) rule {
	return rule{op: reflect.TypeFor[*C](), write: func(a *writer, cmd any) error { return check(a, cmd.(*C)) }}
}

// grantedCommand is like [command], but skips the dry run with which [Enforcer.Write] tests whether a
// command changes the state. The rule must say why a client cannot fill the log with the command.
func grantedCommand[C any](check func(*writer, *C) error) rule {
	return command(func(a *writer, c *C) error {
		a.granted = true
		return check(a, c)
	})
}

// needsWrite returns the rule for a command that needs write access to a resource without names.
func needsWrite[C any](r acl.Resource) rule {
	return command(func(a *writer, _ *C) error { return a.Check(r, "", acl.Write) })
}

// publicCommand returns the rule for a command that is allowed with any token, even an invalid one.
func publicCommand[C any]() rule {
	return rule{op: reflect.TypeFor[*C](), public: true}
}

// leaderCommand returns the rule for a command that no client may send.
func leaderCommand[C any]() rule {
	return command(func(*writer, *C) error {
		return &mvcc.Error{Code: mvcc.Denied, Text: "Permission denied: this command is reserved for the leader"}
	})
}
