package explain

import (
	"cmp"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/api/apitype"
)

func TestAdvice(t *testing.T) {
	type (
		check = apitype.CheckReasons
		local = apitype.LocalCheckReasons
	)
	const (
		remove = "remove it on n1 with PUT /v1/agent/check/deregister/c, or register the instance with ?replace-existing-checks"
		call   = "It must call PUT /v1/agent/check/pass/c on n1"
	)
	at := new(time.Unix(1, 0))
	for name, c := range map[string]struct {
		check check
		local *local
		want  string
	}{
		"a dead host":          {check{CheckID: "serfHealth"}, nil, "check that the host n1 is running, and then its agent and its network; if it is permanently gone, run: muster force-leave n1"},
		"a node's maintenance": {check{CheckID: "_node_maintenance"}, nil, "run on n1: muster maint -disable"},
		"maintenance":          {check{CheckID: "_service_maintenance:web-1"}, nil, "run on n1: muster maint -disable -service=web-1"},
		"only a definition":    {check{DefinitionOnly: true}, nil, "with an agent instead"},
		"an unknown status":    {check{Status: "CRITICAL", DefinitionOnly: true}, nil, "write the status as passing, warning or critical"},
		"no agent":             {check{}, nil, "no agent runs this check"},
		"a node's check":       {check{Scope: "node"}, nil, "the agent on n1 runs this check"},
		"a closed port":        {check{Type: "tcp", Output: "dial tcp: connection refused"}, nil, "nothing listens"},
		"a newer output":       {check{Type: "http", Output: "connection refused"}, &local{Output: "HTTP GET http://a/: 404 Not Found"}, "scheme, path"},
		"an unknown cause":     {check{Type: "tcp", Output: "odd"}, nil, "test the check's target from n1"},
		"no run yet":           {check{Type: "tcp"}, &local{Interval: "5s", NextRun: at}, "wait for the first run"},
		"waiting for its turn": {check{Type: "script", Status: "critical"}, &local{Interval: "5s"}, "has not run yet"},
		"discarded output":     {check{Type: "script", Status: "critical"}, &local{Interval: "5s", LastRun: at}, "the script cannot run"},
		"a later run":          {check{Type: "tcp", Output: "odd"}, &local{Interval: "5s", LastRun: at, NextRun: at}, "test the check's target"},
		"a short timeout":      {check{Type: "tcp", Interval: "1s", Timeout: "5ns"}, nil, "timeout is only 5ns; a JSON number counts nanoseconds"},
		"a short TTL":          {check{Type: "ttl"}, &local{TTL: "30ns"}, "TTL is only 30ns"},
		"no report yet":        {check{Type: "ttl"}, &local{TTL: "30s", NextRun: at}, "the application has not reported yet. " + call + " at least every 30s. If an earlier"},
		"no more reports":      {check{Type: "ttl", Output: "TTL expired"}, nil, call + ". If an earlier registration left this check behind, " + remove},
		"a reported failure":   {check{Type: "ttl", Output: "no disk"}, &local{TTL: "30s", LastRun: at}, "has reported this status"},
		"left behind":          {check{Type: "ttl"}, &local{LeftBehind: true}, "behind; " + remove},
		"displaced":            {check{Type: "displaced"}, nil, "its own ID"},
		"a bridge":             {check{Type: "bridge"}, nil, "only copies its status"},
		"an alias elsewhere":   {check{Type: "alias"}, nil, "follows a service or node"},
		"an alias here":        {check{Type: "alias"}, &local{AliasService: "db"}, "follows the instance db on n1"},
		"an alias of a node":   {check{Type: "alias"}, &local{AliasNode: "n7"}, "follows the node n7"},
	} {
		c.check.CheckID, c.check.Scope = cmp.Or(c.check.CheckID, "c"), cmp.Or(c.check.Scope, "service")
		c.check.Status = cmp.Or(c.check.Status, "warning")
		passing := &check{Scope: "service", Status: "passing"}
		in := &apitype.InstanceReasons{Node: "n1", ServiceID: "web-1", Checks: []*check{&c.check, passing, {CheckID: "serfHealth", Scope: "node", Status: "passing"}}}
		if c.local != nil {
			c.local.CheckID = "c"
			in.Local = &apitype.LocalReasons{Checks: []*local{c.local}}
		}
		advise(in)
		if !strings.Contains(c.check.Action, c.want) || strings.HasSuffix(c.check.Action, ".") || passing.Action != "" {
			t.Errorf("%s: got %q and %q, want %q", name, c.check.Action, passing.Action, c.want)
		}
	}
}

