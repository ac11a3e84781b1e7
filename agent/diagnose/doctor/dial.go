package doctor

import (
	"crypto/x509"
	"errors"
	"slices"
	"syscall"

	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/internal/incident"
	"github.com/muster-sd/muster/internal/sys/errno"
)

// dialFault is a code for the reason why a connection to a server port failed. The codes must never
// change, because servers of other releases read them in reports.
type dialFault string

// dialFaults classifies connection errors by their Go types, and gives the code and explanation for
// each class. The first matching entry applies.
var dialFaults = []struct {
	fault   dialFault
	matches func(error) bool
	cause   cause
}{
	{"cluster", isOneOf(&rpc.HandshakeError{Status: rpc.StatusWrongCluster}), otherCluster},
	{"target", isOneOf(&rpc.HandshakeError{Status: rpc.StatusWrongTarget}), otherServer},
	{"tls", isOneOf(&rpc.HandshakeError{Status: rpc.StatusNoTLS}, &rpc.HandshakeError{Status: rpc.StatusTLSOnly}), tlsMismatch},
	{"key", isOneOf(&rpc.HandshakeError{Status: rpc.StatusNoKey}), otherKey},
	{"expired", isExpiry, expired},
	{"untrusted", hasType[x509.UnknownAuthorityError], untrusted},
	{"name", hasType[x509.HostnameError], wrongName},
	{"tls", incident.TLSMismatch.In, tlsMismatch},
	{"expired", incident.TLSExpired.In, expired},
	{"untrusted", incident.TLSUntrusted.In, untrusted},
	{"rejected", incident.TLSRejected.In, tlsRejected},
	{"limit", isOneOf(&rpc.HandshakeError{Status: rpc.StatusTooMany}), tooMany},
	{"files", isOneOf(errno.TooManySockets, syscall.ENFILE), noFiles},
	{"ports", isOneOf(errno.AddressUnavailable), noLocalPort},
	{"route", isOneOf(errno.NetworkUnreachable, errno.HostUnreachable), noRoute},
	{"refused", isOneOf(errno.Refused), noListener},
}

func dialFaultOf(err error) dialFault {
	for _, d := range dialFaults {
		if d.matches(err) {
			return d.fault
		}
	}
	return ""
}

// dialCause explains a failed connection from its fault code. If the code is unknown, it falls back
// to matching the error's text.
func dialCause(fault dialFault, text string) cause {
	for _, d := range dialFaults {
		if d.fault == fault {
			return d.cause
		}
	}
	return causeOf(text)
}

func isOneOf(targets ...error) func(error) bool {
	return func(err error) bool {
		return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
	}
}

func hasType[T error](err error) bool {
	_, ok := errors.AsType[T](err)
	return ok
}

func isExpiry(err error) bool {
	invalid, ok := errors.AsType[x509.CertificateInvalidError](err)
	return ok && invalid.Reason == x509.Expired
}
