package config

import (
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/local"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/internal/testenv"
)

func TestDefinitions(t *testing.T) {
	dir := folder(t, map[string]string{
		"a.json": `{"service": {"name": "web", "tags": ["b", "a"], "address": "10.0.0.1", "port": 80, "meta": {"k": "v"}, "token": "t",
			"tagged_addresses": {"wan": {"address": "203.0.113.5", "port": 81}}, "weights": {"passing": 5}, "enable_tag_override": true,
			"connect": {"native": true}, "kind": "typical", "proxy": {"b": [1, "x"], "a": null},
			"checks": [{"ttl": "10s"}], "check": {"id": "own", "http": "http://x/", "interval": "5s", "header": {"Host": ["a", "b"]}, "failures_before_critical": 3}}}`,
		"b.hcl":  "services { name = \"db\"\nid = \"db1\"\ncheck { tcp = \"x:1\", interval = \"1s\", status = \"passing\" } }\nservices { name = \"db\"\nid = \"db2\" }",
		"c.json": `{"check": {"name": "mem", "notes": "n", "ttl": "1m", "ServiceID": "db1", "token": "t"}, "checks": [{"id": "c1", "ttl": "1m"}]}`,
	})
	c, err := load(Sources{Dev: true, Files: []string{dir}}, testHost())
	if err != nil {
		t.Fatal(err)
	}
	services := []check.Registration{
		{
			Token: "t",
			Service: catalog.Service{
				ID: "web", Name: "web", Tags: []string{"b", "a"}, Address: "10.0.0.1", Port: 80, Meta: map[string]string{"k": "v"},
				Weights: catalog.Weights{Passing: 5, Warning: 1}, EnableTagOverride: true, Native: true, Kind: "typical", Proxy: []byte(`{"a":null,"b":[1,"x"]}`),
				TaggedAddresses: map[string]catalog.ServiceAddress{
					"wan": {Address: "203.0.113.5", Port: 81}, "lan_ipv4": {Address: "10.0.0.1", Port: 80}, "wan_ipv4": {Address: "10.0.0.1", Port: 80},
				},
			},
			Checks: []check.Definition{
				{ID: "service:web:1", Name: "Service 'web' check", ServiceID: "web", TTL: 10 * time.Second, Status: health.Critical},
				{ID: "own", Name: "Service 'web' check", ServiceID: "web", HTTP: "http://x/", Interval: 5 * time.Second, Header: map[string][]string{"Host": {"a", "b"}},
					FailuresBeforeWarning: 3, FailuresBeforeCritical: 3, Status: health.Critical},
			},
		},
		{
			Service: catalog.Service{ID: "db1", Name: "db", Weights: catalog.Weights{Passing: 1, Warning: 1}},
			Checks:  []check.Definition{{ID: "service:db1", Name: "Service 'db' check", ServiceID: "db1", TCP: "x:1", Interval: time.Second, Status: health.Passing}},
		},
		{Service: catalog.Service{ID: "db2", Name: "db", Weights: catalog.Weights{Passing: 1, Warning: 1}}},
	}
	if len(c.Services) != len(services) {
		t.Fatalf("%d services", len(c.Services))
	}
	for i := range services {
		if !reflect.DeepEqual(c.Services[i], services[i]) && !(len(services[i].Checks) == 0 && reflect.DeepEqual(c.Services[i].Service, services[i].Service)) {
			t.Errorf("service %d:\ngot  %+v\nwant %+v", i, c.Services[i], services[i])
		}
	}
	checks := []check.Definition{
		{ID: "c1", Name: "c1", TTL: time.Minute, Status: health.Critical},
		{ID: "mem", Name: "mem", Notes: "n", ServiceID: "db1", Token: "t", TTL: time.Minute, Status: health.Critical},
	}
	if !reflect.DeepEqual(c.Checks, checks) {
		t.Errorf("checks:\ngot  %+v\nwant %+v", c.Checks, checks)
	}
}

