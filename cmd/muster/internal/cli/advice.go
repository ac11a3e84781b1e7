package cli

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"os"
	"strings"

	"github.com/muster-sd/muster/internal/sys/errno"
)

// NoLeader is the error message that servers return while the cluster has no leader.
const (
	NoLeader       = "No cluster leader"
	noLeaderAdvice = `Electing a leader requires a quorum: more than half of the servers must be running and
connected. "muster members" shows which are running; if it lists no server, this agent
has not joined a cluster. "muster operator raft list-peers -stale" shows the voters. The
agent's log reports connection errors. Reads with -stale do not need a leader, but can
fail at a server that has had no leader since its last start.
If quorum is permanently lost, see "muster operator raft recover -h".
`
)

// The error message of an agent that cannot reach a server, and the advice that is printed after
// it.
const (
	noServers       = "No known Consul servers"
	noServersAdvice = `This agent cannot reach a server. If "muster members" lists no server, set
retry_join, or run "muster join ADDRESS" on a server, with this agent's address. If the servers
have failed, start them; if their data is lost, see "muster operator raft recover -h". Local
services, checks and maintenance mode can still be read and changed.
`
)

// A part of the error message of an agent that refuses a server, and the advice that is printed
// after it. The message already has the remedy.
const (
	refusesServer       = noServers + ": this agent refuses"
	refusesServerAdvice = `See docs/operations/recovery.md#client-agents-that-refuse-a-server.
`
)

const allUnreachableAdvice = `All of these agents are down, or this host cannot reach them. Check the network, and run
"sudo muster doctor" on their hosts.
`

// The error messages for disabled ACLs and for a missing token, each with the advice that is
// printed after it.
const (
	aclDisabled       = "ACL support disabled"
	aclDisabledAdvice = `ACLs are not enabled in the agent's configuration, so all requests are allowed. To
enable them, see docs/operations/access-control.md.
`
	noToken       = "Permission denied: anonymous token"
	noTokenAdvice = `The request had no ACL token, or had a local token and was forwarded to another datacenter,
which requires a global token. Pass a token with -token-file or MUSTER_HTTP_TOKEN_FILE.
`
)

// The error messages of a secondary datacenter without token replication, and the advice that is
// printed after them.
const (
	noLocalTokens          = "Local tokens are disabled"
	noAuthMethods          = "Token replication is required"
	tokenReplicationAdvice = `In a secondary datacenter, local tokens and auth methods require
acl.enable_token_replication = true on the servers.
`
)

// The error messages for an unknown auth method, an unknown token and a repeated ACL bootstrap,
// each with the advice that is printed after it.
const (
	unknownMethod       = "ACL not found: auth method"
	unknownMethodAdvice = `Run "muster acl auth-method list" to see the available auth methods.
`
	unknownToken       = "ACL not found"
	unknownTokenAdvice = `The cluster does not recognize the ACL token. It may have been deleted, have expired, or
belong to another cluster.
`
	bootstrapped       = "ACL bootstrap no longer allowed"
	bootstrappedAdvice = `A management token already exists. If its secret is lost, write only the reset index to
the file acl-bootstrap-reset in the leader's data directory, then run this command
again.
`
)

// The TLS error messages that a flag or setting can fix, each with the advice that is printed after
// it.
const (
	unknownCA       = "certificate signed by unknown authority"
	unknownCAAdvice = `The agent's certificate is not signed by a trusted CA. Pass the CA certificate with
-ca-file or MUSTER_CACERT.
`
	nameMismatch       = "x509: certificate is valid for"
	nameMismatchAdvice = `The agent's certificate does not match the requested address. Set -tls-server-name or
MUSTER_TLS_SERVER_NAME to a name in the certificate. All certificates created by "muster
tls bootstrap" include localhost.
`
	certificateRequired       = "tls: certificate required"
	certificateRequiredAdvice = `The agent requires a client certificate signed by a trusted CA (mTLS). Set -client-cert
and -client-key, or MUSTER_CLIENT_CERT and MUSTER_CLIENT_KEY.
`
	plainHTTP       = "server gave HTTP response to HTTPS client"
	plainHTTPAdvice = `This port serves plain HTTP. HTTPS uses a separate port, set by ports.https in the
agent's configuration.
`
)

