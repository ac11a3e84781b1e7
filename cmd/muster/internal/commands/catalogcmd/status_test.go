package catalogcmd

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
	"github.com/muster-sd/muster/internal/testenv"
)

func TestStatusOutput(t *testing.T) {
	const (
		agents   = `"Datacenter": "dc1", "Servers": {"Total": 3, "Alive": 3}, `
		healthy  = `"Totals": {"Services": 1, "Instances": 2, "Available": 2}`
		examined = "Examined 4s ago."
		well     = "Nothing needs attention. " + examined
		alive    = "dc1: 3 of 3 servers alive."
	)
	for _, c := range []struct {
		name, flag, body string
		want             clitest.Want
	}{
		{"healthy", "", agents + `"KnownLeader": true, "Services": [{"Name": "web", "Total": 2, "Canaries": 1}], ` + healthy,
			clitest.Want{Out: clitest.Lines(alive, "1 service, 2 of 2 instances available.", "", well, "", "Canaries: web (1 of 2).")}},
		{"all", "-all", agents + `"KnownLeader": true, "LastContactSeconds": 5, "Services": [{"Name": "web", "Total": 2, "Available": 2, "Canaries": 1}], ` + healthy,
			clitest.Want{Out: clitest.Lines(alive, "1 service, 2 of 2 instances available.", "",
				"The server that responded may have missed the changes of the last 5s.", "All instances are available, but the examination is incomplete. "+examined, "",
				"Service  Available  Critical  Warning  Drained  Canaries",
				"web      2 of 2     0         0        0        1")}},
		{"no leader", "", agents + `"LastContactSeconds": 70, ` + healthy, clitest.Want{Code: 2, Out: clitest.Lines(alive,
			`There is no leader. Instances are shown as they were 1m10s ago. Run "muster doctor".`, "1 service, 2 of 2 instances available.", "", "The cluster has no leader. "+examined)}},
		{"held instances", "", agents + `"KnownLeader": true, "Held": 3, ` + healthy, clitest.Want{Code: 2, Out: clitest.Lines(alive,
			`The servers have lost data. This agent holds 3 instances that the counts omit. Run "muster doctor".`, "1 service, 2 of 2 instances available.", "", "The servers have lost data. "+examined)}},
		{"a dead agent without instances", "", agents + `"KnownLeader": true, "Clients": {"Total": 1, "Failed": ["c1"]}, ` + healthy,
			clitest.Want{Code: 2, Out: clitest.Lines("dc1: 3 of 3 servers and 0 of 1 client agent alive. Down: c1.", "1 service, 2 of 2 instances available.", "", "1 agent is down. "+examined)}},
		{"an outage", "", agents + `"KnownLeader": true, "Services": [{"Name": "web\u001b", "Total": 1}], "Totals": {"Services": 1, "Instances": 1, "Attention": 1, "Down": 1}`,
			clitest.Want{Code: 2, Out: clitest.Lines(alive, "1 service, 0 of 1 instance available.", "", `Service web\x1b is down. `+examined)}},
		{"removals", "", agents + `"KnownLeader": true, "Removed": [{"Service": "db", "Node": "a", "Time": "2027-01-01T11:59:00Z", "Lost": true, "Failed": true},
			{"Service": "wiki", "Lost": true}], "AbsentDrains": [{"Node": "b"}], ` + healthy,
			clitest.Want{Out: clitest.Lines(alive, "1 service, 2 of 2 instances available.", "Drained and not in the catalog: node b.", "",
				"Lost the last instance: db (on a, 1m0s ago).", "If that is intended, a traffic rule with weight 0 ends this warning. Remove it before instances return.",
				"Deregistered within the past hour: wiki.", "1 service has lost its last instance. "+examined)}},
		{"planned", "", agents + `"KnownLeader": true, "Totals": {"Services": 1, "Instances": 2, "Available": 1, "Attention": 1, "Causes": 1},
			"Causes": [{"Text": "node a is drained", "Since": "2027-01-01T11:58:00Z", "Latest": "2027-01-01T11:59:00Z", "ServiceCount": 1, "Services": [{"Name": "web", "Available": 1, "Total": 2}]}]`,
			clitest.Want{Out: clitest.Lines(alive, "1 service, 1 of 2 instances available.", "",
				"Service  Available  For   Cause",
				"web      1 of 2     2m0s  node a is drained", "", "Planned work affects 1 service. "+examined)}},
		{"untrusted text", "", agents + `"KnownLeader": true, "HistoryBegins": "2027-01-01T11:00:00Z",
			"Totals": {"Services": 9, "Instances": 9, "Available": 1, "Attention": 8, "Down": 8, "Causes": 3},
			"Causes": [
				{"Text": "a\nb", "Output": "one\r\ntwo\u001b[2J\u202e", "ServiceCount": 1, "Services": [{"Name": "w\u0007", "Total": 1, "FailOpen": true}]},
				{"Text": "2 nodes are down", "Latest": "2027-01-01T11:59:55Z", "ServiceCount": 7, "Services": [{"Name": "a", "Total": 1}, {"Name": "b", "Total": 1}]}],
			"Changes": [{"Time": "2027-01-01T11:59:55Z", "Text": "node \u009b went down"}]`,
			clitest.Want{Code: 2, Out: clitest.Lines(alive, "9 services, 1 of 9 instances available.", "",
				`Service     Available            For          Cause`,
				`w\a         0 of 1 (fails open)  >1h0m        a\nb`,
				`                                                one two\x1b[2J\u202e`,
				`7 services                       5s to >1h0m  2 nodes are down`,
				`                                                a 0 of 1, b 0 of 1 and 5 more`,
				"... and 1 more cause; use -all.", "", "8 services are down. "+examined, "",
				`Changed  Service  Change`,
				`5s ago   -        node \u009b went down`)}},
		{"JSON keeps unknown fields", "-format=json", `"KnownLeader": true, "Newer": 1`,
			clitest.Want{Out: clitest.Lines("{", `    "KnownLeader": true,`, `    "Newer": 1,`, `    "NotExamined": "Unexpected response code: 404 (the stub has no response for GET /v1/operator/doctor?recent=)",`,
				`    "Verdict": {`, `        "Level": "incomplete",`, `        "Headline": "All instances are available, but the hosts were not examined",`,
				`        "Entries": [],`, `        "NotExamined": [`, `            "The servers and hosts were not examined: Unexpected response code: 404 (the stub has no response for GET /v1/operator/doctor?recent=)."`,
				`        ],`, `        "Accepted": 0`, `    }`, "}")}},
	} {
		t.Run(c.name, func(t *testing.T) {
			request := "GET /v1/health/overview"
			if c.flag == "-all" {
				request += "?all="
			}
			stub := clitest.NewAgent(t, map[string]clitest.Response{request: {Body: "{" + c.body + "}"}})
			if c.flag != "-format=json" {
				stub.Responses[recentRequest] = clitest.Response{Body: `{"Verdict": {"AgeSeconds": 4, "Began": "2027-01-01T11:59:56Z"}}`}
			}
			command := statusCommand()
			command.New = func() cli.Runner {
				return &statusRunner{now: func() time.Time { return time.Date(2027, 1, 1, 12, 0, 0, 0, time.UTC) }}
			}
			clitest.Run(cli.Root([]*cli.Command{command}), "", clitest.ConnectTo(stub, 1, strings.Fields("status "+c.flag))...).Check(t, c.want)
		})
	}
}

