package wan

import (
	"log/slog"
	"maps"
	"os"
	"slices"
	"strconv"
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

func TestRestartKeepsTheHolderAgainstARehearsal(t *testing.T) {
	t.Parallel()
	own, production, rehearsal := start(t, configure(t, "a.dc1"), "01"), start(t, configure(t, "a.dc2"), "22"), start(t, configure(t, "b.dc2"), "22")
	production.join(t, own)
	rehearsal.join(t, own)
	await(t, own.list, "a.dc1:01:alive a.dc2:22:alive b.dc2:22:alive")
	tags := maps.Clone(rehearsal.lan.Self().Tags)
	tags[gossip.ClusterTag], tags[gossip.PredecessorTag] = "02", "22"
	if err := rehearsal.lan.SetTags(tags); err != nil {
		t.Fatal(err)
	}
	await(t, own.list, "a.dc1:01:alive a.dc2:22:alive")
	own.stop()
	own = start(t, own.config, "01")
	await(t, func() string {
		if got := own.view().holders["dc2"].Cluster; got != "22" {
			t.Fatalf("after the restart, cluster %s holds the name", got)
		}
		return strconv.FormatBool(slices.ContainsFunc(own.gossip.Members(), func(m gossip.Member) bool { return cluster(m) == "02" && alive(m) }))
	}, "true")
	await(t, own.list, "a.dc1:01:alive a.dc2:22:alive")
}

func TestHolderIsAwaitedAfterARestart(t *testing.T) {
	members := []gossip.Member{
		{Status: gossip.Failed, Tags: map[string]string{"dc": "dc2", gossip.ClusterTag: "old"}},
		{Status: gossip.Alive, Tags: map[string]string{"dc": "dc2", gossip.ClusterTag: "new", gossip.PredecessorTag: "old"}},
	}
	for left, want := range map[time.Duration]string{time.Hour: "old", 0: "new"} {
		holders := map[string]claim{"dc2": {Cluster: "old", Term: 1, awaited: time.Now().Add(left)}}
		if got := chooseHolders(members, chooseHolders(members, holders))["dc2"].Cluster; got != want {
			t.Errorf("awaited for %v: got %s, want %s", left, got, want)
		}
	}
}

func TestFailedWriteOfTheKeptClustersIsRepeated(t *testing.T) {
	p := &Pool{config: configure(t, "a.dc1"), logger: slog.New(slog.DiscardHandler)}
	v := newView([]gossip.Member{
		{Name: "a.dc2", Status: gossip.Alive, Tags: map[string]string{"dc": "dc2", "id": "a", gossip.ClusterTag: "old"}},
		{Name: "b.dc2", Status: gossip.Alive, Tags: map[string]string{"dc": "dc2", "id": "b", gossip.ClusterTag: "new", gossip.PredecessorTag: "old"}},
	}, gossip.Member{}, map[string]claim{"dc2": {Cluster: "old", Term: 1}})
	if err := os.MkdirAll(p.keptPath(), 0o700); err != nil { // the file cannot replace a directory
		t.Fatal(err)
	}
	p.saveKept(v)
	if err := os.Remove(p.keptPath()); err != nil {
		t.Fatal(err)
	}
	p.saveKept(v)
	restarted := &Pool{config: p.config, logger: p.logger}
	if got := restarted.loadKept()["dc2"].Cluster; got != "old" {
		t.Errorf("the file names the cluster %q", got)
	}
}