// A check without an ID is numbered by its position in the service, and checks with explicit IDs
// count toward that position.
func TestCheckIDs(t *testing.T) {
	c, err := load(Sources{Dev: true, HCL: []string{`{"services": [{"name":"cfgsvc", "checks":[{"ttl":"10s"},{"ttl":"10s"},{"id":"third","ttl":"10s"},{"ttl":"10s"}]}]}`}}, testHost())
	if err != nil {
		t.Fatal(err)
	}
	var ids []string
	for _, d := range c.Services[0].Checks {
		ids = append(ids, d.ID)
	}
	if got := strings.Join(ids, " "); got != "service:cfgsvc:1 service:cfgsvc:2 third service:cfgsvc:4" {
		t.Errorf("got %s", got)
	}
}

func TestDefinitionFaults(t *testing.T) {
	at := "-hcl fragment 1:1:"
	tests := []struct {
		name, text, want string
	}{
		{"service without a name", `service { id = "x" }`, at + `9: service "": Missing service name`},
		{"metadata", `service { name = "x", meta { "a b" = "c" } }`, at + `30: service "x": Invalid Service Meta: Couldn't load metadata pair ('a b', 'c')`},
		{"no weight", `service { name = "x", weights { passing = 0 } }`, at + `43: service "x": weights: Passing must be greater than 0`},
		{"no weight at all", `service { name = "x", weights { passing = 0, warning = 0 } }`, `Passing must be greater than 0`},
		{"negative weight", `service { name = "x", weights { warning = -1 } }`, `DNS Weight must be between 0 and 65535`},
		{"large weight", `service { name = "x", weights { passing = 65536 } }`, `DNS Weight must be between 0 and 65535`},
		{"negative port", `service { name = "x", port = -1 }`, at + `30: service.port must be from 0 to 65535, but is -1`},
		{"socket and port", `service { name = "x", socket_path = "/x", port = 1 }`, `a socket path ("/x") cannot be combined with an address or a port`},
		{"tagged address", `service { name = "x", tagged_addresses { lan_ipv4 { address = "::1" } } }`, `Service tagged address "lan_ipv4" must be a valid IPv4 address`},
		{"zone without region", `service { name = "x", locality { zone = "z" } }`, `zone cannot be set without region`},
		{"address of nobody", `service { name = "x", address = "0.0.0.0" }`, at + `33: service "x": Invalid service address: clients cannot connect to 0.0.0.0; omit address`},
		{"unspecified IPv6 address", `service { name = "x", address = "::" }`, `cannot connect to ::; omit address`},
		{"ID that nobody can type", `service { name = "x", id = "a\u0007", tagged_addresses { lan { address = "a" } } }`, at + `9: service "x": Invalid service: ID "a\a" must have printable characters only`},
		{"two checks of one ID", `service { name = "x", checks = [{ id = "c", ttl = "1s" }, { id = "c", ttl = "1s" }] }`, `service "x": two checks have the ID "c"`},

		{"interval and TTL", `check { id = "c", ttl = "1s", interval = "1s", http = "http://x" }`, at + `25: check "c": Invalid check: Interval and TTL cannot both be specified`},
		{"no interval", `check { id = "c", http = "http://x" }`, `check "c": Invalid check: Interval must be > 0`},
		{"no kind", `check { id = "c" }`, `check "c": Invalid check: TTL must be > 0 for TTL checks`},
		{"thresholds", `check { id = "c", ttl = "1s", failures_before_warning = 2, failures_before_critical = 1 }`, `FailuresBeforeWarning can't be higher than FailuresBeforeCritical`},
		{"alias and HTTP", `check { id = "c", alias_node = "n", http = "http://x", interval = "1s" }`, `check "c": Invalid check:`},
		{"no name", `check { ttl = "1s" }`, at + `7: a check requires an id or a name`},
		{"alias and TTL", `check { id = "c", alias_node = "n", ttl = "1s" }`, `check "c": Invalid check:`},
		{"negative output", `check { id = "c", ttl = "1s", output_max_size = -1 }`, at + `49: check.output_max_size must be at least 0, but is -1`},
		{"script", `service { name = "x", check { name = "c", args = ["true"], interval = "1s" } }`,
			at + `50: check "service:x": script checks are disabled: set enable_local_script_checks = true to allow them in configuration files`},
		{"script in a container", `check { id = "c", docker_container_id = "d", args = ["true"], interval = "1s" }`, at + `53: check "c": script checks are disabled`},
		{"no leave for scripts of files", `check { id = "c", args = ["true"], interval = "1s" }
			enable_local_script_checks = false`, `check "c": script checks are disabled`},
		{"script without interval", `enable_script_checks = true, check { id = "c", args = ["true"] }`, `check "c": Invalid check: Interval must be > 0`},
		{"TCP without interval", `check { id = "c", tcp = "x:1" }`, `check "c": Invalid check: Interval must be > 0`},
		{"UDP without interval", `check { id = "c", udp = "x:1" }`, `check "c": Invalid check: Interval must be > 0`},
		{"gRPC without interval", `check { id = "c", grpc = "x:1" }`, `check "c": Invalid check: Interval must be > 0`},
		{"HTTP/2 without interval", `check { id = "c", h2ping = "x:1" }`, `check "c": Invalid check: Interval must be > 0`},
		{"service of the system without interval", `check { id = "c", os_service = "x" }`, `check "c": Invalid check: Interval must be > 0`},
		{"negative thresholds", `check { id = "c", ttl = "1s", success_before_passing = -1 }`, `check.success_before_passing must be at least 0, but is -1`},
		{"reserved service", `service { name = "consul" }`, at + `18: service ID "consul" is reserved for the servers of the cluster; the ID defaults to the name, so choose another name`},
		{"reserved service ID", `service { name = "x", id = "consul" }`, at + `28: service ID "consul" is reserved for the servers of the cluster; choose another id`},
		{"reserved check", `check { id = "serfHealth", ttl = "1s" }`, at + `14: check ID "serfHealth" is reserved`},
		{"reserved check of a service", `service { name = "x", check { id = "_service_maintenance:x", ttl = "1s" } }`, at + `36: check ID "_service_maintenance:x" is reserved`},
		{"check of maintenance", `check { name = "_node_maintenance", ttl = "1s" }`, at + `16: check ID "_node_maintenance" is reserved`},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			_, err := load(Sources{Dev: true, HCL: []string{test.text}}, testHost())
			if err == nil || !strings.Contains(err.Error(), test.want) {
				t.Errorf("got  %v\nwant %s", err, test.want)
			}
		})
	}
}

