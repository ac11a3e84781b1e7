package verdict

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestJudge(t *testing.T) {
	const (
		began   = `"Verdict": {"Began": "2027-01-01T12:00:00Z"}`
		full    = `{"Severity": "error", "Urgent": true, "Services": ["web"]}`
		expires = `{"Severity": "warning", "Urgent": true}`
		shown   = `{"Severity": "error", "Kind": "service-down"}`
		well    = "Nothing needs attention"
		partial = "All instances are available, but the examination is incomplete"
	)
	causes := func(list ...string) string { return began + `, "Causes": [` + strings.Join(list, ",") + `]` }
	removed := func(fields string) string { return `"Removed": [{"Service": "web", ` + fields + `}]` }
	for name, c := range map[string]struct {
		catalog, diagnosis string
		level              Level
		headline, gap      string
	}{
		"healthy":                {"", began, OK, well, ""},
		"a deliberate setting":   {"", causes(`{"Severity": "warning", "Deliberate": true}`), OK, well, ""},
		"a warning":              {"", causes(expires), Warning, "1 fault needs attention", ""},
		"an error":               {"", causes(expires, full), Error, "2 faults need attention", ""},
		"not examined":           {`"NotExamined": "denied"`, "", Incomplete, "All instances are available, but the hosts were not examined", "examined: denied."},
		"partly examined":        {"", began + `, "Unchecked": [{"Reason": "Not c1."}]`, Incomplete, partial, "Not c1."},
		"an error despite a gap": {"", causes(full) + `, "Unchecked": [{}]`, Error, "1 fault needs attention", "incomplete"},
		"restricted":             {`"Restricted": true`, began, Incomplete, "All visible instances are available", "token may read"},
		"a lagging server":       {`"LastContactSeconds": 2`, began, Incomplete, partial, "last 2s"},
		"a current server":       {`"LastContactSeconds": 1`, began, OK, well, ""},
		"no leader":              {`"KnownLeader": false, "LastContactSeconds": 9`, causes(`{"Severity": "error", "Kind": "no-leader", "Urgent": true}`), Error, "The cluster has no leader", ""},
		"a leader since then":    {"", causes(`{"Severity": "error", "Kind": "no-leader", "Urgent": true}`), Error, "1 fault needs attention", ""},
		"lost data":              {`"Held": 1`, began, Error, "The servers have lost data", ""},
		"an outage":              {`"Totals": {"Down": 1, "Attention": 1}`, causes(shown), Error, "1 service is down", ""},
		"a named outage": {`"Totals": {"Down": 1, "Attention": 3}, "Services": [{"Name": "open", "FailOpen": true}, {"Name": "web"}, {"Available": 1}]`,
			began, Error, "Service web is down, and 2 more need attention", ""},
		"an outage and a start": {`"Totals": {"Down": 1, "Attention": 2}, "Services": [{"Name": "new"}, {"Name": "web"}]`,
			began, Error, "1 service is down, and 1 more needs attention", ""},
		"two outages":        {`"Totals": {"Down": 2, "Attention": 2}, "Services": [{"Name": "web"}]`, began, Error, "2 services are down", ""},
		"a wider outage":     {`"Totals": {"Down": 2, "Attention": 5}`, causes(full), Error, "2 services are down, and 3 more need attention; 1 fault needs attention", ""},
		"a repair":           {"", causes(shown), Incomplete, partial, "no longer shows"},
		"a dead server":      {`"Servers": {"Total": 3, "Alive": 2, "Failed": ["s3"]}, "Totals": {"Attention": 1, "Failing": 1}`, began, Error, "Server s3 is down", ""},
		"dead servers":       {`"Servers": {"Total": 5, "Alive": 3, "Failed": ["s3", "s4"]}`, began, Error, "2 servers are down", ""},
		"a dead agent":       {`"Clients": {"Total": 1}, "Totals": {"Attention": 1}`, began, Error, "1 agent is down", ""},
		"a failing instance": {`"Totals": {"Attention": 1, "Failing": 1, "Warned": 1}`, began, Error, "1 service needs attention", ""},
		"a check's warning":  {`"Totals": {"Attention": 1, "Warned": 1}`, began, Warning, "1 service needs attention", ""},
		"a drain":            {`"Totals": {"Attention": 1}`, began, Planned, "Planned work affects 1 service", ""},
		"a drained host":     {`"AbsentDrains": [{}]`, began, Planned, "1 drained host or instance is absent", ""},
		"a finished job":     {removed(`"Time": "2027-01-01T11:59:59Z"`), began, OK, well, ""},
		"a newer removal":    {removed(`"Time": "2027-01-01T12:00:01Z"`), began, OK, well, ""},
		"a host that left":   {removed(`"Lost": true`), began, OK, well, ""},
		"a failed service":   {removed(`"Lost": true, "Failed": true`), began, Warning, "1 service has lost its last instance", ""},
		"only once":          {removed(`"Failed": true`), causes(full), Error, "1 fault needs attention", ""},
	} {
		fields := []string{`"KnownLeader": true`}
		if c.catalog != "" {
			fields = append(fields, c.catalog)
		}
		if c.diagnosis != "" {
			fields = append(fields, `"Diagnosis": {`+c.diagnosis+"}")
		}
		var e Evidence
		if err := json.Unmarshal([]byte("{"+strings.Join(fields, ",")+"}"), &e); err != nil {
			t.Fatal(name, err)
		}
		v := Judge(&e)
		if gaps := strings.Join(v.NotExamined, " "); v.Level != c.level || v.Headline != c.headline || (gaps == "") != (c.gap == "") || !strings.Contains(gaps, c.gap) {
			t.Errorf("%s: got %+v", name, v)
		}
	}
}

func TestCounts(t *testing.T) {
	v := Judge(&Evidence{
		KnownLeader: true,
		Removed:     []Removal{{Service: "retired", Lost: true}, {Service: "failed", Lost: true, Failed: true}, {Service: "wanted", Lost: true, Failed: true}},
		Diagnosis: &Diagnosis{Causes: []Cause{
			{Kind: "service-missing", Services: []string{"wanted", "other"}, Urgent: true}, {Deliberate: true},
		}},
	})
	if len(v.Entries) != 2 || v.Entries[0].Kind != ServiceLost || v.Entries[0].Count != 1 || v.Entries[1].Kind != "service-missing" || v.Accepted != 1 || !v.Names("wanted") || v.Names("failed") {
		t.Errorf("got %+v", v)
	}
}