func TestStatusOfAConsulAgent(t *testing.T) {
	stub := clitest.NewAgent(t, map[string]clitest.Response{"GET /v1/health/overview": {Status: http.StatusNotFound}})
	runLine("", "status", "-http-addr="+stub.Address()).Check(t, clitest.Want{Code: 1, Err: "requires an agent that runs Muster"})
}

func TestStatusSuggestsNoRecoveryBehindAFirewall(t *testing.T) {
	for name, c := range map[string]struct {
		examiner, kind, node string
		firewall             bool
	}{
		"this agent reaches no server":    {"host", "no-server", "host", true},
		"and cannot validate the token":   {"", "server-link", "", true},
		"another agent reaches no server": {"server", "no-server", "other", false},
		"another agent's link is broken":  {"server", "server-link", "other", false},
		"the quorum is lost":              {"server", "no-leader", "", false},
	} {
		stub := clitest.NewAgent(t, map[string]clitest.Response{
			"GET /v1/health/overview": {Status: http.StatusInternalServerError, Body: cli.NoLeader},
			recentRequest: {Body: fmt.Sprintf(`{"Examiner": %q, "Findings": [{"Kind": %q, "Node": %q, "Summary": "Port closed: %s."}]}`,
				c.examiner, c.kind, c.node, cli.NoLeader)},
		})
		r := runLine("", "status", "-http-addr="+stub.Address())
		if r.Code != 1 || strings.Contains(r.Err, "Port closed") != c.firewall || strings.Contains(r.Err, "raft recover") == c.firewall {
			t.Errorf("%s: got %d %q", name, r.Code, r.Err)
		}
	}
}