// Loading fails if the files define more services or checks than one agent may have.
func TestTooManyDefinitions(t *testing.T) {
	testenv.Long(t)
	if MaxServices != local.MaxServices || MaxChecks != local.MaxChecks {
		t.Errorf("the agent may have %d services and %d checks, files %d and %d", local.MaxServices, local.MaxChecks, MaxServices, MaxChecks)
	}
	if testing.Short() {
		t.Skip("reading 60,000 definitions takes a while")
	}
	var text strings.Builder
	for i := range MaxServices + 1 {
		fmt.Fprintf(&text, "services { name = \"s%d\"\nchecks = [", i)
		for range MaxChecks/MaxServices + 1 {
			text.WriteString("{ ttl = \"1s\" },")
		}
		text.WriteString("] }\n")
	}
	_, err := load(Sources{Dev: true, HCL: []string{text.String()}}, testHost())
	if want := "10001 services exceed the limit of 10000 per agent\n60006 checks exceed the limit of 50000 per agent"; err == nil || err.Error() != want {
		t.Errorf("got %v, want %s", err, want)
	}
}

// When a service replaces an earlier one with the same ID, the earlier service's checks are dropped
// without further warnings. A check whose ID another service has taken in between is kept.
func TestReplacedService(t *testing.T) {
	c, err := load(Sources{Dev: true, HCL: []string{`services = [{ name = "a", checks = [{ id = "c", ttl = "1s" }, { id = "d", ttl = "1s" }] },
		{ name = "b", check { id = "d", ttl = "2s" } },
		{ name = "a", checks = [{ id = "c", ttl = "3s" }, { id = "d", ttl = "3s" }] }]`}}, testHost())
	if err != nil {
		t.Fatal(err)
	}
	const renamed = ", so the agent renames one of them, and only one can receive TTL reports: give each check its own id"
	want := []string{
		`-hcl fragment 1:2:23: check "d" has the same ID as the one at -hcl fragment 1:1:63` + renamed,
		`-hcl fragment 1:3:3: service "a" replaces the one with the same ID at -hcl fragment 1:1:13`,
		`-hcl fragment 1:3:53: check "d" has the same ID as the one at -hcl fragment 1:2:23` + renamed,
	}
	if strings.Join(c.Warnings, "\n") != strings.Join(want, "\n") {
		t.Errorf("got\n%s\nwant\n%s", strings.Join(c.Warnings, "\n"), strings.Join(want, "\n"))
	}
	// The agent registers the services in this order, so the last definition of a check takes
	// effect.
	if len(c.Services) != 2 || c.Services[0].Service.ID != "b" || c.Services[1].Checks[0].TTL != 3*time.Second {
		t.Errorf("got %+v", c.Services)
	}
}

