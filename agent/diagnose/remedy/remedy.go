// Package remedy suggests how to repair a failing health check. "muster doctor", "muster why" and
// the Web UI all show its advice.
package remedy

import (
	"cmp"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
)

const (
	serviceFix = "The service itself reports a failure. Its own log has the cause."
	timeoutFix = "The check exceeds its timeout. Repair the slow or unreachable service, or raise the timeout."
	refusedFix = "Nothing listens at the check's address. Start the service, correct the check's host and port, or deregister the instance if it is gone."
	sandboxFix = "It runs as the agent's user, and the systemd unit hides /home and /tmp and prevents sudo."

	// Displaced is the remedy for an instance that has lost its TTL check, because another instance
	// registered a check with the same ID.
	Displaced = "Give each check its own ID, and register the instance again with ?replace-existing-checks."
	// OneAtATime explains how to restart agents safely. It is appended to every remedy that asks
	// the operator to restart a working agent.
	OneAtATime = `Restart one agent at a time, and a server only after "muster operator autopilot wait NODE" succeeds. ` +
		"A client agent's instances leave DNS while it restarts, unless the packaged systemd unit restarts it or it runs with leave_on_terminate = false."
)

// These expressions classify a failure by the check's output, because the catalog stores no
// structured result. They match the part of the output that the agent writes, whose format is
// stable because clients rely on it. The rest of the output may come from the checked service, and
// is never searched.
var (
	httpStatus = regexp.MustCompile(`^HTTP (\S+) .*?: (\d{3}) `)
	dialError  = regexp.MustCompile(`^(dial |\w+ "https?://)`)
	grpcStatus = regexp.MustCompile(`^(gRPC |rpc error: code = )`)
	grpcDial   = regexp.MustCompile(`^rpc error: code = (DeadlineExceeded|Unavailable desc = (connection|name resolver) error)`)
	// ownRefusal matches a "connection refused" error for a loopback or wildcard address.
	ownRefusal = regexp.MustCompile(`(dial tcp |->)(127(\.\d+){3}|0\.0\.0\.0|\[::1?\]|):\d+: \w+: (connection refused|No connection could be made)`)
	quoted     = regexp.MustCompile(`"(\\.|[^"\\])*"?`)
)

// Check is a failing check from the catalog, together with facts about it that the catalog does not
// store.
type Check struct {
	health.Check
	// HasAgent is set if an agent runs on the check's node.
	HasAgent bool
	// HasPassed is set if the check is known to have passed before, which shows that its address is
	// correct.
	HasPassed bool
	// The remaining fields are known only to the agent that runs the check, and are zero elsewhere.
	// Unreported is set for a TTL check that has never been updated, and HasRun for a check that
	// has had a result.
	TTL                     time.Duration
	Unreported, HasRun      bool
	AliasNode, AliasService string
}

// unknownType is returned by [Check.kind] if the catalog omits the check's type, and the output
// does not reveal it.
const unknownType = "unknown"

// kind returns the check's type. The catalog omits the type of a node check that is defined in an
// agent's configuration file, so kind infers that type from the output.
func (c *Check) kind() string {
	switch {
	case c.Type != "" || c.ServiceID != "" || !c.HasAgent:
		return c.Type
	case httpStatus.MatchString(c.Output), dialError.MatchString(c.Output):
		return check.HTTP // the remedies for HTTP also cover TCP checks
	case c.HasExpired():
		return check.TTL
	}
	return unknownType
}

// HasExpired reports whether the output is that of a TTL check whose updates have stopped.
func (c *Check) HasExpired() bool { return strings.HasPrefix(c.Output, check.ExpiredOutput("")) }

// awaitsRun reports whether the check seems to be waiting for its first run: an agent runs it at an
// interval, and there is no sign of a result yet.
func (c *Check) awaitsRun() bool {
	interval, _ := time.ParseDuration(c.Interval) // an empty string gives zero
	return interval > 0 && c.HasAgent && c.kind() != "" && !c.HasRun && health.AwaitsResult(c.Status, c.Output)
}

