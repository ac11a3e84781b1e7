package clustercmd

import (
	"strings"
	"testing"

	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

func TestDoctor(t *testing.T) {
	respond := func(fields string) map[string]clitest.Response {
		return map[string]clitest.Response{"GET /v1/operator/doctor": {Body: `{"Datacenter": "dc1"` + fields + `}`}}
	}
	finding := func(severity string) map[string]clitest.Response {
		return respond(`, "Findings": [{}], "Causes": [{"Severity": "` + severity + `", "Check": "port", "Summary": "a\nb", "Fix": "c", "Command": "d"}]`)
	}
	runCommandCases(t, []commandCase{
		{name: "healthy", line: "doctor", words: 1, responses: respond(""),
			want: clitest.Want{Out: clitest.Lines("No problems found in datacenter dc1.")}},
		{name: "note", line: "doctor", words: 1, responses: respond(`, "Notes": [{"Check": "disk", "Text": "slow"}]`),
			want: clitest.Want{Out: clitest.Lines("Datacenter dc1: errors: 0, warnings: 0, notes: 1"), Err: "NOTE [disk] slow"}},
		{name: "warning", line: "doctor", words: 1, responses: finding("warning"),
			want: clitest.Want{Code: 1, Out: clitest.Lines(`WARNING [port] a\nb`, "    c", "    $ d", "", "Datacenter dc1: errors: 0, warnings: 1, not checked: 0")}},
		{name: "error", line: "doctor", words: 1, responses: finding("error"),
			want: clitest.Want{Code: 2, Out: clitest.Lines(`ERROR [port] a\nb`, "    c", "    $ d", "", "Datacenter dc1: errors: 1, warnings: 0, not checked: 0")}},
		{name: "cause", line: "doctor", words: 1, responses: respond(`, "Findings": [{}, {}], "Causes": [{"Severity": "warning", "Check": "disk", "Kind": "disk-low", "Summary": "Full.",
			"Nodes": ["` + strings.Repeat(`n", "`, doctorNames) + `z"], "Services": ["x\u001b"], "Details": ["one"], "Fix": "c", "Command": "d", "RunOn": "n"}]`),
			want: clitest.Want{Code: 1, Out: clitest.Lines("WARNING [disk] Full.", "    - one", "    Hosts: "+strings.Repeat("n, ", doctorNames-1)+"n and 1 more", `    Services: x\x1b`,
				"    c", "    Run on n:", "    $ d", "    Kind: disk-low", "", "Datacenter dc1: errors: 0, warnings: 1, not checked: 0")}},
		{name: "skipped", line: "doctor -skip=a -skip=b", words: 1, responses: map[string]clitest.Response{"GET /v1/operator/doctor?skip=a&skip=b": {Body: `{"Datacenter": "dc1", "Skipped": {"a": 2, "b": 1}}`}},
			want: clitest.Want{Out: clitest.Lines("Datacenter dc1: errors: 0, warnings: 0, notes: 0, skipped findings: 3")}},
		{name: "incomplete", line: "doctor", words: 1, responses: respond(`, "Unchecked": [{"Check": "agent", "Reason": "r"}]`),
			want: clitest.Want{Code: 1, Out: clitest.Lines("NOT CHECKED [agent] r", "", "Datacenter dc1: errors: 0, warnings: 0, not checked: 1")}},
		{name: "denied", line: "doctor", words: 1, responses: map[string]clitest.Response{"GET /v1/operator/doctor": {Status: 403, Body: "Permission denied"}},
			want: clitest.Want{Code: 2, Err: "cannot examine the datacenter"}},
	})
}

func TestDoctorExplainsTheUnit(t *testing.T) {
	for _, c := range []struct{ key, value, status, want string }{
		{"LoadState", "not-found", "", ""},
		{"LoadState", "masked", "", "is masked"},
		{"LoadState", "bad-setting", "", "invalid unit file"},
		{"FreezerState", "frozen", "", "is frozen"},
		{"ActiveState", "active", "State:\tT (stopped)", "was suspended"},
		{"ActiveState", "active", "State:\tS (sleeping)", "is running"},
		{"ActiveState", "activating", "", "fails to start"},
		{"Result", "oom-kill", "", "lack of memory"},
		{"Result", "watchdog", "", "WatchdogSec"},
		{"Result", "signal", "", "killed by signal"},
		{"ExecMainStatus", "203", "", "cannot execute"},
		{"ExecMainStatus", "217", "", "user or group"},
		{"ExecMainStatus", "226", "", "sandbox"},
		{"Result", "resources", "", "EnvironmentFile"},
		{"UnitFileState", "disabled", "", "does not start at boot"},
		{"UnitFileState", "enabled", "", "told to leave"},
	} {
		unit := map[string]string{"LoadState": "loaded", "ActiveState": "inactive", "Result": "success"}
		unit[c.key] = c.value
		if got := explainUnit(unit, c.status); !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