// An unknown initial status makes a check start as critical. GitLab's package, for example, writes
// the status "failing".
func TestUnknownInitialStatusIsCritical(t *testing.T) {
	c, err := load(Sources{Dev: true, HCL: []string{`check { id = "c", ttl = "1s", status = "failing" }
		service { name = "db", check { ttl = "1s", status = "Passing" } }`}}, testHost())
	if err != nil {
		t.Fatal(err)
	}
	if node, service := c.Checks[0].Status, c.Services[0].Checks[0].Status; node != "critical" || service != "critical" {
		t.Errorf("the checks start as %q and %q", node, service)
	}
}

// All errors in one service definition are reported together.
func TestAllFaultsOfAService(t *testing.T) {
	_, err := load(Sources{Dev: true, HCL: []string{`service { name = "x", weights { passing = 0 }, meta { "a b" = "c" }
		checks = [{ tcp = "x:1" }, { ttl = "1s" }, { id = "c", ttl = "1s", status = "up" }], check { name = "n" } }`}}, testHost())
	want := []string{
		`-hcl fragment 1:1:43: service "x": weights: Passing must be greater than 0`,
		`-hcl fragment 1:1:55: service "x": Invalid Service Meta: Couldn't load metadata pair ('a b', 'c'): Key contains invalid characters`,
		`-hcl fragment 1:2:13: check 1 of service "x": Invalid check: Interval must be > 0 for Script, HTTP, H2PING, TCP, UDP or OSService checks (set an interval, such as interval = "10s")`,
		`-hcl fragment 1:2:94: check "n": Invalid check: TTL must be > 0 for TTL checks (a check needs one of http, tcp, udp, grpc, h2ping, args, os_service, ttl, alias_service and alias_node)`,
	}
	if err == nil || err.Error() != strings.Join(want, "\n") {
		t.Errorf("got\n%v\nwant\n%s", err, strings.Join(want, "\n"))
	}
}

