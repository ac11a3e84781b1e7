package remedy

import (
	"strings"
	"testing"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
)

func TestRemedies(t *testing.T) {
	for output, want := range map[string]string{
		"HTTP GET http://a/: 401 Unauthorized Output: ":            "credentials",
		"HTTP GET http://a/: 404 Not Found Output: not found":      "path",
		"HTTP GET http://a/: 500 Error Output: connection refused": "service itself",
		"http: server gave HTTP response to HTTPS client":          "scheme",
		"x509: certificate signed by unknown authority":            "restart the agent. Restart one agent at a time",
		"x509: certificate is valid for a, not b":                  "tls_server_name",
		"proxyconnect tcp: connection refused":                     "NO_PROXY",
		"dial tcp: lookup a: connection refused":                   "does not resolve",
		"dial tcp 192.0.2.1:1: connect: connection refused":        "Nothing listens",
		"": "first run has not ended",
	} {
		if got := Of(&Check{Type: "http", Output: output}); !strings.Contains(got, want) {
			t.Errorf("%q: got %q", output, got)
		}
	}
}

func TestRemedyOfAnUntrustedCAKeepsVerification(t *testing.T) {
	got := Of(&Check{Type: "http", Output: "x509: certificate signed by unknown authority"})
	for _, want := range []string{"trust store", "SSL_CERT_FILE", "enable_agent_tls_for_checks"} {
		if !strings.Contains(got, want) {
			t.Errorf("%q does not name %s", got, want)
		}
	}
	if strings.Contains(got, "tls_skip_verify") {
		t.Errorf("%q suggests turning verification off", got)
	}
}

func TestRemedyOfATTLCheckEscapesItsID(t *testing.T) {
	for id, want := range map[string]string{
		"service:web/1":      "/pass/service:web/1 on n1",
		`up? "muster leave"`: "/pass/up%3F%20%22muster%20leave%22 on n1",
	} {
		if got := Of(&Check{Type: check.TTL, ID: id, Node: "n1", Unreported: true}); !strings.Contains(got, want) {
			t.Errorf("%q: got %q, want %q", id, got, want)
		}
	}
}

func TestRemedyOfAMethodInLowerCase(t *testing.T) {
	for output, want := range map[string]string{
		"HTTP get http://a/: 400 Bad Request":                               `method "get" is not in upper case`,
		"HTTP Post http://a/: 405 Method Not Allowed (expected status 200)": `Set method to "POST"`,
		"HTTP get http://a/: 501 Unsupported method ('get')":                `Set method to "GET"`,
		"HTTP get http://a/: 503 Service Unavailable":                       "service itself",
		"HTTP GET http://a/: 501 Not Implemented":                           "service itself",
	} {
		if got := Of(&Check{Type: "http", Output: output + " Output: "}); !strings.Contains(got, want) {
			t.Errorf("%q: got %q", output, got)
		}
	}
}

func TestRemediesOfExpectedResponses(t *testing.T) {
	for line, want := range map[string]string{
		"200 OK (expected status 204 or 404)":                  "expect_status",
		"302 Found (expected status 200)":                      "expect_status",
		"200 OK (expected a body that matches `UP`)":           "expect_body",
		"401 Unauthorized (expected a body that matches `UP`)": "expect_body",
		"200 OK (expected a body that matches `x Output: y`)":  "expect_body",
		"401 Unauthorized (expected status 200)":               "credentials",
		"404 Not Found (expected status 2xx)":                  "path",
		"503 Service Unavailable (expected status 200 or 401)": "service itself",
		"302 Found (expected status 2xx)":                      "expect_status",
	} {
		if got := Of(&Check{Type: "http", Output: "HTTP GET http://a/: " + line + " Output: text"}); !strings.Contains(got, want) {
			t.Errorf("%q: got %q", line, got)
		}
	}
}

