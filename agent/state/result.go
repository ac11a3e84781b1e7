package state

import (
	"errors"
	"fmt"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/migration"
	"github.com/muster-sd/muster/internal/mvcc"
)

// Result is the result of a command.
type Result = health.Result

// outcome returns a successful result if err is nil, and a refusal otherwise.
func outcome(err error) Result {
	if err == nil {
		return Result{OK: true}
	}
	return *refused(err)
}

// refused returns the result of an operation that failed with err, or nil if err is nil.
func refused(err error) *Result {
	if err == nil {
		return nil
	}
	if ops, ok := errors.AsType[opErrors](err); ok {
		return &Result{Txn: &health.Outcome{Errors: ops}}
	}
	coded, ok := errors.AsType[*mvcc.Error](err)
	if !ok {
		coded = &mvcc.Error{Code: mvcc.Invalid, Text: err.Error()}
	}
	return &Result{Err: coded}
}

// opErrors lists the invalid operations of a transaction. It is never empty.
type opErrors []health.TxnError

func (e opErrors) Error() string { return e[0].Text }

type typedApply[C any] struct {
	response *responseSpec
	apply    func(*Txn, *C) Result
}

// typed declares a handler whose result *R is encoded as the given response kind.
// Callers decode it with [Payload].
func typed[C, R any](response byte, apply func(*Txn, *C) (*R, error)) typedApply[C] {
	spec := newResponse(response, decodeRow[R])
	return typedApply[C]{spec, func(tx *Txn, c *C) Result {
		value, err := apply(tx, c)
		if err != nil {
			return outcome(err)
		}
		return withPayload(spec.encode(value))
	}}
}

// ResultWith returns a successful result that carries value, which must have a
// declared response type. It is for commands that the leader executes without a log entry.
func ResultWith(value any) Result { return withPayload(EncodeQueryResult(value)) }

func withPayload(payload []byte, err error) Result {
	if err != nil {
		return Result{Err: &mvcc.Error{Code: mvcc.Internal, Text: err.Error()}}
	}
	return Result{OK: true, Payload: string(payload)}
}

// Payload decodes the typed result of a command. It returns an error if the command
// was refused or did not return a *T.
func Payload[T any](r Result) (*T, error) {
	if r.Err != nil {
		return nil, r.Err
	}
	var none *T
	spec := schema.responses.of(none)
	if spec == nil || r.Payload == "" {
		return nil, fmt.Errorf("the command did not return a %T", none)
	}
	value, err := spec.decode([]byte(r.Payload))
	if err != nil {
		return nil, err
	}
	return value.(*T), nil
}

// EditPayload returns r after passing its typed result to edit, which may modify it. If r has no
// [Payload], it is returned unchanged.
func EditPayload[T any](r Result, edit func(*T)) Result {
	value, err := Payload[T](r)
	if err != nil {
		return r
	}
	edit(value)
	edited := withPayload(schema.responses.of(value).encode(value))
	r.Payload, r.Err = edited.Payload, edited.Err
	return r
}

// Results decodes and measures results for the front ends, which cannot import this package.
type Results struct{}

// MigrationStatus returns the [Payload] of a migration command.
func (Results) MigrationStatus(r Result) (*migration.Status, error) {
	return Payload[migration.Status](r)
}

// DrainEffect returns the [Payload] of a command that sets or deletes a drain.
func (Results) DrainEffect(r Result) (*health.DrainEffect, error) {
	return Payload[health.DrainEffect](r)
}

// Size returns [QueryResultSize].
func (Results) Size(result any) int { return QueryResultSize(result) }
