package doctor

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
)

const (
	serviceFix   = "The service itself reports a failure. Its own log has the cause."
	timeoutFix   = "The check exceeds its timeout. Repair the slow or unreachable service, or raise the timeout."
	sandboxFix   = "It runs as the agent's user, and the systemd unit hides /home and /tmp and prevents sudo."
	displacedFix = "Give each check its own ID, and register the instance again with ?replace-existing-checks."
	unknownFix   = "Find the cause for each instance."
)

// The catalog stores a check's result only as text. The agent writes its beginning, in a format that clients rely on.
// The rest may come from the service, and is never searched.
var (
	httpStatus = regexp.MustCompile(`^HTTP (\S+) .*?: (\d{3}) `)
	dialError  = regexp.MustCompile(`^(dial |\w+ "https?://)`)
	grpcStatus = regexp.MustCompile(`^(gRPC |rpc error: code = )`)
	grpcDial   = regexp.MustCompile(`^rpc error: code = (DeadlineExceeded|Unavailable desc = (connection|name resolver) error)`)
	quoted     = regexp.MustCompile(`"(\\.|[^"\\])*"?`)
)

// withType restores the type of a node's check from an agent's configuration file, which the catalog omits.
func withType(c health.Check, e health.Entry) *health.Check {
	hasAgent := slices.ContainsFunc(e.Checks, func(other *health.Check) bool { return other.ID == health.SerfHealth })
	switch {
	case c.Type != "" || c.ServiceID != "" || !hasAgent:
	case httpStatus.MatchString(c.Output), dialError.MatchString(c.Output):
		c.Type = check.HTTP // its remedies include those of TCP
	case strings.HasPrefix(c.Output, check.ExpiredOutput("")):
		c.Type = check.TTL
	default:
		c.Type = "unknown"
	}
	return &c
}

// remedyOf returns the likely cause of a check's failure, and its remedy.
func remedyOf(c *health.Check) string {
	timeout, _ := time.ParseDuration(c.Timeout)
	if c.Interval != "" && check.UnitHint("timeout", timeout) != "" || strings.HasSuffix(c.Output, check.UnitAdvice) {
		return "The check's timeout or TTL is below one millisecond: " + check.UnitAdvice + "."
	}
	switch c.Type {
	case check.Displaced:
		return "Another instance has taken the ID of this TTL check. " + displacedFix
	case "":
		return "No agent runs this check. Update it in the catalog, or register the service with an agent."
	case check.TTL:
		if strings.HasPrefix(c.Output, check.ExpiredOutput("")) {
			return "The application has stopped updating its TTL check, or does so too seldom. Restart it, or raise the TTL."
		}
		return "The application has not reported this TTL check as passing. Check that it updates this check ID at this agent."
	case check.Alias:
		return "The alias check follows a service or node that is failing, missing or hidden from its token. Repair that, or correct the alias."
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
	return unknownFix
}

// responseRemedy explains an HTTP response. rest is the output after the status code.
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

func commandRemedy(c *health.Check) string {
	switch {
	case strings.HasPrefix(c.Output, "Timed out ("):
		return timeoutFix
	case c.Type == check.Script:
		return "The script cannot run, or has not exited with 0; 1 means warning, and other codes critical. " + sandboxFix
	case strings.HasPrefix(c.Output, "Docker API: "):
		return "The agent cannot run the check in the container. Check the container's ID, and the agent's access to the Docker socket."
	}
	return serviceFix
}

// connectionRemedies explains the errors of Go's network libraries. The first match applies.
var connectionRemedies = []struct {
	signs []string
	fix   string
}{
	{[]string{"HTTP response to HTTPS", "malformed HTTP", "not look like a TLS"}, "The check and the service use different protocols. Correct the scheme or the port of the check."},
	{[]string{"proxyconnect"}, "The check goes through the proxy in the agent's environment. Add its host to NO_PROXY."},
	{[]string{"certificate has expired"}, "The service's certificate has expired or is not valid yet. Renew it, and check the clocks."},
	{[]string{"unknown authority"}, "The agent does not trust the CA of the service. Set tls_skip_verify, or add the CA to the host's trust store and restart the agent. " + oneAtATime},
	{[]string{"x509:"}, "The service's certificate is not valid for the host name in the check. Set tls_server_name, or reissue the certificate."},
	{[]string{"remote error: tls"}, "The service rejects the TLS handshake. If it requires a client certificate, set enable_agent_tls_for_checks."},
	{[]string{"lookup "}, "The host name in the check does not resolve on that node. Correct the name or the resolver."},
	{[]string{"connection refused"}, "Nothing listens at the check's address. Start the service, correct the check's host and port, or deregister the instance if it is gone."},
	{[]string{"no route to host", "is unreachable", "i/o timeout"}, "The agent cannot reach the check's address. Check the address, the route and the firewall."},
	{[]string{"deadline exceeded", "Timeout exceeded"}, timeoutFix},
}

// connectionRemedy explains a network check that got no response.
func connectionRemedy(c *health.Check, err string) string {
	if c.Output == "" {
		return "The check has no output. Its first run has not ended, or its agent sets discard_check_output."
	}
	for _, r := range connectionRemedies {
		if slices.ContainsFunc(r.signs, func(sign string) bool { return strings.Contains(err, sign) }) {
			return r.fix
		}
	}
	return unknownFix
}