func TestRemediesIgnoreTheServicesText(t *testing.T) {
	for _, c := range []struct{ kind, output, want string }{
		{"http", "HTTP GET http://a/: 503 Unavailable Output: upstream billing: 404 Not Found", "service itself"},
		{"http", "HTTP GET http://a/: 503 Unavailable Output: cache TTL expired", "service itself"},
		{"http", "HTTP GET http://a/: 503 Unavailable Output: (expected a body that matches `UP`)", "service itself"},
		{"http", `Get "http://a/proxyconnect": dial tcp: connection refused`, "Nothing listens"},
		{"grpc", "rpc error: code = Unavailable desc = database: connection refused", "service itself"},
		{"grpc", `rpc error: code = Unavailable desc = connection error: desc = "connection refused"`, "Nothing listens"},
		{"ttl", "TTL expired", "raise the TTL"},
		{"ttl", "cache TTL expired", "has reported this status"},
		{"script", "Timed out (1s) running check", "raise the timeout"},
		{"script", "Scripts are disabled on this agent from remote calls", "into a configuration file"},
		{"docker", "Scripts are disabled on this agent from remote calls", "into a configuration file"},
		{"container", "unhealthy: connection refused", "docker logs"},
		{"container", "the port has failed while Docker was unreachable", "access to Docker"},
		{"script", "sh: 1: curl: not found", "agent's user"},
		{"script", "database: connection refused", "exited with 0"},
		{"alias", `Aliased check "a" failing: TTL expired`, "alias"},
		{"", "TTL expired", "No agent"},
	} {
		if got := Of(&Check{Type: c.kind, Output: c.output}); !strings.Contains(got, c.want) {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

func TestRemedyNamesTheUnit(t *testing.T) {
	for timeout, want := range map[string]string{"5ns": "nanoseconds", "999µs": "nanoseconds", "1ms": "firewall", "": "firewall"} {
		got := Of(&Check{Type: check.TCP, Interval: "1s", Timeout: timeout, Output: "dial tcp 127.0.0.1:1: i/o timeout"})
		if !strings.Contains(got, want) {
			t.Errorf("timeout %q: got %q, want %q", timeout, got, want)
		}
	}
}

func TestNodeCheckWithoutAType(t *testing.T) {
	for output, withAgent := range map[string]string{
		"disk full": "The agent on n1 runs this check", "dial tcp: connection refused": "Nothing listens", "TTL expired": "raise the TTL",
	} {
		for hasAgent, want := range map[bool]string{false: "No agent runs", true: withAgent} {
			if got := Of(&Check{Node: "n1", Output: output, HasAgent: hasAgent}); !strings.Contains(got, want) {
				t.Errorf("%q, with an agent (%t): got %q", output, hasAgent, got)
			}
		}
	}
}

func TestTimeoutMattersOnlyWithAnInterval(t *testing.T) {
	if got := Of(&Check{Type: check.TTL, Timeout: "5ns"}); strings.Contains(got, "nanoseconds") {
		t.Errorf("got %q", got)
	}
}

func TestOnlyLoopbackRefusalsMentionContainers(t *testing.T) {
	for _, c := range []struct {
		kind, output string
		want         bool
	}{
		{"http", `Get "http://localhost:80/": dial tcp 127.0.0.1:80: connect: connection refused`, true},
		{"tcp", "dial tcp [::1]:80: connect: connection refused", true},
		{"tcp", "dial tcp 127.0.0.1:80: connectex: No connection could be made because the target machine actively refused it.", true},
		{"tcp", "dial tcp :80: connect: connection refused", true},
		{"tcp", "dial tcp 0.0.0.0:80: connect: connection refused", true},
		{"udp", "read udp 127.0.0.1:40000->127.0.0.2:53: read: connection refused", true},
		{"grpc", `rpc error: code = Unavailable desc = connection error: desc = "transport: Error while dialing: dial tcp 127.0.0.1:80: connect: connection refused"`, true},
		{"tcp", "dial tcp 10.127.0.1:80: connect: connection refused", false},
		{"tcp", "dial tcp [fd00::1]:80: connect: connection refused", false},
		{"tcp", "dial tcp 127.0.0.1:80: i/o timeout", false},
		{"tcp", "dial tcp: lookup web on 127.0.0.11:53: read udp 127.0.0.1:40000->127.0.0.11:53: read: connection refused", false},
		{"http", `Get "http://web/": proxyconnect tcp: dial tcp 127.0.0.1:3128: connect: connection refused`, false},
	} {
		got := Of(&Check{Type: c.kind, Output: c.output})
		if strings.Contains(got, "own container") != c.want {
			t.Errorf("%s: got %q", c.output, got)
		}
		got = Of(&Check{Type: c.kind, Output: c.output, HasPassed: true})
		if strings.Contains(got, "own container") {
			t.Errorf("%s, after a success: got %q", c.output, got)
		}
	}
}

func TestCheckThatHasNotRun(t *testing.T) {
	for name, c := range map[string]struct {
		edit func(*Check)
		want bool
	}{
		"a script":         {func(*Check) {}, true},
		"a node's check":   {func(c *Check) { c.Type, c.ServiceID = "", "" }, true},
		"a failure":        {func(c *Check) { c.Output = "no space" }, false},
		"discarded output": {func(c *Check) { c.HasRun = true }, false},
		"a warning":        {func(c *Check) { c.Status = health.Warning }, false},
		"a TTL":            {func(c *Check) { c.Type, c.Interval = check.TTL, "0s" }, false},
		"no agent":         {func(c *Check) { c.HasAgent = false }, false},
		"another writer":   {func(c *Check) { c.Type = "" }, false},
	} {
		facts := Check{ServiceID: "web", Type: check.Script, Interval: "5m0s", Status: health.Critical, HasAgent: true}
		c.edit(&facts)
		if got := Of(&facts); strings.Contains(got, "has not run yet") != c.want {
			t.Errorf("%s: got %q", name, got)
		}
	}
}

func TestRemedyNamesAReboot(t *testing.T) {
	c := &Check{Type: check.TTL, Output: check.RebootedOutput, Unreported: true}
	if got := Of(c); !strings.Contains(got, "reboot") {
		t.Errorf("got %q", got)
	}
}
