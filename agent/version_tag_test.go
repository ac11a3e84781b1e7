package agent_test

import (
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/version"
)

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
