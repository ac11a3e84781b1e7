package state

import (
	"fmt"
	"strings"

	"github.com/muster-sd/muster/kv/mvcc"
)

// command declares the command type *C. It needs kind, since, and either apply or
// returns. The other fields are optional.
type command[C any] struct {
	// kind is below [kindMaySkip], unless older servers may ignore the command.
	kind byte
	// since is the protocol version that introduced the command.
	since int
	// ignoresAbsent lets the command proceed although the version of an absent server is unknown.
	// If that server is older, it refuses the log until it is upgraded.
	ignoresAbsent bool
	// fieldsSince returns the protocol version that the command's contents require.
	fieldsSince func(*C) int

	// metric names the timer for requests, and applyMetric the timer for apply.
	metric, applyMetric string

	// validate normalizes and checks the command; see [Prepare].
	validate func(*C) error
	// admit checks the command against the leader's state; see [View.Admit].
	admit func(*View, *C) error

	// apply executes the command. It must be deterministic, and its effect on the
	// state must never change once released. A refused result rolls it back.
	apply func(*Txn, *C) Result
	// returns replaces apply for a command with a typed result; see [typed].
	returns typedApply[C]

	// sharesTxn lets the command share a transaction with other entries during
	// replay. It must rarely be refused after it has changed a row, which is slow.
	sharesTxn bool

	// serversOnly marks a command that carries facts which a server's front end has verified.
	serversOnly bool
	// noRateLimit exempts the command from the write rate limit.
	noRateLimit bool
	// renewal marks a command that at most restarts a timer; see [IsRenewal].
	renewal bool
	// grows reports whether the command adds data. Without it, [View.Growth] tries the command.
	grows func(*C) bool
	// quota returns the field that holds a store's quota, and its value; see [StampQuota].
	quota func(*C, Quotas) (field *int64, limit int64)
}

type commandSpec struct {
	kind                byte
	store               store
	need                Need
	metric, applyMetric string
	sharesTxn           bool
	ignoresAbsent       bool
	serversOnly         bool
	noRateLimit         bool
	renewal             bool
	response            *responseSpec // nil without a typed result

	new      func() any
	validate func(any) error
	admit    func(*View, any) error
	apply    func(*Txn, any) Result
	quota    func(any, Quotas) (*int64, int64)
	grows    func(any) bool
}

func (c command[C]) spec() *commandSpec {
	apply := c.apply
	if (apply == nil) == (c.returns.apply == nil) {
		panic(fmt.Sprintf("state: command %T needs either apply or returns", new(C)))
	}
	if apply == nil {
		apply = c.returns.apply
	}
	s := &commandSpec{
		kind:          c.kind,
		need:          Need{Version: c.since, Fields: erase(c.fieldsSince)},
		metric:        c.metric,
		applyMetric:   c.applyMetric,
		sharesTxn:     c.sharesTxn,
		ignoresAbsent: c.ignoresAbsent,
		serversOnly:   c.serversOnly,
		noRateLimit:   c.noRateLimit,
		renewal:       c.renewal,
		response:      c.returns.response,
		new:           newOf[C],
		validate:      erase(c.validate),
		grows:         erase(c.grows),
		apply:         func(tx *Txn, cmd any) Result { return apply(tx, cmd.(*C)) },
	}
	if c.quota != nil {
		s.quota = func(cmd any, q Quotas) (*int64, int64) { return c.quota(cmd.(*C), q) }
	}
	if c.admit != nil {
		s.admit = func(v *View, cmd any) error { return c.admit(v, cmd.(*C)) }
	}
	return s
}

// execute applies cmd unless a migration guards its target. [View.Admit] checks the guard too,
// but cannot see a change of ownership that is still in flight.
func (s *commandSpec) execute(tx *Txn, cmd any) Result {
	if err := tx.base.Migration.Guard(cmd); err != nil {
		return outcome(err)
	}
	return s.apply(tx, cmd)
}

// always adapts the handler of a command that cannot fail.
func always[C any](apply func(*Txn, *C)) func(*Txn, *C) Result {
	return func(tx *Txn, c *C) Result {
		apply(tx, c)
		return Result{OK: true}
	}
}

// notLogged is the handler of a command that the leader executes without a log entry.
func notLogged[C any](_ *Txn, c *C) Result {
	return outcome(&mvcc.Error{Code: mvcc.Denied, Text: fmt.Sprintf("command %T cannot be applied from the Raft log", c)})
}

// Commands returns a pointer to a new zero value of every command type.
func Commands() []any {
	var all []any
	for _, c := range schema.commands.all {
		all = append(all, c.new())
	}
	return all
}

// CommandMetrics returns the names of the timers for a command's requests and for
// applying it. A name is empty if there is no such timer.
func CommandMetrics(cmd any) (request, apply string) {
	if c := schema.commands.of(cmd); c != nil {
		return c.metric, c.applyMetric
	}
	return "", ""
}

// ServersOnly reports whether the leader must reject a command that a client agent sent.
func ServersOnly(cmd any) bool {
	c := schema.commands.of(cmd)
	return c != nil && c.serversOnly
}

// RateLimited reports whether a command counts against the write rate limit.
func RateLimited(cmd any) bool {
	c := schema.commands.of(cmd)
	return c == nil || !c.noRateLimit
}

// IsRenewal reports whether a command is never logged, and does no harm if it arrives late or twice.
func IsRenewal(cmd any) bool {
	c := schema.commands.of(cmd)
	return c != nil && c.renewal
}

// Quotas are the size limits of the etcd and ZooKeeper stores, in bytes.
type Quotas struct{ Etcd, ZooKeeper int64 }

// StampQuota sets the quota of a command that has one, and reports whether that changed it.
// Commands carry the leader's quota because apply must not depend on a server's configuration.
func StampQuota(cmd any, q Quotas) bool {
	c := schema.commands.of(cmd)
	if c == nil || c.quota == nil {
		return false
	}
	field, limit := c.quota(cmd, q)
	changed := *field != limit
	*field = limit
	return changed
}

// Prepare normalizes and validates a command or query without reading the state. It
// returns the refusal if the operation is invalid, and nil otherwise.
func Prepare(cmd any) *Result {
	var validate func(any) error
	if q := schema.queries.of(cmd); q != nil {
		validate = q.validate
	} else if c := schema.commands.of(cmd); c != nil {
		validate = c.validate
	}
	if validate == nil {
		return nil
	}
	return refused(validate(cmd))
}

// Admit checks a prepared and authorized command against v before the leader
// proposes it. It returns the refusal, or nil. These checks are not part of apply,
// so they can change between releases without making servers diverge.
func (v *View) Admit(cmd any) *Result {
	if err := v.Migration.Guard(cmd); err != nil {
		return refused(err)
	}
	if c := schema.commands.of(cmd); c != nil && c.admit != nil {
		return refused(c.admit(v, cmd))
	}
	return nil
}

// foldUUID converts a UUID to lower case, the form in which IDs are stored.
func foldUUID(id *string) {
	if len(*id) != 36 || strings.Count(*id, "-") != 4 {
		return
	}
	if lower := strings.ToLower(*id); lower != *id {
		*id = lower
	}
}

// foldingID returns a validate function that only applies [foldUUID] to a field.
func foldingID[T any](field func(*T) *string) func(*T) error {
	return func(op *T) error {
		foldUUID(field(op))
		return nil
	}
}
