package catalogcmd

import (
	"bufio"
	"strings"
	"testing"

	"github.com/muster-sd/muster/api/client"
)

func TestWhyAdviceForDefinitions(t *testing.T) {
	const remove = "remove it on n1 with PUT /v1/agent/check/deregister/c, or register the instance with ?replace-existing-checks"
	for name, c := range map[string]struct {
		check client.Check
		local *client.LocalCheck
		want  string
	}{
		"timeout":     {client.Check{Type: "tcp", Timeout: "5ns"}, nil, "timeout is only 5ns; a JSON number counts nanoseconds"},
		"TTL":         {client.Check{Type: "ttl"}, &client.LocalCheck{Kind: "ttl", TTL: "30ns"}, "TTL is only 30ns"},
		"1 ms":        {client.Check{Type: "tcp", Timeout: "1ms"}, nil, "test the check's target"},
		"left behind": {client.Check{Type: "ttl"}, &client.LocalCheck{Kind: "ttl", LeftBehind: true}, "behind; " + remove},
		"other agent": {client.Check{Type: "ttl", Output: "TTL expired"}, nil, "behind, " + remove},
		"displaced":   {client.Check{Type: "displaced"}, nil, "its own ID"},
	} {
		c.check.CheckID, c.check.Scope = "c", "service"
		in := &client.Instance{Node: "n1", Checks: []*client.Check{&c.check, {Scope: "service", Status: "passing"}}}
		if got := new(whyReport).advice(in, &c.check, c.local); !strings.Contains(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestWhyExplainsRemovalsOfFileServices(t *testing.T) {
	for endpoint, want := range map[string]string{
		reloadEndpoint:    "removed by a reload of agent n1.",
		fileSweepEndpoint: "returns only with a reload or restart. Run on n1: muster reload",
	} {
		var out strings.Builder
		r := &whyReport{out: bufio.NewWriter(&out)}
		r.removed(&client.Instance{Node: "n1", Changes: []*client.Change{{Kind: "removed", Origin: client.Origin{Node: "n1", Endpoint: endpoint}}}})
		r.out.Flush()
		if !strings.Contains(out.String(), want) {
			t.Errorf("got %q, want %q", &out, want)
		}
	}
}