// TestCheckKinds verifies that every type of check is decoded with all of its fields.
func TestCheckKinds(t *testing.T) {
	tests := []struct {
		text string
		want check.Definition
	}{
		{`http = "https://x/", method = "PUT", header { A = ["b"] }, body = "b", disable_redirects = true, tls_server_name = "n", tls_skip_verify = true, interval = "5s", timeout = "2s"`,
			check.Definition{HTTP: "https://x/", Method: "PUT", Header: map[string][]string{"A": {"b"}}, Body: "b", DisableRedirects: true, TLSServerName: "n", TLSSkipVerify: true,
				Interval: 5 * time.Second, Timeout: 2 * time.Second}},
		{`tcp = "x:1", tcp_use_tls = true, interval = "5s"`, check.Definition{TCP: "x:1", TCPUseTLS: true, Interval: 5 * time.Second}},
		{`udp = "x:1", interval = "5s"`, check.Definition{UDP: "x:1", Interval: 5 * time.Second}},
		{`grpc = "x:1/s", grpc_use_tls = true, interval = "5s"`, check.Definition{GRPC: "x:1/s", GRPCUseTLS: true, Interval: 5 * time.Second}},
		{`h2ping = "x:1", interval = "5s"`, check.Definition{H2PING: "x:1", H2PingUseTLS: true, Interval: 5 * time.Second}},
		{`h2ping = "x:1", h2ping_use_tls = false, interval = "5s"`, check.Definition{H2PING: "x:1", Interval: 5 * time.Second}},
		{`args = ["sh", "b"], interval = "5s", timeout = "1m"`, check.Definition{ScriptArgs: []string{"sh", "b"}, Interval: 5 * time.Second, Timeout: time.Minute}},
		{`docker_container_id = "d", shell = "/bin/sh", args = ["a"], interval = "5s"`,
			check.Definition{DockerContainerID: "d", Shell: "/bin/sh", ScriptArgs: []string{"a"}, Interval: 5 * time.Second}},
		{`alias_service = "z", interval = "5s"`, check.Definition{AliasService: "z", Interval: 5 * time.Second}},
		{`alias_node = "n", alias_service = "y"`, check.Definition{AliasNode: "n", AliasService: "y"}},
		{`ttl = "5s"`, check.Definition{TTL: 5 * time.Second}},
		{`tcp = "x:1", interval = "5s", success_before_passing = 1, failures_before_warning = 2, failures_before_critical = 3, output_max_size = 10, deregister_critical_service_after = "1h"`,
			check.Definition{TCP: "x:1", Interval: 5 * time.Second, SuccessBeforePassing: 1, FailuresBeforeWarning: 2, FailuresBeforeCritical: 3, OutputMaxSize: 10, DeregisterCriticalServiceAfter: time.Hour}},
	}
	for _, test := range tests {
		t.Run(test.text, func(t *testing.T) {
			text := `enable_local_script_checks = true, service { name = "x", check { id = "c", name = "n", notes = "o", status = "warning", ` + test.text + ` } }`
			c, err := load(Sources{Dev: true, HCL: []string{text, `service { name = "z" }`}}, testHost())
			if err != nil {
				t.Fatal(err)
			}
			want := test.want
			want.ID, want.Name, want.Notes, want.Status, want.ServiceID = "c", "n", "o", health.Warning, "x"
			if got := c.Services[0].Checks[0]; !reflect.DeepEqual(got, want) {
				t.Errorf("got  %+v\nwant %+v", got, want)
			}
			if len(c.Warnings) > 0 {
				t.Errorf("warnings %q", c.Warnings)
			}
		})
	}
}

// A check type that this platform cannot run is rejected when the files are loaded, not only when
// the agent starts.
func TestUnavailableKind(t *testing.T) {
	want := check.Available(check.OSService)
	_, err := load(Sources{Dev: true, HCL: []string{`check { id = "c", os_service = "x", interval = "1s" }`}}, testHost())
	switch {
	case want == nil && err != nil, want != nil && (err == nil || !strings.Contains(err.Error(), want.Error())):
		t.Errorf("got %v, want %v", err, want)
	}
}

