package clustercmd

import (
	"context"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"

	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

const (
	statsAnswer = `{"Config":{},"Stats":{
 "runtime":{"version":"go1.26","arch":"amd64"},
 "agent":{"services":"2","checks":"10","check_ttls":"0","check_monitors":"0"},
 "consul":{"leader":"true","leader_addr":"10.0.0.1:8300"}}}`
	maintAnswer = `{
 "_service_maintenance:web-2":{"Node":"n1","CheckID":"_service_maintenance:web-2","Notes":"slow","ServiceID":"web-2"},
 "service:web-1":{"Node":"n1","CheckID":"service:web-1","Notes":"of its own","ServiceID":"web-1"},
 "_service_maintenance:web-1":{"Node":"n1","CheckID":"_service_maintenance:web-1","Notes":"new version","ServiceID":"web-1"},
 "_node_maintenance":{"Node":"n1","CheckID":"_node_maintenance","Notes":"new disk"}}`
)

func TestOperate(t *testing.T) {
	for _, test := range []struct {
		name      string
		args      []string
		responses map[string]clitest.Response
		requested string // the only request, empty if there must be none
		want      clitest.Want
	}{
		{name: "info", args: []string{"info"},
			responses: map[string]clitest.Response{"GET /v1/agent/self": {Body: statsAnswer}}, requested: "GET /v1/agent/self",
			want: clitest.Want{Out: clitest.Lines(
				"agent:", "\tcheck_monitors = 0", "\tcheck_ttls = 0", "\tchecks = 10", "\tservices = 2",
				"consul:", "\tleader = true", "\tleader_addr = 10.0.0.1:8300",
				"runtime:", "\tarch = amd64", "\tversion = go1.26")}},
		{name: "info without a right", args: []string{"info"},
			responses: map[string]clitest.Response{"GET /v1/agent/self": {Status: 403, Body: "Permission denied"}}, requested: "GET /v1/agent/self",
			want: clitest.Want{Err: "Permission denied", Code: 1}},
		{name: "info of something else", args: []string{"info"},
			responses: map[string]clitest.Response{"GET /v1/agent/self": {Body: "{}"}}, requested: "GET /v1/agent/self",
			want: clitest.Want{Err: "returned no statistics", Code: 1}},

		{name: "reload", args: []string{"reload"},
			responses: map[string]clitest.Response{"PUT /v1/agent/reload": {}}, requested: "PUT /v1/agent/reload",
			want: clitest.Want{Out: "Configuration reload triggered\n"}},
		{name: "reload that changes nothing", args: []string{"reload"},
			responses: map[string]clitest.Response{"PUT /v1/agent/reload": {Header: http.Header{"X-Muster-Reload": {"{}"}}}}, requested: "PUT /v1/agent/reload",
			want: clitest.Want{Out: "Configuration reload triggered\nNothing changed\n"}},
		{name: "reload with a report", args: []string{"reload"},
			responses: map[string]clitest.Response{"PUT /v1/agent/reload": {Header: http.Header{"X-Muster-Reload": {
				`{"Applied":[{"Key":"log_level","Text":"from \"INFO\" to \"\u001b[1m\\d\""}],"Restart":[{"Key":"domain","Text":"from unset to \"a\""}],"More":3}`}}}},
			requested: "PUT /v1/agent/reload",
			want: clitest.Want{Out: clitest.Lines("Configuration reload triggered", `Applied: log_level: from "INFO" to "\x1b[1m\d"`,
				`Needs a restart: domain: from unset to "a"`, "3 more changes are listed in the agent's log")}},
		{name: "reload with warnings", args: []string{"reload"}, requested: "PUT /v1/agent/reload",
			responses: map[string]clitest.Response{"PUT /v1/agent/reload": {Header: http.Header{"X-Muster-Reload": {`{"Warnings":["a\nb.yaml is skipped"],"MoreWarnings":2}`}}}},
			want: clitest.Want{Out: "Configuration reload triggered\nNothing changed\n",
				Err: clitest.Lines(`Warning: a\nb.yaml is skipped`, "2 more warnings are listed in the agent's log")}},
		{name: "reload with a report of another kind", args: []string{"reload"},
			responses: map[string]clitest.Response{"PUT /v1/agent/reload": {Header: http.Header{"X-Muster-Reload": {"42"}}}}, requested: "PUT /v1/agent/reload",
			want: clitest.Want{Out: "Configuration reload triggered\n"}},
		{name: "reload of what is wrong", args: []string{"reload"},
			responses: map[string]clitest.Response{"PUT /v1/agent/reload": {Status: 500, Body: "unknown key nonsense"}}, requested: "PUT /v1/agent/reload",
			want: clitest.Want{Err: "cannot reload the configuration: Unexpected response code: 500 (unknown key nonsense)", Code: 1}},

		{name: "maintenance list", args: []string{"maint"},
			responses: map[string]clitest.Response{"GET /v1/agent/checks": {Body: maintAnswer}}, requested: "GET /v1/agent/checks",
			want: clitest.Want{Out: clitest.Lines(
				"Node:", "  Name:   n1", "  Reason: new disk", "",
				"Service:", "  ID:     web-1", "  Reason: new version", "",
				"Service:", "  ID:     web-2", "  Reason: slow", "")}},
		{name: "nothing in maintenance", args: []string{"maint"},
			responses: map[string]clitest.Response{"GET /v1/agent/checks": {Body: "{}"}}, requested: "GET /v1/agent/checks"},
		{name: "node out of service", args: []string{"maint", "-enable", "-reason=new disk"},
			responses: map[string]clitest.Response{"PUT /v1/agent/maintenance?enable=true&reason=new+disk": {}},
			requested: "PUT /v1/agent/maintenance?enable=true&reason=new+disk",
			want:      clitest.Want{Out: "Node maintenance is now enabled\n"}},
		{name: "node back to service", args: []string{"maint", "-disable"},
			responses: map[string]clitest.Response{"PUT /v1/agent/maintenance?enable=false": {}},
			requested: "PUT /v1/agent/maintenance?enable=false",
			want:      clitest.Want{Out: "Node maintenance is now disabled\n"}},
		{name: "service out of service", args: []string{"maint", "-enable", "-service=web-1"},
			responses: map[string]clitest.Response{"PUT /v1/agent/service/maintenance/web-1?enable=true&reason=": {}},
			requested: "PUT /v1/agent/service/maintenance/web-1?enable=true&reason=",
			want:      clitest.Want{Out: "Service maintenance is now enabled for \"web-1\"\n"}},
		{name: "service back to service", args: []string{"maint", "-disable", "-service=web-1"},
			responses: map[string]clitest.Response{"PUT /v1/agent/service/maintenance/web-1?enable=false": {}},
			requested: "PUT /v1/agent/service/maintenance/web-1?enable=false",
			want:      clitest.Want{Out: "Service maintenance is now disabled for \"web-1\"\n"}},
		{name: "service that the token may not change", args: []string{"maint", "-disable", "-service=web-9"},
			responses: map[string]clitest.Response{"PUT /v1/agent/service/maintenance/web-9?enable=false": {Status: 403, Body: "Permission denied"}},
			requested: "PUT /v1/agent/service/maintenance/web-9?enable=false",
			want:      clitest.Want{Err: `for the service "web-9": Unexpected response code: 403 (Permission denied)`, Code: 1}},
		{name: "in and out of service", args: []string{"maint", "-enable", "-disable"},
			want: clitest.Want{Err: "only one of -enable and -disable", Code: 1}},
		{name: "reason to go back to service", args: []string{"maint", "-disable", "-reason=x"},
			want: clitest.Want{Err: "-reason requires -enable", Code: 1}},
		{name: "service without a change", args: []string{"maint", "-service=web-1"},
			want: clitest.Want{Err: "-service requires -enable or -disable", Code: 1}},

		{name: "monitor until the agent ends", args: []string{"monitor"},
			responses: map[string]clitest.Response{"GET /v1/agent/monitor": {Body: "one\n\ntwo\n"}}, requested: "GET /v1/agent/monitor",
			want: clitest.Want{Out: "one\n\ntwo\n", Err: "the agent ended the stream", Code: 1}},
		{name: "monitor with a level, as JSON", args: []string{"monitor", "-log-level=debug", "-log-json"},
			responses: map[string]clitest.Response{"GET /v1/agent/monitor?logjson=true&loglevel=debug": {Body: "{}\n"}},
			requested: "GET /v1/agent/monitor?logjson=true&loglevel=debug",
			want:      clitest.Want{Out: "{}\n", Err: "the agent ended the stream", Code: 1}},
		{name: "monitor with an unknown level", args: []string{"monitor", "-log-level=loud"},
			responses: map[string]clitest.Response{"GET /v1/agent/monitor?loglevel=loud": {Status: 400, Body: "Unknown log level: loud"}},
			requested: "GET /v1/agent/monitor?loglevel=loud",
			want:      clitest.Want{Err: "Unexpected response code: 400 (Unknown log level: loud)", Code: 1}},
	} {
		t.Run(test.name, func(t *testing.T) {
			stub := clitest.NewAgent(t, test.responses)
			runLine("", clitest.ConnectTo(stub, 1, test.args)...).Check(t, test.want)
			var requested []string
			if test.requested != "" {
				requested = []string{test.requested}
			}
			if got := stub.Lines(); !slices.Equal(got, requested) {
				t.Errorf("the agent was asked %q, want %q", got, requested)
			}
		})
	}
}

// The monitor command prints log lines as they arrive, not when the stream ends. It succeeds if it
// is interrupted.
func TestMonitorFollows(t *testing.T) {
	agent := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = w.Write([]byte("first\n"))
		w.(http.Flusher).Flush()
		<-r.Context().Done()
	}))
	defer agent.Close()
	ctx, interrupt := context.WithCancel(context.Background())
	defer interrupt()
	t.Setenv("MUSTER_HTTP_ADDR", agent.URL)
	monitor := new(monitorRunner)
	printed := writerFunc(func(line []byte) (int, error) {
		if string(line) != "first\n" {
			t.Errorf("printed %q, want the first line", line)
		}
		interrupt()
		return len(line), nil
	})
	if err := monitor.follow(ctx, printed); err != nil {
		t.Errorf("an interrupt is told as %v, want nothing", err)
	}
}

// writerFunc adapts a function to [io.Writer].
type writerFunc func([]byte) (int, error)

// Write calls the function.
func (f writerFunc) Write(p []byte) (int, error) { return f(p) }
