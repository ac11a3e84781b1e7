package doctor

import (
	"slices"
	"strings"

	"github.com/muster-sd/muster/health"
)

// checkRemedies explains failing checks by their output. The first match applies.
var checkRemedies = []struct {
	signs []string
	fix   string
}{
	{[]string{"TTL expired"}, "The application has stopped updating its TTL check, or does so too seldom. Restart it, or raise the TTL."},
	{[]string{"Aliased check", "could not be found on node", "aliased node"}, "The alias check follows a service or node that is failing, missing or hidden from its token. Repair that, or correct the alias."},
	{[]string{"HTTP response to HTTPS", "HTTP request to an HTTPS", "sent to HTTPS port", "malformed HTTP", "not look like a TLS"}, "The check and the service use different protocols. Correct the scheme or the port of the check."},
	{[]string{": 401 ", ": 403 "}, "The endpoint requires credentials. Send them in the check's header, or exempt the health path."},
	{[]string{": 400 ", ": 404 ", ": 405 "}, "The service runs, but does not serve this request. Correct the check's path, method or Host header."},
	{[]string{": 429 "}, "The service is overloaded or rate limits the check. Exempt the check, or raise its interval."},
	{[]string{" Output: ", "serving status"}, "The service itself reports a failure. Its own log has the cause."},
	{[]string{"proxyconnect"}, "The check goes through the proxy in the agent's environment. Add its host to NO_PROXY."},
	{[]string{"certificate has expired"}, "The service's certificate has expired or is not valid yet. Renew it, and check the clocks."},
	{[]string{"unknown authority"}, "The agent does not trust the CA of the service. Add it to the host's trust store and restart the agent, or set tls_skip_verify."},
	{[]string{"x509:"}, "The service's certificate does not fit the name in the check. Set tls_server_name, or reissue the certificate."},
	{[]string{"remote error: tls"}, "The service rejects the TLS handshake. If it requires a client certificate, set enable_agent_tls_for_checks."},
	{[]string{"lookup "}, "The host name in the check does not resolve on that node. Correct the name or the resolver."},
	{[]string{"Docker API"}, "The agent cannot run the check in the container. Check the container's ID, and the agent's access to the Docker socket."},
	{[]string{"connection refused"}, "Nothing listens at the check's address. Start the service, correct the check's host and port, or deregister the instance if it is gone."},
	{[]string{"no route to host", "is unreachable", "i/o timeout"}, "The agent cannot reach the check's address. Check the address, the route and the firewall."},
	{[]string{"Timed out", "deadline exceeded", "Timeout exceeded"}, "The check exceeds its timeout. Repair the slow or unreachable service, or raise the timeout."},
	{[]string{"cannot run ", "not found", "ermission denied", "not permitted", "o such file", "Read-only file", "new privileges"},
		"The command or its files are missing or inaccessible. It runs as the agent's user, and the systemd unit hides /home and /tmp and prevents sudo."},
}

// remedyOf returns the likely cause of a check's failure, and its remedy.
func remedyOf(c *health.Check) string {
	for _, r := range checkRemedies {
		if slices.ContainsFunc(r.signs, func(sign string) bool { return strings.Contains(c.Output, sign) }) {
			return r.fix
		}
	}
	switch {
	case c.Type == "":
		return "No agent runs this check. Update it in the catalog, or register the service with an agent."
	case c.Type == "ttl":
		return "The application has not reported this TTL check as passing. Check that it updates this check ID at this agent."
	case c.Type == "script":
		return "The script has not exited with 0; 1 means warning, and other codes critical. Run it as the agent's user."
	case c.Output == "":
		return "The check may not have run yet; its interval is " + c.Interval + `. Shorten that, or register it with status = "passing".`
	}
	return "Find the cause for each instance."
}
