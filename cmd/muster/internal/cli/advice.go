package cli

import (
	"errors"
	"net"
	"os"
	"strings"
	"syscall"
)

// What servers say that have no leader, and how to find out why.
const (
	NoLeader       = "No cluster leader"
	noLeaderAdvice = `More than half of the servers must be up and reach each other to elect one.
"muster members" shows who is up, and if it shows no server, this agent has joined
nobody yet; "muster operator raft list-peers -stale" shows whose votes count.
If this agent cannot call the servers, its log says why. Reads with -stale need no
leader. If a majority is lost for good, see "muster operator raft recover -h".
`
)

// What agents say that reach no server, and how to find out why.
const (
	noServers       = "No known Consul servers"
	noServersAdvice = `This agent reaches no server. "muster members" shows whom it knows: if it shows no
server, let it join one with "muster join ADDRESS", or set retry_join. What is
registered here, and maintenance, can be seen and changed all the same.
`
)

// What agents say to those who want to look after tokens without access control, and to
// those who show none, and what to do.
const (
	aclDisabled       = "ACL support disabled"
	aclDisabledAdvice = `Everybody may do everything: the agent's configuration does not turn access control
on. The manual has a page about how to, docs/access-control.md.
`
	noToken       = "Permission denied: anonymous token"
	noTokenAdvice = `No token came with the request. -token-file, or MUSTER_HTTP_TOKEN_FILE, names the file
that holds its secret.
`
)

// What agents say of a secret, and of a second bootstrap.
const (
	unknownMethod       = "ACL not found: auth method"
	unknownMethodAdvice = `"muster acl auth-method list" shows the names of all auth methods.
`
	unknownToken       = "ACL not found"
	unknownTokenAdvice = `No token of this cluster has the secret that came with the request. It may have been
deleted, have expired, or belong to another cluster.
`
	bootstrapped       = "ACL bootstrap no longer allowed"
	bootstrappedAdvice = `There is a token that may do everything. If nobody has its secret any more, write the
reset index, and nothing else, to the file acl-bootstrap-reset in the data directory of
the leader, and run this again.
`
)

// What the TLS library says of an agent, and which flags or settings are missing.
const (
	unknownAuthority       = "certificate signed by unknown authority"
	unknownAuthorityAdvice = `The agent's certificate is of an authority that is not trusted here. -ca-file, or
MUSTER_CACERT, names the file with the authority's certificate.
`
	otherName       = "x509: certificate is valid for"
	otherNameAdvice = `The agent's certificate does not have the name or address that was called. -tls-server-name,
or MUSTER_TLS_SERVER_NAME, says which name to expect instead: one of those that it is valid
for, or localhost, which is in all that "muster tls bootstrap" makes.
`
	certificateRequired       = "tls: certificate required"
	certificateRequiredAdvice = `The agent serves only who shows a certificate of an authority that it trusts. -client-cert
and -client-key, or MUSTER_CLIENT_CERT and MUSTER_CLIENT_KEY, name the files.
`
	speaksHTTP       = "server gave HTTP response to HTTPS client"
	speaksHTTPAdvice = `This port speaks plain HTTP. HTTPS has a port of its own, ports.https in the agent's
configuration.
`
)

// adviceFor returns what to do about an error, by what agents and libraries say, or nothing.
func adviceFor(text string) string {
	for _, known := range []struct{ said, advice string }{
		{NoLeader, noLeaderAdvice}, {noServers, noServersAdvice}, {aclDisabled, aclDisabledAdvice}, {noToken, noTokenAdvice},
		{bootstrapped, bootstrappedAdvice}, {unknownMethod, unknownMethodAdvice}, {unknownToken, unknownTokenAdvice},
		{unknownAuthority, unknownAuthorityAdvice}, {otherName, otherNameAdvice}, {certificateRequired, certificateRequiredAdvice}, {speaksHTTP, speaksHTTPAdvice},
	} {
		if strings.Contains(text, known.said) {
			return known.advice
		}
	}
	return ""
}

// adviceError is an error for which there is other advice than its text would lead to.
type adviceError struct {
	error
	advice string
}

// noAgentAdvice is said when nobody listens where a command asked, with the variable that
// says where.
const noAgentAdvice = `No agent answers there. "muster agent -h" tells how to start one; the flag
-http-addr or the environment variable %s says where it is.
`

// TimeoutAdvice is said when somebody listens where a command asked, and does not answer.
const TimeoutAdvice = `Somebody takes connections there, or the way there is cut, and no answer comes in time. The
agent's log may say why. The environment variable MUSTER_HTTP_TIMEOUT sets another limit.
`

// IsTimeout reports whether a request failed because no answer came in time.
func IsTimeout(err error) bool {
	var late interface {
		error
		Timeout() bool
	}
	return errors.As(err, &late) && late.Timeout()
}

// IsUnreachable reports whether a request failed because nobody listens at its
// address, or because there is no such address.
func IsUnreachable(err error) bool {
	var dial *net.OpError
	if !errors.As(err, &dial) || dial.Op != "dial" {
		return false
	}
	var lookup *net.DNSError
	return errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, os.ErrNotExist) || errors.As(err, &lookup)
}

// WithAdvice returns err with advice that replaces the default advice for its message.
func WithAdvice(err error, advice string) error { return adviceError{err, advice} }
