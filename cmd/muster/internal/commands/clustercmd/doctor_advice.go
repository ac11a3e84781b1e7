package clustercmd

import (
	"cmp"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strings"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

const (
	stoppedAgentAdvice = `If the agent has stopped, "sudo muster doctor" on its host shows why. By default, an agent
accepts API and DNS clients only from its own host; see client_addr and addresses.
`
	fallbacksFailedAdvice = `The other agents in MUSTER_HTTP_FALLBACK_ADDRS failed too. Check the network, and run
"sudo muster doctor" on the servers' hosts. If the servers are lost, see docs/operations/recovery.md.
`
	otherProgramAdvice = `The response is not from an agent's HTTP API. Check the port and path in -http-addr or
MUSTER_HTTP_ADDR. If they are right, another program holds the port: "sudo ss -tlnp" names it.
`
	schemeAdvice = `This port serves HTTPS. Begin the address with https://, and set MUSTER_CACERT.
`
	doctorTokenAdvice = `The agent is running, but an examination needs a token with operator:read. Pass one with
-token-file (sudo drops MUSTER_* variables), or run ". DIR/cli.env; muster doctor" on the
host with the output of "muster setup init" or "muster tls bootstrap". Other datacenters
require a global token.
`
)

var errNoDiagnosis = errors.New("the response is not a diagnosis")

// explain returns the command's error after none of the agents in configs could examine the
// datacenter. err is the error of the first agent. explain attaches advice, for which it may
// consult systemd and the journal on this host.
func (r *doctorRunner) explain(configs []*api.Config, err error) error {
	config := configs[0]
	status, _ := errors.AsType[api.StatusError](err)
	unit, down := r.unitAdvice()
	var advice string
	switch {
	case isDenial(status, "Permission denied"):
		advice = doctorTokenAdvice + quoteLog("The agent's latest warnings", r.recentWarnings())
	case isDenial(status, "ACL not found"): // package cli prints its usual advice for this error
	case status.Code == http.StatusBadRequest && strings.Contains(status.Body, "HTTPS"):
		advice = schemeAdvice
	case isForeign(err):
		if advice = proxyAdvice(config, http.ProxyFromEnvironment) + otherProgramAdvice; status.Code != 0 {
			err = fmt.Errorf("%s returned status %d", r.connection.ServerAddress(), status.Code) // omit the body, which may be a whole web page
		}
	case len(configs) > 1 && unit == "" && (cli.IsUnreachable(err) || cli.IsTimeout(err)):
		advice = proxyAdvice(config, http.ProxyFromEnvironment) + fallbacksFailedAdvice
	case cli.IsUnreachable(err):
		advice, down = cli.NoAgentAdvice()+cmp.Or(unit+r.lastLog(), stoppedAgentAdvice), false
	case cli.IsTimeout(err) && unit != "":
		down = true
	case status.Code != http.StatusInternalServerError && !isTLSRejection(err):
		advice = proxyAdvice(config, http.ProxyFromEnvironment)
	}
	if down {
		advice += unit + r.lastLog()
	}
	if err = fmt.Errorf("cannot examine the datacenter: %w", err); advice == "" {
		return err
	}
	return cli.WithAdvice(err, advice)
}

// isDenial reports whether an agent has denied a request for the given reason. The Consul API
// distinguishes the reasons only by these fixed messages.
func isDenial(status api.StatusError, reason string) bool {
	return status.Code == http.StatusForbidden && !isForeign(status) && strings.Contains(status.Body, reason)
}

// isTLSRejection reports whether either side has rejected the TLS handshake.
func isTLSRejection(err error) bool {
	_, unverified := errors.AsType[*tls.CertificateVerificationError](err)
	op, ok := errors.AsType[*net.OpError](err)
	return unverified || (ok && op.Op == "remote error")
}

// isForeign reports whether err stands for a response that no agent would send, so that another
// program must have responded.
func isForeign(err error) bool {
	status, _ := errors.AsType[api.StatusError](err)
	_, notJSON := errors.AsType[*json.SyntaxError](err)
	return notJSON || errors.Is(err, errNoDiagnosis) || status.Code == http.StatusNotFound || strings.HasPrefix(status.Body, "<") ||
		strings.Contains(err.Error(), "malformed HTTP")
}

// proxyAdvice returns advice that names the HTTP proxy through which requests to the agent are
// sent, or "" if there is no proxy.
func proxyAdvice(config *api.Config, proxyFor func(*http.Request) (*url.URL, error)) string {
	address := config.Address
	if !strings.Contains(address, "://") {
		address = config.Scheme + "://" + address
	}
	target, err := url.Parse(address)
	if err != nil {
		return ""
	}
	proxy, _ := proxyFor(&http.Request{URL: target})
	if proxy == nil {
		return ""
	}
	return fmt.Sprintf("%s_PROXY sends the request through %s. To connect directly, add %s to NO_PROXY.\n",
		strings.ToUpper(target.Scheme), cli.Printable(proxy.Host), cli.Printable(target.Hostname()))
}
