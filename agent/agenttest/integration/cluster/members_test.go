package cluster_test

import (
	"bufio"
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/internal/version"
)

func TestMembersThatALoneServerKnows(t *testing.T) {
	agenttest.Virtual(t, testMembersThatALoneServerKnows)
}

func testMembersThatALoneServerKnows(t *testing.T) {
	log := &agenttest.Buffer{}
	a := agenttest.Start(t, agenttest.WAN(), agenttest.Log(log))
	put := func(path string) integration.Response {
		return integration.Do(t, http.MethodPut, a.URL("/v1/agent/"+path), "")
	}
	var self struct {
		DebugConfig struct{ SerfAdvertiseAddrLAN string }
	}
	if err := json.Unmarshal([]byte(integration.Do(t, http.MethodGet, a.URL("/v1/agent/self"), "").Body), &self); err != nil {
		t.Fatal(err)
	}
	own := strings.TrimPrefix(self.DebugConfig.SerfAdvertiseAddrLAN, "tcp://")
	closed := integration.ClosedAddress(t)
	for _, c := range []struct {
		path string
		code int
		body string
	}{
		{"join/" + own, 200, ""},
		{"join/" + closed, 500, "1 error occurred:\n\t* Failed to join " + closed + ": dial tcp " + closed + ": connect: connection refused"},
		{"join/", 500, "1 error occurred:\n\t* Failed to join : an address is missing"},
		{"force-leave/" + a.Name, 200, ""},
		{"force-leave/" + a.Name + "?prune=1", 200, ""},
		{"force-leave/" + a.Name + ".dc1?wan=1", 200, ""},
		{"force-leave/" + a.Name + "?wan=1", 500, "agent: No node found with name '" + a.Name + "'"},
		{"force-leave/nobody", 500, "agent: No node found with name 'nobody'"},
		{"force-leave/", 500, "agent: No node found with name ''"},
		{"reload", 200, ""},
	} {
		if got := put(c.path); got.Code != c.code || got.Body != c.body {
			t.Errorf("%s: %d %q, want %d %q", c.path, got.Code, got.Body, c.code, c.body)
		}
	}
	if n := strings.Count(log.String(), "force-leave has no effect: the member is alive"); n != 3 {
		t.Errorf("the log says %d times that a member that is alive was forced to leave in vain, want 3", n)
	}
}

func TestLeaveAnswersAndThenEndsTheAgent(t *testing.T) {
	agenttest.Virtual(t, testLeaveAnswersAndThenEndsTheAgent)
}

func testLeaveAnswersAndThenEndsTheAgent(t *testing.T) {
	a := agenttest.Start(t)
	// A client that streams the agent's log must not delay the agent's stop.
	r, err := a.Client().Get(a.URL("/v1/agent/monitor?loglevel=debug"))
	if err != nil {
		t.Fatal(err)
	}
	defer r.Body.Close()
	if got := integration.Do(t, http.MethodPut, a.URL("/v1/agent/leave"), ""); got.Code != http.StatusOK || got.Body != "" {
		t.Errorf("got %d %q", got.Code, got.Body)
	}
	lines := bufio.NewScanner(r.Body)
	for lines.Scan() {
	}
	if err := lines.Err(); err != nil {
		t.Errorf("the log ended with %v", err)
	}
	if err := a.Wait(); err != nil {
		t.Errorf("the agent ended with %v", err)
	}
}

func TestMembersPublishTheirVersion(t *testing.T) {
	agenttest.Virtual(t, testMembersPublishTheirVersion)
}

func testMembersPublishTheirVersion(t *testing.T) {
	c := agenttest.StartCluster(t, 1, 1, agenttest.WAN())
	for path, want := range map[string]int{"/v1/agent/members": 2, "/v1/agent/members?wan=1": 1} {
		var members []struct{ Tags map[string]string }
		if err := c.Servers[0].GetJSON(t.Context(), path, &members); err != nil || len(members) != want {
			t.Fatalf("%s: %v, %v", path, members, err)
		}
		for _, m := range members {
			if m.Tags["muster_version"] != version.Muster {
				t.Errorf("%s: the tags are %v", path, m.Tags)
			}
		}
	}
}
