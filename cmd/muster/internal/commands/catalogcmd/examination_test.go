package catalogcmd

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

const recentRequest = "GET /v1/operator/doctor?recent="

// expectOutput checks the exit code, and that the output contains each text in want. A text that
// begins with "!" must be absent instead.
func expectOutput(t *testing.T, name string, got clitest.Result, code int, want ...string) {
	t.Helper()
	for _, w := range want {
		if text, negated := strings.CutPrefix(w, "!"); got.Code != code || strings.Contains(got.Out+got.Err, text) == negated {
			t.Errorf("%s: want exit code %d and %q, got %+v", name, code, w, got)
		}
	}
}

func TestStatusVerdict(t *testing.T) {
	const clean, notWell = `"Verdict": {"Began": "2027-01-01T12:00:00Z"}`, "!Nothing needs"
	const fault = `{"Severity": "error", "Urgent": true, "Summary": "Full\u001b.", "Nodes": ["a"], "Services": ["web"]}`
	const lost = `"Removed": [{"Service": "web", "Node": "a", "Lost": true, "Failed": true}],`
	for name, c := range map[string]struct {
		overview, diagnosis string
		code                int
		want                []string
	}{
		"an error":        {"", clean + `, "Causes": [` + fault + `]`, 2, []string{`ERROR: Full\x1b. Hosts: a. Services: web.`, notWell}},
		"many errors":     {"", clean + `, "Causes": [` + strings.Repeat(fault+",", 99) + fault + `]`, 2, []string{"95 more faults"}},
		"shown elsewhere": {"", clean + `, "Causes": [{"Severity": "error"}]`, 0, []string{"!ERROR"}},
		"a server":        {"", `"Verdict": {"FailureTolerance": 0}, "Causes": [{"Severity": "warning", "Urgent": true, "Summary": "s2 lags."}]`, 0, []string{"WARNING: s2", "tolerance: 0. If another server fails", notWell}},
		"a spare server":  {"", `"Verdict": {"FailureTolerance": 1}`, 0, []string{"can lose 1 more server and keep quorum"}},
		"other warnings":  {"", clean + `, "Causes": [{"Deliberate": true}, {"Deliberate": true}]`, 0, []string{"Nothing needs", "2 warnings that may be intended"}},
		"incomplete":      {"", clean + `, "Unchecked": [{"Reason": "Not c1."}]`, 0, []string{"incomplete. Not c1.", notWell}},
		"denied":          {"", "", 0, []string{"not examined: that requires operator:read", notWell}},
		"a lost service":  {lost, clean, 0, []string{"Lost the last instance: web (on a", notWell}},
		"only once":       {lost, clean + `, "Causes": [` + fault + `]`, 2, []string{"!Lost the"}},
		"jobs":            {`"Removed": [{"Service": "j1"}, {"Service": "j2"}],`, clean, 0, []string{"hour: j1, j2.", "Nothing needs"}},
		"a drained host":  {`"AbsentDrains": [{"Node": "a", "Reason": "kernel"}],`, clean, 0, []string{"node a (kernel)", notWell}},
	} {
		diagnosis := clitest.Response{Body: "{" + c.diagnosis + "}"}
		if c.diagnosis == "" {
			diagnosis.Status = http.StatusForbidden
		}
		stub := clitest.NewAgent(t, map[string]clitest.Response{"GET /v1/health/overview": {Body: "{" + c.overview + `"KnownLeader": true}`}, recentRequest: diagnosis})
		expectOutput(t, name, runLine("", "status", "-http-addr="+stub.Address()), c.code, c.want...)
		expectOutput(t, name, runLine("", "status", "-http-addr="+stub.Address(), "-format=json"), c.code, "KnownLeader", "Headline")
	}
}

func TestWhyNamesFaultsOfOtherHosts(t *testing.T) {
	for fields, named := range map[string]bool{
		`"Unsynced": true, "Node": "n1"`:                   true,
		`"Unsynced": true, "Node": "n2", "Service": "WEB"`: true,
		`"Unsynced": true, "Node": "n2"`:                   false,
		`"Unsynced": true, "Node": "n1", "Service": "db"`:  false,
		`"Node": "n1"`: false,
	} {
		stub := clitest.NewAgent(t, map[string]clitest.Response{
			"GET /v1/catalog/why/web": {Body: whyJSON([]string{whyInstanceJSON(t, "")}, nil, `,"History":{"Time":null}`)},
			recentRequest:             {Body: `{"Verdict": {}, "Findings": [{"Summary": "No token.", ` + fields + `}]}`},
		})
		not := map[bool]string{false: "!"}[named]
		expectOutput(t, fields, runLine("", "why", "-http-addr="+stub.Address(), "web"), 0, not+"No token.", not+"may be out of date", "!history")
	}
}

func TestWhyTellsARejectedRegistrationFromASyncFailure(t *testing.T) {
	for kind, want := range map[string][]string{
		"registration-refused": {"but a registration was rejected.", "The agent on n1 has REJECTED A REGISTRATION", "!NOT SYNCING", "!may be out of date"},
		"other":                {"The agent on n1 is NOT SYNCING", "!REJECTED", "may be out of date"},
	} {
		stub := clitest.NewAgent(t, map[string]clitest.Response{
			"GET /v1/catalog/why/web": {Body: whyJSON([]string{whyInstanceJSON(t, "")}, nil, "")},
			recentRequest:             {Body: `{"Verdict": {}, "Findings": [{"Unsynced": true, "Node": "n1", "Service": "web", "Kind": "` + kind + `"}]}`},
		})
		expectOutput(t, kind, runLine("", "why", "-http-addr="+stub.Address(), "web"), 0, want...)
	}
}

