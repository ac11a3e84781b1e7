package catalogcmd

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/api/client"
)

func TestConsumers(t *testing.T) {
	const table = `Agent     Client    Channel  Program   Token     Last      State
lb        10.0.0.8  HTTP     a\x1b[2J  abcdef12  watching  behind
(hidden)  -         DNS A    -         -         2s ago    current
Consumers that exceed the size of the list: 2.
Unknown: clients of a\nb: it is silent.
Unknown: clients of other agents: it is remote.
Unknown: clients of 3 more agents.
Not waited for: clients of old: it is gone.
Still available: web-1 on app, (hidden).
`
	queries := make(chan string, 1)
	agent := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		queries <- r.UserAgent() + " " + r.URL.RawQuery
		_, _ = io.WriteString(w, map[string]string{
			"/v1/consumers/a?b": `{"Confirmed": true}`,
			"/v1/consumers/web": `{"Consumers": [
				{"Node": "lb", "Address": "10.0.0.8", "Channel": "HTTP", "Program": "a\u001b[2J", "AccessorID": "abcdef12-1", "Watching": true, "State": "behind"},
				{"Channel": "DNS A", "Age": 2900000000, "State": "current"}], "Omitted": 2, "OmittedUnknown": 3, "Reach": 61500000000,
				"Unknown": [{"Node": "a\nb", "Reason": "it is silent"}, {"Reason": "it is remote"}], "Absent": [{"Node": "old", "Reason": "it is gone"}], "Selected": 2, "Available": [{"Node": "app", "ID": "web-1"}, {}]}`,
		}[r.URL.Path])
	}))
	defer agent.Close()
	for _, c := range []struct {
		args, query, want string
		code              int
	}{
		{"web", "grace=3s&idle=35s", table + "The records are complete for the last 1m1s", 0},
		{"-wait=1m -idle=2s -grace=0s -node=app -id=web-1 web", "grace=0s&id=web-1&idle=2s&node=app&wait=1m0s", table + "Not confirmed after", 2},
		{"-wait=1s -format=json web", "grace=3s&idle=35s&wait=1s", "{\n", 2},
		{"-wait=1s -id=x a?b", "grace=3s&id=x&idle=35s&wait=1s", "No consumer is recorded.\nNo registered instance matches -node and -id.\nConfirmed after", 0},
		{"-idle=0s web", "", "", 1},
		{"-grace=-1s web", "", "", 1},
		{"-wait=-1s web", "", "", 1},
	} {
		got := runLine("", strings.Fields("consumers -http-addr="+agent.URL+" "+c.args)...)
		if got.Code != c.code || !strings.HasPrefix(got.Out, c.want) {
			t.Errorf("%s: got %d\n%s%s", c.args, got.Code, got.Out, got.Err)
		}
		if sent := len(queries) > 0; sent != (c.query != "") {
			t.Fatalf("%s: sent a request: %t", c.args, sent)
		} else if sent {
			if query := <-queries; query != "muster-cli "+c.query {
				t.Errorf("%s: sent %q", c.args, query)
			}
		}
	}
}

func TestConsumersOfALargeFleet(t *testing.T) {
	result := &client.Consumers{Service: "web"}
	for i := range 1000 {
		name := fmt.Sprint("host-", i)
		result.Consumers = append(result.Consumers, client.Consumer{Node: name, State: []string{"behind", "idle"}[i/500], PassingFalse: true})
		result.Unknown = append(result.Unknown, client.UnknownConsumers{Node: name, Reason: "it has failed"})
		result.Absent = append(result.Absent, client.UnknownConsumers{Node: name, Reason: fmt.Sprint("gone for ", i)})
		result.Available = append(result.Available, client.AvailableInstance{Node: name, ID: "web"})
	}
	var short, long strings.Builder
	(&consumerPrinter{out: &short}).print(result)
	warnOfPassingFalse(&short, result)
	for _, want := range []string{
		"More consumers: 480 behind, 500 idle.", "Unknown: clients of host-0, host-1, host-2 and 997 more: it has failed.",
		"Not waited for: clients of 995 more agents.", "muster consumers -all web", "query-passing=true",
	} {
		if !strings.Contains(short.String(), want) || short.Len() > 3000 {
			t.Fatalf("want %q in at most 3000 bytes:\n%s", want, &short)
		}
	}
	if (&consumerPrinter{out: &long, all: true}).print(result); strings.Count(long.String(), "host-999") != 4 {
		t.Errorf("-all omits something:\n%.2000s", &long)
	}
}

func TestResultNamesExceptions(t *testing.T) {
	for exceptions, want := range map[string]string{
		"":                         "Confirmed after 1s.",
		"ignores-health zookeeper": "Confirmed after 1s, except for clients that ignore health, and ZooKeeper clients.",
		"denied future":            "Confirmed after 1s, except for clients with an invalid token, and future clients.",
	} {
		if got := waitResult(&client.Consumers{Confirmed: true, Exceptions: strings.Fields(exceptions)}, "", time.Second); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
