package wan

import (
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/gossip"
)

func TestHolderAfterARecovery(t *testing.T) {
	member := func(cluster, predecessor string, down time.Duration) gossip.Member {
		m := gossip.Member{Status: gossip.Alive, Tags: map[string]string{"dc": "dc2", gossip.ClusterTag: cluster, gossip.PredecessorTag: predecessor}}
		if down > 0 {
			m.Status, m.Since = gossip.Failed, time.Now().Add(-down)
		}
		return m
	}
	for name, c := range map[string]struct {
		previous         string
		oldDown, newDown time.Duration
		want             string
	}{
		"the old servers are lost":                {"old", time.Minute, 0, "new"},
		"they still work":                         {"old", 0, 0, "old"},
		"they return":                             {"new", 0, 0, "new"},
		"the recovered servers restart":           {"new", 0, time.Minute, "new"},
		"the recovered servers are down for long": {"new", 0, 24 * time.Hour, "new"},
		"this server has restarted":               {"", 0, time.Minute, "new"},
	} {
		members := []gossip.Member{member("old", "", c.oldDown), member("new", "old", c.newDown)}
		if got := chooseHolders(members, map[string]claim{"dc2": {Cluster: c.previous}})["dc2"].Cluster; got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}
