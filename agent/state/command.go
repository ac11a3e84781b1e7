package state

import (
	"fmt"
	"strings"

	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/internal/text/lettercase"
)

// command declares the command type *C. It needs kind, since, and either apply or
// returns. The other fields are optional.
type command[C any] struct {
	// kind is the number that identifies the command in the Raft log. It must be below
	// [kindMaySkip], unless servers of older releases may safely ignore the command.
	kind byte
	// since is the protocol version that introduced the command.
	since int
	// ignoresAbsent allows the command to be proposed even if a server is absent and its protocol
	// version is unknown. If that server turns out to be too old, it refuses to apply the log until
	// it is upgraded.
	ignoresAbsent bool
	// fieldsSince returns the protocol version that the command's contents require.
	fieldsSince func(*C) int
	// namedPorts reports whether the command can store an instance with named ports.
	namedPorts func(*C) bool

	// metric is the name of the timer metric for whole requests, and applyMetric is the name of the
	// timer metric for applying the command.
	metric, applyMetric string

	// validate normalizes and checks the command; see [Prepare].
	validate func(*C) error
	// admit checks the command against the leader's state; see [View.Admit].
	admit func(*View, *C) error

	// apply executes the command. It must be deterministic, and its effect on the
	// state must never change once released. A refused result rolls it back.
	apply func(*Txn, *C) Result
	// returns replaces apply for a command with a typed result; see [typed]. New commands should
	// use it, and return their results in Result.Payload. Released commands keep their own fields
	// in Result, because agents of older releases read them.
	returns typedApply[C]

	// sharesTxn lets the command share a transaction with other log entries during replay. Set it
	// only if the command is rarely refused after it has changed a row, because the shared
	// transaction must then be rebuilt, which is slow. The tables that it changes must opt in too;
	// see table.advance.
	sharesTxn bool

	// serversOnly makes the leader accept the command only from servers. It is for commands with
	// fields that the leader trusts, because a server's front end has already verified them.
	serversOnly bool
	// noRateLimit exempts the command from the write rate limit.
	noRateLimit bool
	// noRateLimitIf exempts only some commands of this type.
	noRateLimitIf func(*View, *C) bool
	// rate returns the command's share of the write rate limit; see [inClass].
	rate func(*C) RateShare
	// global reports whether the command changes data that secondary datacenters replicate from the
	// primary; see [ChangesGlobal].
	global func(*View, *C) bool
	// renewal marks a command that at most restarts a timer; see [IsRenewal].
	renewal bool
	// grows reports whether the command adds data, which servers refuse when their memory is full.
	// If grows is nil, [View.Growth] finds out with a dry run of the command.
	grows func(*C) bool
	// outputs calls visit for each check output in the command; see [ShortenOutputs].
	outputs func(c *C, visit func(*string))
	// quota returns a pointer to the command's quota field, and the limit to store in it; see
	// [StampQuota].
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

	noRateLimitIf func(*View, any) bool
	rate          func(any) RateShare
	global        func(*View, any) bool
	namedPorts    func(any) bool
	outputs       func(any, func(*string))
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
		admit:         eraseWithView(c.admit),
		grows:         erase(c.grows),
		noRateLimitIf: eraseWithView(c.noRateLimitIf),
		rate:          erase(c.rate),
		global:        eraseWithView(c.global),
		namedPorts:    erase(c.namedPorts),
		apply:         func(tx *Txn, cmd any) Result { return apply(tx, cmd.(*C)) },
	}
	if c.quota != nil {
		s.quota = func(cmd any, q Quotas) (*int64, int64) { return c.quota(cmd.(*C), q) }
	}
	if c.outputs != nil {
		s.outputs = func(cmd any, visit func(*string)) { c.outputs(cmd.(*C), visit) }
	}
	return s
}

// execute applies cmd, unless it would change data that Consul still owns during a migration.
// [View.Admit] makes the same check before the log, but cannot see a change of ownership that has
// not been applied yet.
func (s *commandSpec) execute(tx *Txn, cmd any) Result {
	if err := tx.base.Migration.Guard(cmd); err != nil {
		return outcome(err)
	}
	return s.apply(tx, cmd)
}

// always converts a function that cannot fail into the apply function of a command.
func always[C any](apply func(*Txn, *C)) func(*Txn, *C) Result {
	return func(tx *Txn, c *C) Result {
		apply(tx, c)
		return Result{OK: true}
	}
}

// notLogged is the apply function of a command that must not be dispatched from the Raft log, such
// as one that the leader executes without a log entry. It refuses the command.
func notLogged[C any](_ *Txn, c *C) Result {
	return outcome(&mvcc.Error{Code: mvcc.Denied, Text: fmt.Sprintf("command %T cannot be applied from the Raft log", c)})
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

// ChangesGlobal reports whether cmd changes a policy, a role or a global token in v. Such a command
// must be executed in the primary datacenter.
func ChangesGlobal(v *View, cmd any) bool {
	c := schema.commands.of(cmd)
	return c != nil && c.global != nil && c.global(v, cmd)
}

// IsRenewal reports whether a command is never logged, and does no harm if it arrives late or twice.
func IsRenewal(cmd any) bool {
	c := schema.commands.of(cmd)
	return c != nil && c.renewal
}

// Quotas are the size limits of the etcd and ZooKeeper stores, in bytes.
type Quotas struct{ Etcd, ZooKeeper int64 }

// StampQuota sets the quota field of a command that has one, and reports whether the value changed.
// The leader writes its own quota into the command, because the result of applying a command must
// not depend on each server's configuration.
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
	if lower := lettercase.Lower(*id); lower != *id {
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