// The agent's error messages for invalid registrations, each with the advice that is printed after
// it. The client library adds the parentheses around the message.
const (
	unspecifiedAddress       = "(Invalid service address)"
	unspecifiedAddressAdvice = `Clients cannot connect to 0.0.0.0 or ::. Omit the address to use that of the node.
`
	reservedService       = `(Invalid service ID "consul"`
	reservedServiceAdvice = `Choose another ID, or another name if the service has no ID of its own.
`
)

// adviceFor returns the advice for a known error message, or "".
func adviceFor(text string) string {
	for _, known := range []struct{ message, advice string }{
		{NoLeader, noLeaderAdvice}, {refusesServer, refusesServerAdvice}, {noServers, noServersAdvice},
		{aclDisabled, aclDisabledAdvice}, {noToken, noTokenAdvice},
		{bootstrapped, bootstrappedAdvice}, {unknownMethod, unknownMethodAdvice}, {unknownToken, unknownTokenAdvice},
		{noLocalTokens, tokenReplicationAdvice}, {noAuthMethods, tokenReplicationAdvice},
		{unknownCA, unknownCAAdvice}, {nameMismatch, nameMismatchAdvice}, {certificateRequired, certificateRequiredAdvice}, {plainHTTP, plainHTTPAdvice},
		{unspecifiedAddress, unspecifiedAddressAdvice}, {reservedService, reservedServiceAdvice},
	} {
		if strings.Contains(text, known.message) {
			return known.advice
		}
	}
	return ""
}

// adviceError is an error together with the advice to print after it. See [WithAdvice].
type adviceError struct {
	error
	advice string
}

// noAgentAdvice is printed after a failure to connect to the agent. It is a format string, whose
// argument is the name of the environment variable for the agent's address.
const noAgentAdvice = `No agent is listening at this address. Start one (see "muster agent -h"), or set the
address with -http-addr or the environment variable %s.
`

// NoAgentAdvice returns the advice to print after a failure to connect to the agent.
func NoAgentAdvice() string {
	variable, _ := new(Connection).variable("HTTP_ADDR")
	return fmt.Sprintf(noAgentAdvice, variable)
}

// TimeoutAdvice is printed after the error of a request that timed out.
const TimeoutAdvice = `The request timed out. The agent may be unresponsive or unreachable; check its log. Set
MUSTER_HTTP_TIMEOUT to change the timeout.
`

// closedAdvice is printed if the agent closed the connection before it responded.
const closedAdvice = `The agent closed the connection without a response; check its log. A client agent with
auto_encrypt does this until it has obtained its first certificate.
`

// isClosed reports whether the agent closed the connection before it responded.
func isClosed(err error) bool {
	_, ok := errors.AsType[*url.Error](err)
	return ok && (errors.Is(err, io.EOF) || errors.Is(err, errno.Reset) || errors.Is(err, errno.BrokenConnection))
}

// IsTimeout reports whether a request timed out.
func IsTimeout(err error) bool {
	late, ok := errors.AsType[interface {
		error
		Timeout() bool
	}](err)
	return ok && late.Timeout()
}

// IsUnreachable reports whether a connection was refused or its address does not exist.
func IsUnreachable(err error) bool {
	if dial, ok := errors.AsType[*net.OpError](err); !ok || dial.Op != "dial" {
		return false
	}
	_, lookupFailed := errors.AsType[*net.DNSError](err)
	return errors.Is(err, errno.Refused) || errors.Is(err, os.ErrNotExist) || lookupFailed
}

// WithAdvice attaches advice to err. If a command returns the result, the advice is printed after
// the error, instead of the default advice for that error message.
func WithAdvice(err error, advice string) error { return adviceError{err, advice} }