func TestOnlyTheCheckOfAnInstanceCanBeLeftBehind(t *testing.T) {
	c := &apitype.CheckReasons{Status: "critical", Scope: "node", Type: "ttl", Output: "TTL expired"}
	in := &apitype.InstanceReasons{Checks: []*apitype.CheckReasons{c, {CheckID: "serfHealth", Scope: "node", Status: "passing"}}}
	if got := advice(in, c, nil); strings.Contains(got, "behind") {
		t.Errorf("got %q", got)
	}
}

func TestAdviceOnASharedNode(t *testing.T) {
	for runBy, want := range map[string]string{"": "from any member of apps", "s2": "from s2"} {
		c := &apitype.CheckReasons{Status: "critical", Type: "tcp", Output: "odd", RunBy: runBy}
		if got := advice(&apitype.InstanceReasons{Node: "apps", Shared: true}, c, nil); !strings.HasSuffix(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestAdviceForANodeThatAwaitsItsSync(t *testing.T) {
	unsynced := map[string]string{gossip.UnsyncedTag: "1"}
	for _, c := range []struct {
		member gossip.Member
		status string
		want   bool
	}{
		{gossip.Member{Status: gossip.Alive, Tags: unsynced}, "critical", true},
		{gossip.Member{Status: gossip.Alive, Tags: unsynced}, "passing", false},
		{gossip.Member{Status: gossip.Failed, Tags: unsynced}, "critical", false},
		{gossip.Member{Status: gossip.Alive}, "critical", false},
	} {
		in := &apitype.InstanceReasons{Node: "N1", Checks: []*apitype.CheckReasons{{CheckID: "serfHealth", Status: c.status}, {CheckID: "web", Status: "critical"}}}
		(&explanation{members: map[string]gossip.Member{"n1": c.member}}).adviseReturning(in)
		if got := in.Checks[0].Action; strings.Contains(got, "first sync") != c.want || in.Checks[1].Action != "" {
			t.Errorf("%+v: got %q and %q", c, got, in.Checks[1].Action)
		}
	}
}

func TestAdviceDoubtsLocalhostOnlyBeforeASuccess(t *testing.T) {
	const refused = "dial tcp 127.0.0.1:80: connect: connection refused"
	change := func(id, before, after, output string) *apitype.ChangeReasons {
		return &apitype.ChangeReasons{CheckID: id, Output: output, Fields: []apitype.FieldReasons{{Field: "Status", Before: before, After: after}}}
	}
	crash := change("c", "passing", "critical", refused)
	for name, c := range map[string]struct {
		changes []*apitype.ChangeReasons
		want    bool
	}{
		"no success":        {[]*apitype.ChangeReasons{change("c", "", "critical", "")}, true},
		"a crash":           {[]*apitype.ChangeReasons{crash, change("c", "critical", "passing", "Success"), change("c", "", "critical", "")}, false},
		"an initial status": {[]*apitype.ChangeReasons{crash, change("c", "", "passing", "")}, true},
		"another check":     {[]*apitype.ChangeReasons{change("d", "passing", "critical", refused)}, true},
	} {
		got := advice(&apitype.InstanceReasons{Changes: c.changes}, &apitype.CheckReasons{Status: "critical", CheckID: "c", Type: "tcp", Output: refused}, nil)
		if strings.Contains(got, "own container") != c.want {
			t.Errorf("%s: got %q", name, got)
		}
	}
}

func TestAdviceQuotesNamesForAShell(t *testing.T) {
	in := &apitype.InstanceReasons{Node: "-n 1", ServiceID: "web <1>"}
	for id, want := range map[string]string{
		"serfHealth":                   "muster force-leave -- '-n 1'",
		"_service_maintenance:web <1>": "muster maint -disable -service='web <1>'",
	} {
		if got := advice(in, &apitype.CheckReasons{CheckID: id, Status: "critical"}, nil); !strings.HasSuffix(got, want) {
			t.Errorf("got %q, want the command %q", got, want)
		}
	}
}