// Of returns the likely cause of a check's failure and its remedy, as sentences.
func Of(c *Check) string {
	timeout, _ := time.ParseDuration(c.Timeout) // an empty string gives zero
	if c.Interval == "" {
		timeout = 0 // without an interval, the timeout is never used
	}
	if hint := cmp.Or(check.UnitHint("TTL", c.TTL), check.UnitHint("timeout", timeout)); hint != "" {
		return "Correct the definition, because " + hint + "."
	}
	// The catalog does not store a check's TTL, so look for the advice that the agent added to the
	// output.
	if strings.HasSuffix(c.Output, check.UnitAdvice) {
		return "Correct the check's timeout or TTL: " + check.UnitAdvice + "."
	}
	if c.awaitsRun() {
		return "The check has not run yet, unless its agent has discard_check_output set. Wait for its first run; after an agent's start, checks take turns."
	}
	switch c.kind() {
	case check.Displaced:
		return "Another instance has taken the ID of this TTL check. " + Displaced
	case "":
		return "No agent runs this check. Update it in the catalog, or register the service with an agent."
	case unknownType:
		return fmt.Sprintf(`The agent on %s runs this check. For details, run "muster why" there.`, c.Node)
	case "bridge":
		return "Change the registration in the application, because the bridge only copies its status."
	case check.Container:
		return `The check reflects the container's state and labels. Start, unpause or remove the container, correct its label, or restore the agent's access to Docker, as the output indicates. "docker logs" shows why a container failed.`
	case check.TTL:
		return ttlRemedy(c)
	case check.Alias:
		return aliasRemedy(c)
	case check.Script, check.Docker:
		return commandRemedy(c)
	case check.HTTP:
		if match := httpStatus.FindStringSubmatch(c.Output); match != nil {
			return responseRemedy(match[1], match[2], c.Output[len(match[0]):])
		}
		return connectionRemedy(c, quoted.ReplaceAllString(c.Output, "")) // errors quote the URL and malformed responses
	case check.GRPC, check.TCP, check.UDP, check.H2Ping:
		if grpcStatus.MatchString(c.Output) && !grpcDial.MatchString(c.Output) {
			return serviceFix
		}
		return connectionRemedy(c, c.Output)
	}
	return targetRemedy(c)
}

// targetRemedy returns the generic advice for a failure whose cause is unknown.
func targetRemedy(c *Check) string { return "Test the check's target from " + c.Node + "." }

func ttlRemedy(c *Check) string {
	endpoint := url.URL{Path: "/v1/agent/check/pass/" + c.ID}
	call := fmt.Sprintf("It must call PUT %s on %s", endpoint.EscapedPath(), c.Node)
	if c.TTL > 0 {
		call += fmt.Sprint(" at least every ", c.TTL)
	}
	switch {
	case c.Output == check.RebootedOutput:
		return "The reboot has ended the application, so the agent has discarded its report. " + call + "."
	case c.Unreported:
		return "The application has not reported yet. " + call + "."
	case c.HasExpired():
		return "The application has stopped reporting, or does so too seldom. Restart it, or raise the TTL. " + call + "."
	case c.Output == "":
		return "The application has not reported yet, or has reported this status. Its own log has the cause."
	}
	return "The application has reported this status. Its own log has the cause."
}

func aliasRemedy(c *Check) string {
	target := "a service or node"
	if c.AliasService != "" {
		target = fmt.Sprintf("the instance %s on %s", c.AliasService, cmp.Or(c.AliasNode, c.Node))
	} else if c.AliasNode != "" {
		target = "the node " + c.AliasNode
	}
	return "The alias check follows " + target + ", which is failing, missing or hidden from its token. Repair that, or correct the alias."
}

