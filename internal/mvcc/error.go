package mvcc

import "errors"

// Code classifies an [Error]. Codes are sent between agents, also in the results of Raft commands,
// so a number must never be changed or reused. Add new codes at the end.
type Code uint8

const (
	// Internal means that Muster itself has failed, not the request.
	Internal Code = 1
	// NoLeader means that no leader was found within performance.rpc_hold_timeout.
	NoLeader Code = 2
	// NoPath means that the requested datacenter is unknown.
	NoPath Code = 3
	// NotReady means that the request cannot be served yet, for example because a new leader has
	// not applied its whole log.
	NotReady Code = 4
	// Compacted means that the requested index is older than the retained history of changes.
	Compacted Code = 5
	// DiskFull means that a write was refused because the servers are short of memory, or because
	// the remaining disk space is reserved for Raft's own records.
	DiskFull Code = 6
	// Invalid means that the request cannot be executed: it is malformed, refers to something that
	// does not exist, or conflicts with stored data.
	Invalid Code = 7
	// TooLarge means that a value exceeds a limit, which the message states.
	TooLarge Code = 8
	// Timeout means that a write was passed to Raft, but was not confirmed in time. The write may
	// still take effect.
	Timeout Code = 9
	// Unknown means that the object that the request refers to does not exist.
	Unknown Code = 10
	// ShuttingDown means that the agent is stopping and accepts no more requests.
	ShuttingDown Code = 11
	// RetryElsewhere means that this server, or the sending agent, has exceeded a request limit.
	// The caller can retry at another server, or at the same server later.
	RetryElsewhere Code = 12
	// RetryLater means that a request limit was exceeded at the only server that can handle the
	// request.
	RetryLater Code = 13
	// NotUpgraded means that some servers run a release that is too old to apply the write.
	NotUpgraded Code = 14
	// Denied means that the request's ACL token is unknown or lacks a permission.
	Denied Code = 15
	// Unreachable says that no server of a known datacenter responds. The request had no effect.
	Unreachable Code = 16
	// Conflict means that the current state forbids the write. For example, Consul still owns the
	// data during a migration, or a drain would remove a service's last instance.
	Conflict Code = 17
	// Expired means that a write reached the leader too late. It had no effect, and may be sent again.
	Expired Code = 18
	// Incomplete means that the servers have lost data, so a result would lack instances that may be healthy.
	Incomplete Code = 19
	// Mismatch means that a conditional write had no effect, because its object is no longer the
	// version that the client has read.
	Mismatch Code = 20
)

// TextMemoryFull is the prefix of the message of a [DiskFull] error that is caused by a lack of
// memory instead of disk space.
const TextMemoryFull = "the servers are out of memory for data"

// TextUncertain is part of the error message of every write whose outcome is unknown. It is the
// only way for HTTP clients to recognize such an error.
const TextUncertain = "may still take effect"

// Error is an error with a [Code], which is preserved when the error is sent to another agent or
// returned from a Raft command. Only package api converts a code to an HTTP status, and only
// package dnsserver converts it to a DNS response code.
type Error struct {
	Code Code   `codec:"Code"`
	Text string `codec:"Text"`
}

// Error returns the message that clients see.
func (e *Error) Error() string { return e.Text }

// Is reports whether target is an Error of the same code, so that callers can
// write errors.Is(err, &Error{Code: NoLeader}).
func (e *Error) Is(target error) bool {
	t, ok := target.(*Error)
	return ok && t.Code == e.Code && (t.Text == "" || t.Text == e.Text)
}

// CodeOf returns the code of the first Error in err's chain, [Internal] for
// any other error, and zero for nil.
func CodeOf(err error) Code {
	if err == nil {
		return 0
	}
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Code
	}
	return Internal
}

// ErrExpired is the error for a write that reached the leader after its expiry. The write had no
// effect.
var ErrExpired = &Error{Code: Expired, Text: "the write expired before the leader could accept it: nothing was changed"}
