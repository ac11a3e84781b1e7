package catalogcmd

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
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
