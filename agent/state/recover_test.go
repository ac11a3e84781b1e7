package state

import (
	"fmt"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/kv/mvcc"
)

func TestRecovering(t *testing.T) {
	for name, commands := range map[string][]any{
		"new":      nil,
		"written":  {webOn("a", "1", "passing"), webOn("a", "2", "passing"), webOn("a", "3", "passing")},
		"restored": {&Restore{NewGeneration: true}, webOn("a", "1", "passing")},
	} {
		const logIndex = 2
		saved := begunCluster(t, 1).run(commands...).View().Portable()
		v := saved.Recovering(logIndex)
		if v.Index != max(saved.Index, logIndex) || v.LogIndex(v.Index) != logIndex {
			t.Errorf("%s: index %d became %d, at log index %d", name, saved.Index, v.Index, v.LogIndex(v.Index))
		}
		if !v.Recovered() || v.Protocol() != ProtocolVersion || v.Cluster() == saved.Recovering(logIndex).Cluster() || v.Predecessor() != fmt.Sprintf("%x", saved.Cluster()) || v.restored != saved.restored {
			t.Errorf("%s: recovered %t, protocol %d, cluster %x, restored at %d", name, v.Recovered(), v.Protocol(), v.Cluster(), v.restored)
		}
		if v.Portable().Rehome(ClusterID{}, 0).Hash() != saved.Rehome(ClusterID{}, 0).Hash() {
			t.Errorf("%s: the data has changed", name)
		}
	}
}

// fork recovers the machine as one of some servers.
func (l *logged) fork(servers ...string) *logged {
	s, err := l.ForkSnapshot(servers)
	if err != nil {
		l.t.Fatal(err)
	}
	l.replace(s.(snapshot).view)
	return l
}

func TestSurvivorsAgreeOnTheirClusterID(t *testing.T) {
	at := func(version int) *logged { return begunCluster(t, 1).run(&RecordProtocol{Version: version}) }
	id := func(l *logged, servers ...string) ClusterID { return l.fork(servers...).View().Cluster() }
	pair, alone := id(at(forkVersion), "a", "b"), id(at(forkVersion-1), "a")
	for name, holds := range map[string]bool{
		"the ID is new": pair != ClusterID{1},
		"a survivor with a longer log has the same": pair == id(at(forkVersion).run(webOn("a", "1", "passing")), "b", "a"),
		"other survivors have another":              pair != id(at(forkVersion), "c", "d"),
		"copies of one survivor differ":             alone != id(at(forkVersion-1), "a"),
		"survivors that may be older keep the ID":   id(at(forkVersion-1), "a", "b") == ClusterID{1},
	} {
		if !holds {
			t.Errorf("it is not true that %s", name)
		}
	}
}

func TestForkRecordsItsLineage(t *testing.T) {
	l := begunCluster(t, 1)
	for range 2 {
		before := l.run(webOn("a", "1", "passing")).View()
		l.fork("a").fork("a").run(&Restore{NewGeneration: true, RecordLineage: true}) // the first attempt was interrupted
		if _, got := l.Describe(l.View()); got.Cluster != before.Generation().Cluster || got.Last != before.Index {
			t.Errorf("got %+v, want cluster %d up to index %d", got, before.Generation().Cluster, before.Index)
		}
	}
	if generation, got := l.Describe(l.run(&Restore{NewGeneration: true, RecordLineage: true}).View()); got.Cluster != generation.Cluster {
		t.Errorf("a recovery without a fork has the lineage %+v in %+v", got, generation)
	}
}

func TestSnapshotOfThePredecessorRevivesNoEndedDrain(t *testing.T) {
	ended, lost := health.DrainTarget{Node: "ended"}, health.DrainTarget{Node: "lost"}
	old := func() *logged { return begunCluster(t, 1).run(&health.SetDrain{Target: ended, Force: true}) }
	saved := old().run(&health.SetDrain{Target: lost, Force: true}).View().Portable()
	v := old().fork("a").run(&Restore{NewGeneration: true, RecordLineage: true}, &health.DeleteDrain{Target: ended}, saved).View()
	if got, _ := v.Health.Drains(v.Catalog, nil); len(got) != 1 || got[0].Drain.Target != lost {
		t.Errorf("got %d drains, want only that of %v", len(got), lost)
	}
}

func TestStoredCluster(t *testing.T) {
	entry := func(cmd any, endpoint string) []byte {
		b, err := Encode(cmd, 1, mvcc.Origin{Endpoint: endpoint})
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	one, two := entry(&Begin{Cluster: ClusterID{1}}, "leader"), entry(&Begin{Cluster: ClusterID{2}}, "leader")
	task, client := entry(webOn("a", "1", "passing"), "leader"), entry(webOn("a", "1", "passing"), "/v1/catalog/register")
	for i, c := range []struct {
		log  [][]byte
		want ClusterID
	}{{}, {log: [][]byte{one}}, {log: [][]byte{task, one, client, two}}, {[][]byte{client, one, two, task}, ClusterID{1}}} {
		got := StoredCluster(func(fsm raft.FSM, _ func() error) error {
			for _, data := range c.log {
				fsm.Apply(&raft.Log{Data: data})
			}
			return nil
		})
		if got != c.want {
			t.Errorf("log %d: got %x, want %x", i, got, c.want)
		}
	}
}
