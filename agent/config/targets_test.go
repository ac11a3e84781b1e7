package config

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// A definition that is valid but cannot work causes a warning, which gives its position, the
// problem and the fix.
func TestHopelessDefinitions(t *testing.T) {
	tests := []struct {
		what string
		text string // "|" stands for a line break
		want string // the warning with its position; empty if there is none
	}{
		{"TCP without a port", `check { id = "c", tcp = "10.0.0.1", interval = "1s" }`, `1:25: check "c": check.tcp = "10.0.0.1" has no port: specify a host and a port, as in "10.0.0.1:8080": every run will fail`},
		{"method in lower case", `check { id = "c", http = "http://h", interval = "1s"|method = "Post" }`, `2:10: check "c": check.method = "Post" is not in upper case, so the check will fail with most servers: use "POST"`},
		{"method in lower case in a service", `service { name = "s", check { id = "c", http = "http://h", interval = "1s"|method = "get" } }`, `2:10: check "c": check.method = "get" is not in upper case`},
		{"method in upper case", `service { name = "s", check { service_id = "s", http = "http://h", interval = "1s", method = "PURGE" } }`, ``},
		{"TCP without a port, IPv6", `check { id = "c", tcp = "::1", interval = "1s" }`, `1:25: check "c": check.tcp = "::1" has no port: specify a host and a port, as in "[::1]:8080"`},
		{"TCP with an open bracket", `check { id = "c", tcp = "[::1:80", interval = "1s" }`, `must be a host and a port, as in "127.0.0.1:8080" or "[::1]:8080"`},
		{"TCP with a port out of range", `check { id = "c", tcp = "h:65536", interval = "1s" }`, `1:25: check "c": check.tcp = "h:65536" has the port "65536", which is not between 1 and 65535`},
		{"TCP with an empty port", `check { id = "c", tcp = "h:", interval = "1s" }`, `has the port "", which is not between 1 and 65535`},
		{"TCP with a scheme", `check { id = "c", tcp = "tcp://h:80", interval = "1s" }`, `must be a host and a port without a scheme, as in "h:80"`},
		{"TCP at two hosts", `check { id = "c", tcp = "h, i:80", interval = "1s" }`, `has the host "h, i", which is neither an IP address nor a name`},
		{"TCP on this machine", `check { id = "c", tcp = ":80", interval = "1s" }`, ``},
		{"TCP at a service of the system", `check { id = "c", tcp = "h:http", interval = "1s" }`, ``},
		{"UDP without a port", `check { id = "c", udp = "h", interval = "1s" }`, `1:25: check "c": check.udp = "h" has no port`},
		{"gRPC without a port", `check { id = "c", grpc = "h/svc", interval = "1s" }`, `1:26: check "c": check.grpc = "h/svc" has no port: specify a host and a port, as in "h:8080"`},
		{"gRPC with a scheme", `check { id = "c", grpc = "http://h:1", interval = "1s" }`, `check.grpc = "http://h:1" must be a host and a port without a scheme, as in "h:1"`},
		{"gRPC", `check { id = "c", grpc = "h:1/svc", interval = "1s" }`, ``},
		{"HTTP/2 without a port", `check { id = "c", h2ping = "h", interval = "1s" }`, `1:28: check "c": check.h2ping = "h" has no port`},
		{"an unknown status", `check { id = "c", ttl = "1s", status = "failing" }`, `1:40: check "c": check.status = "failing" is not passing, warning or critical, so the check starts as critical`},
		{"an unknown status in a service", `service { name = "s", check { ttl = "1s", status = "up" } }`, `check.status = "up" is not passing`},
		{"a known status", `check { id = "c", ttl = "1s", status = "warning" }`, ``},
		{"HTTP without a scheme", `check { id = "c", http = "localhost:80/x", interval = "1s" }`, `1:26: check "c": check.http must begin with http:// or https://, as in "http://localhost:80/x", but is "localhost:80/x": every run will fail`},
		{"HTTP with another scheme", `check { id = "c", http = "ftp://h", interval = "1s" }`, `check.http must begin with http:// or https://, but is "ftp://h"`},
		{"HTTP without a host", `check { id = "c", http = "http:///x", interval = "1s" }`, `check.http has no host in "http:///x"`},
		{"HTTP with a port that is none", `check { id = "c", http = "https://h:70000", interval = "1s" }`, `check.http has the port "70000", which is not between 1 and 65535`},
		{"HTTP that cannot be read", `check { id = "c", http = "http://u:secret@h:x", interval = "1s" }`, `check.http is not a valid URL: invalid port ":x" after host`},
		{"HTTP with a method that is none", `check { id = "c", http = "http://h", method = "G T", interval = "1s" }`, `1:47: check "c": check.method = "G T" is not a valid HTTP method`},
		{"HTTP with a header that is none", `check { id = "c", http = "http://h", header { "a b" = ["x"] }, interval = "1s" }`, `1:45: check "c": check.header: "a b" is not a valid header name`},
		{"HTTP with a value that is none", `check { id = "c", http = "http://h", header { a = ["x\ny"] }, interval = "1s" }`, `check.header.a: a value contains characters that are invalid in a header`},
		{"HTTP", `check { id = "c", http = "https://u:p@[::1]:8443/x?y=z", method = "HEAD", header { a = ["x"] }, interval = "1s" }`, ``},
		{"script that is not there", `enable_local_script_checks = true, check { id = "c", args = ["/nowhere/x"], interval = "1s" }`, `1:61: check "c": check.args[0] = "/nowhere/x" is not executable on this machine`},
		{"script without a name", `enable_local_script_checks = true, check { id = "c", args = [""], interval = "1s" }`, `check.args[0] = "" is not executable on this machine`},
		{"alias of a service that no file has", `service { name = "a", check { alias_service = "b" } }`, `1:47: check "service:a": no service in this configuration has the ID "b", so the check is critical until a client registers one`},
		{"alias by name", `services { name = "a", check { alias_service = "b" } }|services { id = "b-1", name = "b" }`, `(the service named "b" has the ID "b-1")`},
		{"alias of a later service", `services { name = "a", check { alias_service = "b" } }|services { name = "b" }`, ``},
		{"alias on another node", `service { name = "a", check { alias_service = "b", alias_node = "n2" } }`, ``},
		{"alias of itself", `service { name = "a", check { alias_service = "a" } }`, `check.alias_service = "a" is the check's own service, so the check is redundant`},
		{"aliases of each other", `services { name = "a", check { alias_service = "b" } }|services { name = "b", check { ttl = "9s" }, checks = [{ alias_service = "c" }] }|services { name = "c", check { alias_service = "a" } }`,
			`1:48: check "service:a": check.alias_service = "b" forms a cycle with service "a", so both keep their initial status`},
		{"alias of a node's check", `services { name = "a" }|check { id = "c", alias_service = "a" }`, ``},
		{"threshold of a TTL", `check { id = "c", ttl = "1s", success_before_passing = 3 }`, `1:56: check "c": check.success_before_passing has no effect on a check of type ttl`},
		{"removal too soon", `service { name = "a", check { ttl = "1s", deregister_critical_service_after = "10s" } }`, `deregister_critical_service_after = 10s is less than 1m0s, so the service is removed after 1m0s`},
		{"address with a port", `service { name = "a", address = "10.0.0.1:80" }`, `1:33: service "a": service.address = "10.0.0.1:80" must not include a port: use "10.0.0.1" and set port = 80`},
		{"address with a scheme", `service { name = "a", address = "http://x" }`, `must not include a scheme: use "x"`},
		{"address that is none", `service { name = "a", address = "10.0.0.256" }`, `service.address = "10.0.0.256" is neither an IP address nor a valid DNS name`},
		{"address with a space", `service { name = "a", address = "10.0.0.1 10.0.0.2" }`, `is neither an IP address nor a valid DNS name`},
		{"tagged address with a port", `service { name = "a", tagged_addresses { lan { address = "x:1" } } }`, `1:40: service "a": service.tagged_addresses.lan.address = "x:1" must not include a port`},
		{"header that cannot be sent", `http_config { response_headers {| "X Y" = "z" } }`, `2:2: http_config.response_headers: "X Y" = "z" has no effect because it is not a valid HTTP header`},
		{"address by name", `service { name = "a", address = "db_1.example.com.", tagged_addresses { wan { address = "x.example" } } }`, ``},
	}
	for _, test := range tests {
		t.Run(test.what, func(t *testing.T) {
			dir := folder(t, map[string]string{"20.hcl": strings.ReplaceAll(test.text, "|", "\n"), "10.hcl": `data_dir = "/nowhere/muster", bind_addr = "127.0.0.1"`})
			warnings, err := Validate([]string{dir}, "")
			if err != nil {
				t.Fatal(err)
			}
			if test.want == "" {
				if len(warnings) > 0 {
					t.Errorf("it warns: %q", warnings)
				}
				return
			}
			if !slices.ContainsFunc(warnings, func(w string) bool {
				return strings.HasPrefix(w, filepath.Join(dir, "20.hcl")+":") && strings.Contains(w, test.want)
			}) {
				t.Errorf("got  %q\nwant %s", warnings, test.want)
			}
			if strings.Contains(strings.Join(warnings, ""), "secret") {
				t.Errorf("a password is shown: %q", warnings)
			}
		})
	}
	if _, err := os.Stat("/nowhere"); err == nil {
		t.Error("a folder was made")
	}
}
