package clustercmd

import (
	"testing"

	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

func TestHealth(t *testing.T) {
	runCommandCases(t, []commandCase{
		{name: "health with a leader", line: "health", words: 1,
			responses: map[string]clitest.Response{"GET /v1/agent/version": {Body: "{}"}, "GET /v1/status/leader": {Body: `"10.0.0.1:8300"`}},
			want:      clitest.Want{Out: clitest.Lines("The agent is running. The leader is 10.0.0.1:8300.")}},
		{name: "health without a leader", line: "health", words: 1,
			responses: map[string]clitest.Response{"GET /v1/agent/version": {Body: "{}"}, "GET /v1/status/leader": {Body: `""`}},
			want:      clitest.Want{Out: clitest.Lines("The agent is running. It has no known leader.")}},
		{name: "health that needs a leader", line: "health -leader", words: 1,
			responses: map[string]clitest.Response{"GET /v1/agent/version": {Body: "{}"}, "GET /v1/status/leader": {Body: `""`}},
			want:      clitest.Want{Err: "has no known leader", Code: 1}},
		{name: "health without a server", line: "health", words: 1,
			responses: map[string]clitest.Response{"GET /v1/agent/version": {Body: "{}"}, "GET /v1/status/leader": {Status: 500, Body: "No known Consul servers"}},
			want:      clitest.Want{Out: clitest.Lines("The agent is running. Cannot determine the leader: Unexpected response code: 500 (No known Consul servers)")}},
		{name: "health that needs a leader, without a server", line: "health -leader", words: 1,
			responses: map[string]clitest.Response{"GET /v1/agent/version": {Body: "{}"}, "GET /v1/status/leader": {Status: 500, Body: "No known Consul servers"}},
			want:      clitest.Want{Err: "is not healthy: Unexpected response code: 500 (No known Consul servers)", Code: 1}},
		{name: "health of an agent in trouble", line: "health", words: 1,
			responses: map[string]clitest.Response{"GET /v1/agent/version": {Status: 500, Body: "disk"}},
			want:      clitest.Want{Err: "is not healthy", Code: 1}},
		{name: "health without time", line: "health -timeout=0s", words: 1,
			want: clitest.Want{Err: "must be positive, got 0s", Code: 1}},
	})
}
