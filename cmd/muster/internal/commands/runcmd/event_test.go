package runcmd

import (
	"testing"

	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

func TestEvent(t *testing.T) {
	const fired = `{"ID":"b54fe110-7af5-cafc-d1fb-afc8ba432b1c","Name":"deploy"}`
	for _, test := range []struct {
		name      string
		args      []string
		requested string // empty if there must be no request
		body      string
		want      clitest.Want
	}{
		{name: "with a payload", args: []string{"-name=deploy", "build 42"},
			requested: "PUT /v1/event/fire/deploy", body: "build 42", want: clitest.Want{Out: "Event ID: b54fe110-7af5-cafc-d1fb-afc8ba432b1c\n"}},
		{name: "for a few", args: []string{"-name=a b", "-node=^n", "-service=web", "-tag=v1|v2"},
			requested: "PUT /v1/event/fire/a%20b?node=%5En&service=web&tag=v1%7Cv2", want: clitest.Want{Out: "Event ID: b54fe110-7af5-cafc-d1fb-afc8ba432b1c\n"}},
		{name: "refused", args: []string{"-name=large"},
			requested: "PUT /v1/event/fire/large", want: clitest.Want{Err: `cannot send the event "large": Unexpected response code: 500 (exceeds configured limit of 512 bytes)`, Code: 1}},
		{name: "without a name", args: []string{"deploy"}, want: clitest.Want{Err: "-name is required", Code: 1}},
		{name: "a tag of nothing", args: []string{"-name=a", "-tag=b"}, want: clitest.Want{Err: "-tag requires -service", Code: 1}},
		{name: "two payloads", args: []string{"-name=a", "b", "c"}, want: clitest.Want{Err: "too many arguments", Code: 1}},
	} {
		t.Run(test.name, func(t *testing.T) {
			stub := clitest.NewAgent(t, map[string]clitest.Response{
				"PUT /v1/event/fire/deploy":                                  {Body: fired},
				"PUT /v1/event/fire/a%20b?node=%5En&service=web&tag=v1%7Cv2": {Body: fired},
				"PUT /v1/event/fire/large":                                   {Status: 500, Body: "exceeds configured limit of 512 bytes"},
			})
			runLine("", clitest.ConnectTo(stub, 1, append([]string{"event"}, test.args...))...).Check(t, test.want)
			if test.requested == "" {
				if lines := stub.Lines(); len(lines) > 0 {
					t.Errorf("asked %v", lines)
				}
				return
			}
			if got := stub.Last(t); got.Line != test.requested || got.Body != test.body {
				t.Errorf("asked %s with %q, want %s with %q", got.Line, got.Body, test.requested, test.body)
			}
		})
	}
}
