package discovery_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
)

func TestRenamedAgentStaysDrained(t *testing.T) {
	for _, leaves := range []bool{false, true} {
		test := func(t *testing.T) {
			c := agenttest.StartCluster(t, 1, 1)
			s, a := c.Servers[0], c.Clients[0]
			a.Put(t, "/v1/agent/service/register", `{"Name": "web"}`)
			s.Put(t, "/v1/drains", fmt.Sprintf(`{"Node": %q, "Force": true}`, a.Name))
			if leaves {
				a.Put(t, "/v1/agent/leave", "")
			}
			_ = a.Stop()
			time.Sleep(time.Minute)
			a.Rename("renamed")
			a.JoinVia(s)
			a.Rerun()
			time.Sleep(time.Minute)
			if got := getAs(t, s, "test", "/v1/health/service/web"); !strings.Contains(got, `"renamed"`) || !strings.Contains(got, "The node is drained") {
				t.Errorf("after a stop with leave=%t: got %s", leaves, got)
			}
		}
		t.Run(fmt.Sprint("leaves=", leaves), func(t *testing.T) { agenttest.Virtual(t, test) })
	}
}