func TestStatusOfAnIncident(t *testing.T) {
	testenv.Long(t)
	c := agenttest.StartCluster(t, 1, 1, agenttest.Token(management), agenttest.HCL(fmt.Sprintf(
		`acl { enabled = true default_policy = "deny" tokens { initial_management = %[1]q agent = %[1]q } }`, management)))
	// The host that will fail must be a real gossip member. Otherwise the leader would remove its
	// node from the catalog.
	a, dead := c.Servers[0], c.Clients[0]
	awaitOutput(t, a, management, "status", 0, "1 of 1 client agent alive")
	if err := dead.Stop(); err != nil {
		t.Fatal(err)
	}
	awaitOutput(t, a, management, "status", exitFailing, "node c1 went down")

	// 300 instances of 40 services, on 9 hosts.
	hosts := []string{"a", "b", "d", "e", dead.Name, "f", "g", "h", "i"}
	for first, host := range hosts {
		if host != dead.Name {
			a.Put(t, "/v1/catalog/register", fmt.Sprintf(`{"Node": %q, "Address": "192.0.2.1"}`, host))
		}
		var ops []string
		for i := first; i < 300; i += 9 {
			ops = append(ops, fmt.Sprintf(`{"Service": {"Verb": "set", "Node": %q, "Service": {"ID": "i%d", "Service": "s%d"}}}`, host, i, i%40))
		}
		a.Put(t, "/v1/txn", "["+strings.Join(ops, ",")+"]")
	}
	for i := 39; i < 200; i += 40 {
		a.Put(t, "/v1/catalog/register", fmt.Sprintf(
			`{"Node": %q, "SkipNodeUpdate": true, "Check": {"Name": "ready", "ServiceID": "i%d", "Status": "critical", "Output": "disk is full"}}`, hosts[i%9], i))
	}

	got := runLine("", "status", "-http-addr="+a.HTTP, "-token="+management)
	lines := strings.Split(got.Out, "\n")
	screen := strings.Join(strings.Fields(strings.Join(lines[:min(len(lines), 24)], " ")), " ")
	rest := screen
	for _, want := range []string{"Down: c1", "s39 2 of 7", `5 instances fail check "ready" disk is full`, "33 services", "node c1 is down", `failed check "ready"`} {
		var found bool
		if _, rest, found = strings.Cut(rest, want); !found || got.Code != exitFailing {
			t.Fatalf("the first screen lacks %q, or has it out of order: %+v", want, got)
		}
	}

	const nodes = `node_prefix "" { policy = "read" } `
	awaitOutput(t, a, tokenWith(t, a, "s4", nodes+`service "s4" { policy = "read" }`), "status -all", 2,
		"1 service, 7 of 8 instances", "token may read", "node c1 is down", "!s39", "!disk", "!33")
	awaitOutput(t, a, tokenWith(t, a, "host", `service_prefix "" { policy = "read" } node "a" { policy = "read" }`), "status", 0,
		"34 of 34 instances", "token may read", "!c1", "!disk", "!Nothing needs")
	for _, token := range []string{"", tokenWith(t, a, "nodes", nodes)} {
		awaitOutput(t, a, token, "status", 1, "ACLs hide all services", "!available", "!s39")
		awaitOutput(t, a, token, "status -format=json", 1, "ACLs hide all services", `"Restricted": true`, "!s39")
	}
}