func TestWhyNamesHostsWithContainerFaults(t *testing.T) {
	const hint = `Containers may be missing on n2, because of invalid labels or no access to Docker. Run "muster doctor"`
	const searchByID = "GET /v1/catalog/services?filter=ServiceID+%3D%3D+%60web%60&stale="
	service := func(fields string) clitest.Response {
		return clitest.Response{Body: whyJSON([]string{whyInstanceJSON(t, fields)}, nil, "")}
	}
	labelled := service(`,"ServiceID":"docker-web"`)
	unknown := clitest.Response{Status: http.StatusNotFound, Body: "No instance of the service is known"}
	for name, c := range map[string]struct {
		why        clitest.Response
		kind, node string
		code       int
		want       string
	}{
		"a label":            {labelled, "docker-label", "", 0, hint},
		"the engine":         {labelled, "docker", "", 0, hint},
		"an unknown service": {unknown, "docker-label", "", exitUnknownService, hint},
		"another fault":      {labelled, "disk-low", "", 0, "!Containers"},
		"another node":       {labelled, "docker-label", "n1", 0, "!Containers"},
		"no containers":      {service(""), "docker-label", "", 0, "!Containers"},
	} {
		stub := clitest.NewAgent(t, map[string]clitest.Response{
			"GET /v1/catalog/why/web": c.why,
			searchByID:                {Body: "{}"},
			recentRequest:             {Body: `{"Verdict": {}, "Findings": [{"Node": "n2", "Kind": "` + c.kind + `"}]}`},
		})
		expectOutput(t, name, runLine("", "why", "-http-addr="+stub.Address(), "-node="+c.node, "web"), c.code, c.want)
	}
}

func TestWhyNamesALossOfData(t *testing.T) {
	held := clitest.Response{Body: `{"Verdict": {}, "Findings": [{"Kind": "cache-held", "Summary": "The servers have lost data."}]}`}
	stub := clitest.NewAgent(t, map[string]clitest.Response{
		"GET /v1/catalog/why/web": {Body: whyJSON([]string{whyInstanceJSON(t, "")}, nil, "")}, recentRequest: held,
	})
	expectOutput(t, "held elsewhere", runLine("", "why", "-http-addr="+stub.Address(), "web"), 0, "ERROR: The servers have lost data.")
}

func TestOutputDoesNotGrowWithTheFleet(t *testing.T) {
	for name, fields := range map[string]string{
		"dead hosts":  strings.ReplaceAll(failing(""), `"c"`, `"serfHealth"`),
		"one cause":   failing(`,"Output":"dial 10.0.0.NUMBER"`),
		"many causes": failing(`,"Output":"WORD"`),
		"warnings":    `,"Passing":{"Answered":false}`,
		"many notes":  `,"Warnings":["WORD"]`,
	} {
		var instances []string
		for i := range 200 {
			instances = append(instances, whyInstanceJSON(t, strings.NewReplacer("NUMBER", fmt.Sprint(i), "WORD", strings.Repeat("x", i)).Replace(fields)))
		}
		text := whyText(t, whyJSON(append(instances, whyInstanceJSON(t, failing(`,"Output":"pool exhausted"`))), instances, ""), shownChanges)
		if strings.Count(text, "\n") > 80 || !strings.Contains(text, "add -all") || name != "many causes" && !strings.Contains(text, "pool exhausted") {
			t.Errorf("%s: got\n%s", name, text)
		}
	}
	many := strings.Repeat(`{"Reason": "down"},`, 200)
	response := clitest.DecodeJSON[dnsResponse](t, fmt.Sprintf(`{"Answers": [%[1]s{}], "Held": [%[1]s{}], "Instances": [%[1]s{"Reason": "rare"}]}`, many))
	var text strings.Builder
	if err := response.print(&text); err != nil || strings.Count(text.String(), "\n") > 60 || !strings.Contains(text.String(), "rare") {
		t.Errorf("got %v and\n%s", err, &text)
	}
}

func TestWhyDatesTheExaminationOfOtherHosts(t *testing.T) {
	const examined = `{"Verdict": {"AgeSeconds": 25, "Began": "2027-01-01T12:00:00Z"}}`
	for name, c := range map[string]struct {
		instance  string
		diagnosis clitest.Response
		text      string
		json      []string
	}{
		"another host": {"", clitest.Response{Body: examined}, "The other hosts were examined 25s ago.", []string{`"ExaminationAgeSeconds": 25`, "!NotExamined"}},
		"this host":    {`,"Local":{"Synced":true}`, clitest.Response{Body: examined}, "!examined", nil},
		"denied": {"", clitest.Response{Status: http.StatusForbidden}, "!hosts were examined",
			[]string{"!ExaminationAgeSeconds", `"NotExamined": "The servers and hosts were not examined: that requires operator:read."`}},
	} {
		stub := clitest.NewAgent(t, map[string]clitest.Response{
			"GET /v1/catalog/why/web": {Body: whyJSON([]string{whyInstanceJSON(t, c.instance)}, nil, "")}, recentRequest: c.diagnosis,
		})
		expectOutput(t, name, runLine("", "why", "-http-addr="+stub.Address(), "web"), 0, c.text)
		expectOutput(t, name, runLine("", "why", "-http-addr="+stub.Address(), "-format=json", "web"), 0, c.json...)
	}
}
