package catalogcmd

import (
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

const registerPath = "PUT /v1/agent/service/register"

func TestRegister(t *testing.T) {
	for _, test := range []struct {
		name  string
		flags []string
		file  string // content, in HCL
		want  clitest.Want
		// requested holds the expected JSON body of each request, sorted by instance ID.
		requested []string
		token     string
	}{
		{name: "by flags",
			flags: []string{"-name=web", "-id=w1", "-address=10.0.0.1", "-port=80", "-tag=a", "-tag=b", "-meta=k=v", "-tagged-address=lan=10.0.0.2:81"},
			want:  clitest.Want{Out: "Registered service: web\n"},
			requested: []string{`{"Name":"web","ID":"w1","Address":"10.0.0.1","Port":80,"Tags":["a","b"],"Meta":{"k":"v"},
				"TaggedAddresses":{"lan":{"Address":"10.0.0.2","Port":81}}}`}},
		{name: "by a file", want: clitest.Want{Out: "Registered service: web\nRegistered service: db\n"},
			file: `services {
				name = "web"
				port = 80
				weights { passing = 5 warning = 2 }
				check { http = "http://127.0.0.1/" interval = "10s" timeout = "2s" output_max_size = 100 disable_redirects = true }
			}
			services {
				id = "db-1"
				name = "db"
				check { id = "alive" ttl = "1m30s" }
			}`,
			requested: []string{
				`{"Name":"db","ID":"db-1","Checks":[{"CheckID":"alive","TTL":"1m30s","H2PingUseTLS":false}]}`,
				`{"Name":"web","ID":"web","Port":80,"Weights":{"Passing":5,"Warning":2},"Checks":[{"HTTP":"http://127.0.0.1/","Interval":"10s",
					"Timeout":"2s","OutputMaxSize":100,"DisableRedirects":true,"H2PingUseTLS":false}]}`,
			}},
		{name: "with a token of its own", want: clitest.Want{Out: "Registered service: web\n"}, token: "own",
			file: `service { name = "web" token = "own" }`, requested: []string{`{"Name":"web"}`}},
		{name: "by a file that gives a value twice", file: "\ufeffservice {\r\n name = \"old\"\r\n name = \"web\"\r\n}",
			want: clitest.Want{Out: "Registered service: web\n", Err: "3:2: service.name is given twice"}, requested: []string{`{"Name":"web","ID":"web"}`}},
		{name: "by a file with a port in the address", file: `service { name = "web" address = "127.0.0.5:80" }`, requested: []string{`{"Name":"web","Address":"127.0.0.5:80"}`},
			want: clitest.Want{Out: "Registered service: web\n", Err: `service.address = "127.0.0.5:80" must not include a port`}},
		{name: "by flags and a file", flags: []string{"-name=web"}, file: `service { name = "web" }`,
			want: clitest.Want{Err: "not both", Code: 1}},
		{name: "by nothing", want: clitest.Want{Err: "files or -name", Code: 1}},
		{name: "without a name", flags: []string{"-port=80"}, want: clitest.Want{Err: "files or -name", Code: 1}},
		{name: "with a port in the address", flags: []string{"-name=web", "-address=10.0.0.1:80"},
			want: clitest.Want{Err: `"10.0.0.1:80" must not include a port: use "10.0.0.1"`, Code: 1}},
		{name: "with a scheme in the address", flags: []string{"-name=web", "-address=http://db"},
			want: clitest.Want{Err: `"http://db" must not include a scheme: use "db"`, Code: 1}},
		{name: "with a URL as the address", flags: []string{"-name=web", "-address=http://db:80"}, requested: []string{`{"Name":"web","Address":"http://db:80"}`},
			want: clitest.Want{Out: "Registered service: web\n", Err: `Warning: the address "http://db:80" must not include a scheme`}},
		{name: "with white space around the address", flags: []string{"-name=web", "-address=10.0.0.1 "}, requested: []string{`{"Name":"web","Address":"10.0.0.1 "}`},
			want: clitest.Want{Out: "Registered service: web\n"}},
		{name: "with an invalid tagged address", flags: []string{"-name=web", "-tagged-address=lan=10.0.0.256:80"},
			requested: []string{`{"Name":"web","TaggedAddresses":{"lan":{"Address":"10.0.0.256","Port":80}}}`},
			want:      clitest.Want{Out: "Registered service: web\n", Err: `Warning: the tagged address "lan" = "10.0.0.256" is neither`}},
		{name: "with a tagged address without a port", flags: []string{"-name=web", "-tagged-address=lan=10.0.0.1"},
			want: clitest.Want{Err: `"10.0.0.1" is not of the form host:port`, Code: 1}},
		{name: "with a port above all ports", flags: []string{"-name=web", "-tagged-address=lan=10.0.0.1:70000"},
			want: clitest.Want{Err: `"70000"`, Code: 1}},
		{name: "by a file without services", file: `node_name = "n"`, want: clitest.Want{Err: "no service definitions in", Code: 1}},
		{name: "by a file with an unknown key", file: `service { nam = "web" }`, want: clitest.Want{Err: "nam", Code: 1}},
	} {
		t.Run(test.name, func(t *testing.T) {
			stub := clitest.NewAgent(t, map[string]clitest.Response{registerPath: {}})
			args := append([]string{"services", "register", "-http-addr=" + stub.Address()}, test.flags...)
			if test.file != "" {
				args = append(args, clitest.WriteFile(t, "services.hcl", test.file))
			}
			runLine("", args...).Check(t, test.want)
			told := slices.DeleteFunc(stub.Requests, func(a clitest.Request) bool { return strings.HasPrefix(a.Line, "GET /v1/agent/health/service/id/") })
			if len(told) != len(test.requested) {
				t.Fatalf("the agent was told %q, want %d registrations", told, len(test.requested))
			}
			slices.SortFunc(told, func(a, b clitest.Request) int { return strings.Compare(a.Body, b.Body) }) // they arrive in any order
			for i, requested := range test.requested {
				if told[i].Line != registerPath {
					t.Errorf("the agent was asked %q", told[i].Line)
				}
				compareKeys(t, told[i].Body, requested)
				if got := told[i].Header.Get("X-Consul-Token"); got != test.token {
					t.Errorf("token = %q, want %q", got, test.token)
				}
			}
		})
	}
}

// Registering a file again reports obsolete checks, and -replace-checks removes them.
func TestRegisterWithOtherChecks(t *testing.T) {
	const removal = "PUT /v1/agent/check/deregister/old"
	file := clitest.WriteFile(t, "services.hcl", `service { name = "web" id = "web-1" check { id = "new" ttl = "1m" } }`)
	for name, c := range map[string]struct {
		flags   []string
		want    clitest.Want
		removed []string
	}{
		"kept":     {nil, clitest.Want{Out: "Registered service: web\n", Err: `web-1 keeps the check "old" (critical)`}, nil},
		"replaced": {[]string{"-replace-checks"}, clitest.Want{Out: "Registered service: web\nRemoved check: old\n"}, []string{removal}},
	} {
		t.Run(name, func(t *testing.T) {
			stub := clitest.NewAgent(t, map[string]clitest.Response{registerPath: {}, removal: {},
				"GET /v1/agent/health/service/id/web-1?format=json": {Status: 503, Body: `{"AggregatedStatus":"critical","Checks":[
					{"CheckID":"old","ServiceID":"web-1","Status":"critical"},
					{"CheckID":"new","ServiceID":"web-1","Status":"passing"},
					{"CheckID":"_service_maintenance:web-1","ServiceID":"web-1","Status":"critical"},
					{"CheckID":"disk","Status":"critical"}]}`}})
			runLine("", slices.Concat([]string{"services", "register", "-http-addr=" + stub.Address()}, c.flags, []string{file})...).Check(t, c.want)
			removed := slices.DeleteFunc(stub.Lines(), func(line string) bool { return !strings.Contains(line, "/check/deregister/") })
			if !slices.Equal(removed, c.removed) {
				t.Errorf("the agent was asked %q, want %q", removed, c.removed)
			}
		})
	}
}

// compareKeys compares two JSON objects key by key. A key that is only in got is accepted if its
// value is empty.
func compareKeys(t *testing.T, got, want string) {
	t.Helper()
	var gotValue, wantValue map[string]any
	if err := json.Unmarshal([]byte(got), &gotValue); err != nil {
		t.Fatalf("%v in %s", err, got)
	}
	if err := json.Unmarshal([]byte(want), &wantValue); err != nil {
		t.Fatalf("%v in %s", err, want)
	}
	for key, value := range gotValue {
		wanted, ok := wantValue[key]
		switch {
		case !ok && value == nil, !ok && key == "ID", !ok && key == "Weights":
		case !reflect.DeepEqual(dropGenerated(value), wanted):
			t.Errorf("%s = %v, want %v", key, value, wanted)
		}
	}
	for key := range wantValue {
		if _, ok := gotValue[key]; !ok {
			t.Errorf("%s is missing in %s", key, got)
		}
	}
}

// dropGenerated removes the default status, name and ID that parsing assigns to checks.
func dropGenerated(value any) any {
	list, _ := value.([]any)
	for _, element := range list {
		check, ok := element.(map[string]any)
		if !ok {
			continue
		}
		delete(check, "Name")
		delete(check, "Status")
		if id, _ := check["CheckID"].(string); strings.HasPrefix(id, "service:") {
			delete(check, "CheckID")
		}
	}
	return value
}

func TestDeregister(t *testing.T) {
	deregistered := map[string]clitest.Response{
		"PUT /v1/agent/service/deregister/web":  {},
		"PUT /v1/agent/service/deregister/db-1": {},
		"PUT /v1/agent/service/deregister/gone": {Status: 404, Body: `Unknown service ID "gone".`},
	}
	for _, test := range []struct {
		name  string
		flags []string
		file  string
		want  clitest.Want
	}{
		{name: "by ID", flags: []string{"-id=web"}, want: clitest.Want{Out: "Deregistered service: web\n"}},
		{name: "by a file", file: `services { name = "web" } services { id = "db-1" name = "db" }`,
			want: clitest.Want{Out: "Deregistered service: web\nDeregistered service: db-1\n"}},
		{name: "an ID as a file", flags: []string{"web-1"}, want: clitest.Want{Err: "for an instance, use -id=web-1", Code: 1}},
		{name: "a missing file", flags: []string{"web.hcl"}, want: clitest.Want{Err: "no such file or directory\n", Code: 1}},
		{name: "unknown", flags: []string{"-id=gone"}, want: clitest.Want{Err: `Unknown service ID "gone"`, Code: 1}},
		{name: "nothing", want: clitest.Want{Err: "specify service definition files or -id", Code: 1}},
		{name: "both", flags: []string{"-id=web"}, file: `service { name = "web" }`, want: clitest.Want{Err: "not both", Code: 1}},
	} {
		t.Run(test.name, func(t *testing.T) {
			stub := clitest.NewAgent(t, deregistered)
			args := append([]string{"services", "deregister", "-http-addr=" + stub.Address()}, test.flags...)
			if test.file != "" {
				args = append(args, clitest.WriteFile(t, "services.hcl", test.file))
			}
			runLine("", args...).Check(t, test.want)
		})
	}
}