// parseServices accepts script checks. Whether they are allowed is decided by the agent that
// receives the registration.
func TestParseServicesLeavesLeave(t *testing.T) {
	dir := folder(t, map[string]string{"a.hcl": `service { name = "a", check { args = ["true"], interval = "1s" } }`})
	services, _, err := parseServices(filepath.Join(dir, "a.hcl"))
	if err != nil || len(services) != 1 || len(services[0].Checks) != 1 {
		t.Errorf("got %+v, %v", services, err)
	}
}

func TestParseServicesWarnings(t *testing.T) {
	for keys, want := range map[string]string{
		`name = "a", address = "http://web"`:                        "must not include a scheme",
		`name = "a", tagged_addresses { lan { address = "h:80" } }`: "must not include a port",
		`name = "a.b"`: "not a valid DNS label",
		`name = "a", check { http = "http://h", interval = "1s", method = "get" }`: "not in upper case",
		`name = "a", check { http = "http://h", interval = "1s", method = "G T" }`: "every run will fail",
		`name = "a", check { ttl = "1m", success_before_passing = 2 }`:             "has no effect",
		// These two definitions cause no warning, because the agent that receives them may have the
		// program and the aliased service.
		`name = "a", check { args = ["/no/such/program"], interval = "1s" }`: "",
		`name = "a", check { alias_service = "b" }`:                          "",
	} {
		dir := folder(t, map[string]string{"a.hcl": "service { " + keys + " }"})
		services, warnings, err := parseServices(filepath.Join(dir, "a.hcl"))
		if err != nil || len(services) != 1 || len(warnings) != min(len(want), 1) || !strings.Contains(strings.Join(warnings, ""), want) {
			t.Errorf("%s: got %d services, %q, %v; want %q", keys, len(services), warnings, err, want)
		}
	}
}

func TestParseServices(t *testing.T) {
	dir := folder(t, map[string]string{
		"a.hcl":   "service { name = \"a\" }\nservices { name = \"b\" }\ndatacenter = \"x\"",
		"bad.hcl": "service { nam = \"a\" }",
		"a.txt":   "",
		"none.js": "",
	})
	services, _, err := parseServices(filepath.Join(dir, "a.hcl"))
	if err != nil {
		t.Fatal(err)
	}
	if len(services) != 2 || services[0].Service.Name != "b" || services[1].Service.ID != "a" {
		t.Errorf("got %+v", services)
	}
	for file, want := range map[string]string{
		"bad.hcl":   `bad.hcl:1:11: invalid config key service.nam (did you mean "service.name"?)`,
		"a.txt":     `a.txt: the file extension must be .hcl or .json`,
		"gone.json": `cannot read services: open `,
	} {
		if _, _, err := parseServices(filepath.Join(dir, file)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got  %v\nwant %s", err, want)
		}
	}
}

