// Package incident attaches a [Kind] to log messages, errors and configuration warnings, so that
// "muster doctor" can recognize them without matching their text. It is not meant for other
// programs.
package incident

import (
	"errors"
	"log/slog"
)

// Kind identifies a type of incident. Agents of other releases read these values, so they must
// never change.
type Kind string

// Kinds of log messages.
const (
	Join    Kind = "join"    // this agent cannot join; the logged error says why
	Refusal Kind = "refusal" // this agent rejects another; the logged error says why
	Elected Kind = "elected" // this server became the leader
	// Probed marks a fault that a separate diagnostic probe already reports for as long as the
	// fault lasts.
	Probed Kind = "probed"

	AutoEncrypt    Kind = "auto-encrypt"
	ClientDenied   Kind = "client-denied"
	ClientFailed   Kind = "client-failed"
	ClientLimited  Kind = "client-limited"
	ClientRejected Kind = "client-rejected"
	Compaction     Kind = "compaction"
	Damaged        Kind = "damaged"
	DataReplaced   Kind = "data-replaced"
	DNSFailed      Kind = "dns-failed"
	Flapping       Kind = "flapping"
	Metrics        Kind = "metrics"
	NotAdded       Kind = "not-added"
	Rate           Kind = "rate"
	Reaped         Kind = "reaped"
	Replication    Kind = "replication"
	Reverted       Kind = "reverted"
	Starved        Kind = "starved"
	TLSClient      Kind = "tls-client"
	WAN            Kind = "wan"
	Watch          Kind = "watch"
)

// Kinds of errors that keep an agent from joining. A log message with such a kind is a [Refusal] for that reason.
const (
	SameID          Kind = "same-id"
	SameName        Kind = "same-name"
	OtherKey        Kind = "other-key"
	OtherDatacenter Kind = "other-datacenter"
	OtherCluster    Kind = "other-cluster"
	OtherHistory    Kind = "other-history"
	OldRelease      Kind = "old-release"
	OtherPool       Kind = "other-pool"
	OutsideCIDRs    Kind = "outside-cidrs"
	Unresolved      Kind = "unresolved"
	NoResponse      Kind = "no-response"

	Lookup           Kind = "lookup" // a discovery entry has failed, perhaps with one of the next kinds
	CloudCredentials Kind = "cloud-credentials"
	CloudDenied      Kind = "cloud-denied"
	NoInstance       Kind = "no-instance"
)

// Kinds of TLS errors on the server port.
const (
	TLSMismatch  Kind = "tls-mismatch"
	TLSExpired   Kind = "tls-expired"
	TLSUntrusted Kind = "tls-untrusted"
	TLSRejected  Kind = "tls-rejected"
)

// Kinds of configuration warnings. A warning without a kind is only informational: the
// configuration works as written.
const (
	ConfigBroken  Kind = "config-warning" // something does not work as written
	ConfigIgnored Kind = "config-ignored" // a file or key has no effect
)

// Attr returns an argument for a logger that gives the message this kind. It is not printed.
func (k Kind) Attr() slog.Attr { return slog.Any("incident", k) }

// LogValue implements [slog.LogValuer]. Handlers omit an empty group.
func (Kind) LogValue() slog.Value { return slog.GroupValue() }

// Lasting marks the log message at the beginning or the end of a fault that lasts. The doctor
// reports such a fault from its beginning to its end, however long that takes. In contrast, it
// reports a message with [Kind.Attr] for a fixed time.
type Lasting struct {
	Kind Kind
	// Subject distinguishes faults of the same kind, such as the failures of two watches.
	Subject string
	Ended   bool
}

// LogValue implements [slog.LogValuer]. Handlers omit an empty group.
func (Lasting) LogValue() slog.Value { return slog.GroupValue() }

// Begins is like [Kind.Attr], for the message that a [Lasting] fault has begun or has a new cause.
// The caller must log a message with [Kind.Ends] when the fault ends, or when the failing component
// stops before the agent does.
func (k Kind) Begins(subject string) slog.Attr {
	return slog.Any("incident", Lasting{k, subject, false})
}

// Ends is like [Kind.Attr], for the message that a [Lasting] fault has ended. The message must have
// at least the level Info. It has no effect if no such fault has begun.
func (k Kind) Ends(subject string) slog.Attr { return slog.Any("incident", Lasting{k, subject, true}) }

// Mark wraps err in an error that has the same text and carries the kind k.
func (k Kind) Mark(err error) error { return &marked{k, err} }

// In reports whether err, or any error that it wraps, has this kind.
func (k Kind) In(err error) bool { return errors.Is(err, &marked{kind: k}) }

// Of returns the first kind that err has, or "".
func Of(err error) Kind {
	if m, ok := errors.AsType[*marked](err); ok {
		return m.kind
	}
	return ""
}

type marked struct {
	kind Kind
	err  error
}

func (m *marked) Error() string { return m.err.Error() }

func (m *marked) Unwrap() error { return m.err }

// Is lets [Kind.In] use errors.Is. It matches a target that has the same kind and wraps no error.
func (m *marked) Is(target error) bool {
	t, ok := target.(*marked)
	return ok && t.err == nil && t.kind == m.kind
}