// responseRemedy returns the remedy for an HTTP check that got an unacceptable response. rest is
// the part of the check's output after the status code.
func responseRemedy(method, status, rest string) string {
	line, _, _ := strings.Cut(rest, "Output: ")
	switch {
	case strings.Contains(line, "(expected a body "):
		return "The response has an accepted status code, but its body does not match expect_body. If the body reports a failure, " +
			"the service's log has the cause. Otherwise, correct the expression or the check's path."
	case strings.Contains(line, "(expected status ") && status < "400":
		return "The service responds without an error, but the check does not accept this status code. Add it to expect_status, or correct the check's path."
	case method != strings.ToUpper(method) && (status == "400" || status == "405" || status == "501"):
		return fmt.Sprintf("The check's method %.32q is not in upper case, and HTTP methods are case-sensitive. Set method to %.32q.", method, strings.ToUpper(method))
	}
	return statusRemedy(status)
}

func statusRemedy(status string) string {
	switch status {
	case "401", "403":
		return "The endpoint requires credentials. Send them in the check's header, or exempt the health path."
	case "400", "404", "405":
		return "The service runs, but does not serve this request. Correct the check's scheme, path, method or Host header."
	case "429":
		return "The service is overloaded or rate limits the check. Exempt the check, or raise its interval."
	}
	return serviceFix
}

func commandRemedy(c *Check) string {
	switch {
	case strings.HasPrefix(c.Output, "Timed out ("):
		return timeoutFix
	case strings.HasPrefix(c.Output, "Scripts are disabled on this agent"):
		return "The agent may no longer run this check. Move it into a configuration file with enable_local_script_checks, deregister it, or set enable_script_checks."
	case c.Type == check.Script:
		return "The script cannot run, or has not exited with 0; 1 means warning, and other codes critical. " + sandboxFix
	case strings.HasPrefix(c.Output, "Docker API: "):
		return "The agent cannot run the check in the container. Check the container's ID, and the agent's access to the Docker socket."
	}
	return serviceFix
}

// connectionRemedies maps substrings of the errors from Go's network libraries to remedies. The
// first matching entry applies. The check may have run on any system, so an entry also lists the
// wording of Windows.
var connectionRemedies = []struct {
	signs []string
	fix   string
}{
	{[]string{"HTTP response to HTTPS", "malformed HTTP", "not look like a TLS"}, "The check and the service use different protocols. Correct the scheme or the port of the check."},
	{[]string{"proxyconnect"}, "The check goes through the proxy in the agent's environment. Add its host to NO_PROXY."},
	{[]string{"certificate has expired"}, "The service's certificate has expired or is not valid yet. Renew it, and check the clocks."},
	{[]string{"unknown authority"}, "The agent does not trust the CA of the service. Add the CA to the host's trust store, or on Linux set SSL_CERT_FILE in the agent's environment to the CA's file. " +
		"With enable_agent_tls_for_checks, checks trust only the agent's own CAs instead. After any of these changes, restart the agent. " + OneAtATime},
	{[]string{"x509:"}, "The service's certificate is not valid for the host name in the check. Set tls_server_name, or reissue the certificate."},
	{[]string{"remote error: tls"}, "The service rejects the TLS handshake. If it requires a client certificate, set enable_agent_tls_for_checks."},
	{[]string{"lookup "}, "The host name in the check does not resolve on that node. Correct the name or the resolver."},
	{[]string{"connection refused", "actively refused"}, refusedFix},
	{[]string{"no route to host", "is unreachable", "i/o timeout", "unreachable host", "unreachable network", "did not properly respond"}, "The agent cannot reach the check's address. Check the address, the route and the firewall."},
	{[]string{"deadline exceeded", "Timeout exceeded"}, timeoutFix},
}

// connectionRemedy returns the remedy for a network check that got no response. err is the text of
// the check's error.
func connectionRemedy(c *Check, err string) string {
	if c.Output == "" {
		return "The check has no output. Its first run has not ended, or its agent sets discard_check_output."
	}
	for _, r := range connectionRemedies {
		if !slices.ContainsFunc(r.signs, func(sign string) bool { return strings.Contains(err, sign) }) {
			continue
		}
		if r.fix == refusedFix && !c.HasPassed && ownRefusal.MatchString(err) {
			return refusedFix + " localhost is the agent's own container or host, so for an application in another container, check its name or address."
		}
		return r.fix
	}
	return targetRemedy(c)
}