func TestParseDefinitionsOfADirectory(t *testing.T) {
	dir := folder(t, map[string]string{
		"b.hcl":     `service { name = "b" }`,
		"a.JSON":    `{"service": {"name": "a"}, "check": {"id": "disk", "name": "disk", "ttl": "1m"}}`,
		"agent.hcl": `datacenter = "x"`,
		"._b.hcl":   "\x00\x05",
		"c.yaml":    "service: c",
	})
	other := folder(t, map[string]string{"linked.hcl": `service { name = "linked" }`})
	for name, target := range map[string]string{"d.hcl": filepath.Join(other, "linked.hcl"), "old.hcl": other, ".#b.hcl": "nowhere"} {
		if err := os.Symlink(target, filepath.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	all, err := ParseDefinitions(dir)
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, s := range all.Services {
		names = append(names, s.Service.Name)
	}
	if strings.Join(names, " ") != "a b linked" || len(all.Checks) != 1 {
		t.Errorf("got the services %q and the checks %+v", names, all.Checks)
	}
	if got, want := strings.Join(all.Warnings, "\n"), filepath.Join(dir, "c.yaml")+" is skipped: its extension is not .hcl or .json"; got != want {
		t.Errorf("got the warnings %q, want %q", got, want)
	}

	broken := folder(t, map[string]string{"a.hcl": `service { nam = "a" }`, "b.hcl": `service { name = "b" }`, "c.json": "{"})
	for path, wants := range map[string][]string{broken: {"a.hcl:1:11", "c.json:1"}, filepath.Join(dir, "gone.d"): {"cannot read services", "gone.d"}} {
		for _, want := range wants {
			if _, err := ParseDefinitions(path); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("got  %v\nwant %s", err, want)
			}
		}
	}
}

// Validation succeeds on a machine without a network, such as a build host.
func TestValidateWithoutNetwork(t *testing.T) {
	file := []string{"../../configs/cluster-server.hcl"}
	for _, c := range []struct {
		addresses     []string
		warning, want string
	}{
		{nil, "this host has only loopback addresses", ""},
		{[]string{"10.0.0.11"}, "", ""},
		{[]string{"10.0.0.11", "10.0.1.11"}, "", "but it has 2: 10.0.0.11, 10.0.1.11"},
	} {
		warnings, err := validate(file, "", testHost(c.addresses...))
		if all := strings.Join(warnings, "\n"); !strings.Contains(all, c.warning) || c.warning == "" && all != "" {
			t.Errorf("%v: warnings %q, want %q", c.addresses, all, c.warning)
		}
		if (err != nil) != (c.want != "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%v: got %v, want %q", c.addresses, err, c.want)
		}
	}
	if _, err := load(Sources{Files: file}, testHost()); err == nil || !strings.Contains(err.Error(), "advertise_addr must be set") {
		t.Errorf("a start: %v", err)
	}
}

func TestValidate(t *testing.T) {
	dir := folder(t, map[string]string{"a.hcl": server, "b.json": `{"service": {"name": "a", "check": {"ttl": "1s"}}}`})
	warnings, err := Validate([]string{dir}, "")
	if err != nil || len(warnings) != 0 {
		t.Errorf("%q, %v", warnings, err)
	}
	if err := os.WriteFile(filepath.Join(dir, "c.hcl"), []byte("log_level = \"x\""), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Validate([]string{dir}, ""); err == nil || !strings.HasPrefix(err.Error(), dir+"/c.hcl:1:13: log_level") {
		t.Errorf("got %v", err)
	}
}

func TestPositionOfInvalidExpectation(t *testing.T) {
	const web = `http = "http://web", interval = "1s"`
	for _, test := range [][2]string{
		{web + `, expect_status = [200]|expect_body = "a**"`, "2:15: check \"c\": Invalid check: ExpectBody `a**` is not a valid regular expression: invalid nested repetition operator at character 2"},
		{web + `, expect_body = "a"|expect_status = [2000]`, `2:17: check "c": Invalid check: ExpectStatus code 2000`},
		{`ttl = "1s"|expect_body = "a"`, `2:15: check "c": Invalid check: ExpectBody requires an HTTP check, but the type is ttl`},
		{`alias_node = "n"|expect_status = [200]`, `2:17: check "c": Invalid check: ExpectStatus requires an HTTP check`},
	} {
		text := `check { id = "c", ` + strings.ReplaceAll(test[0], "|", "\n") + " }"
		if _, err := load(Sources{Dev: true, HCL: []string{text}}, testHost()); err == nil || !strings.Contains(err.Error(), test[1]) {
			t.Errorf("%s: got %v, want %s", text, err, test[1])
		}
	}
}

// parseServices is like [ParseDefinitions], but ignores the checks outside the service blocks.
func parseServices(path string) (services []check.Registration, warnings []string, err error) {
	files, errs, err := parseFiles(path)
	if err != nil {
		return nil, nil, err
	}
	for _, file := range files {
		services = append(services, servicesOf(file, errs)...)
	}
	if err := errs.err(); err != nil {
		return nil, nil, err
	}
	return services, errs.warnings, nil
}
