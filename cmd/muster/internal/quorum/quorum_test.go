package quorum

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/agenttest"
)

func TestCheckStop(t *testing.T) {
	// The servers are named a, b and so on. Each is a healthy voter (v), unhealthy (x) or a non-voter (n).
	for _, test := range []struct{ servers, name, want string }{
		{"vvv", "", "<nil>"}, {"vvv", "a", "<nil>"}, {"vvx", "c", "<nil>"}, {"vvn", "c", "<nil>"},
		{"vvx", "", "c is not healthy"}, {"vvx", "a", "c is not healthy"}, {"vvn", "a", "c is not a voter"},
		{"vv", "a", "2 of 2"}, {"v", "", "1 of 1"}, {"", "", "no server can stop"}, {"vvv", "z", `no server named "z"`},
	} {
		var all Servers
		for i, kind := range test.servers {
			all = append(all, Server{Name: string(rune('a' + i)), Healthy: kind != 'x', Status: map[bool]string{true: "voter"}[kind != 'n']})
		}
		if err := all.CheckStop(test.name); !strings.Contains(fmt.Sprint(err), test.want) {
			t.Errorf("%+v: %v", test, err)
		}
	}
}

func TestAwaitStop(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := agenttest.StartCluster(t, 3, 0)
		leader, followers := c.Leader(), c.Followers()
		client, err := api.NewClient(&api.Config{Address: leader.HTTP, HttpClient: leader.Client()})
		if err != nil {
			t.Fatal(err)
		}
		expect := func(server *agenttest.Agent, safe bool) {
			t.Helper()
			if err := AwaitStop(io.Discard, client, server.Name, 30*time.Second); (err == nil) != safe {
				t.Fatalf("stopping %s: %v; want safe = %t", server.Name, err, safe)
			}
		}
		expect(followers[0], true)
		if err := followers[0].Stop(); err != nil {
			t.Fatal(err)
		}
		expect(followers[1], false) // at first, the leader's report is still healthy
		expect(followers[0], true)
		followers[0].Rerun()
		expect(followers[1], true)

		c.Net.Part([]string{followers[0].Name}, []string{followers[1].Name})
		expect(leader, false) // the followers could not elect its successor
		c.Net.Heal()
		expect(leader, true)
	})
}
