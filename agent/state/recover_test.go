package state

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
)

func TestRecovering(t *testing.T) {
	for name, commands := range map[string][]any{
		"new":      nil,
		"written":  {webOn("a", "1", "passing"), webOn("a", "2", "passing"), webOn("a", "3", "passing")},
		"restored": {&Restore{NewGeneration: true}, webOn("a", "1", "passing")},
	} {
		const logIndex = 2
		saved := begunCluster(t, 1).run(commands...).View().Portable()
		v := saved.RecoveringAt(logIndex, time.Now())
		if v.Index != max(saved.Index, logIndex) || v.LogIndex(v.Index) != logIndex {
			t.Errorf("%s: index %d became %d, at log index %d", name, saved.Index, v.Index, v.LogIndex(v.Index))
		}
		if !v.Recovered() || v.Protocol() != BaseVersion || v.Cluster() == saved.RecoveringAt(logIndex, time.Now()).Cluster() || v.Predecessor() != fmt.Sprintf("%x", saved.Cluster()) || v.restored != saved.restored {
			t.Errorf("%s: recovered %t, protocol %d, cluster %x, restored at %d", name, v.Recovered(), v.Protocol(), v.Cluster(), v.restored)
		}
		if v.Portable().Rehome(ClusterID{}, 0).Hash() != saved.Rehome(ClusterID{}, 0).Hash() {
			t.Errorf("%s: the data has changed", name)
		}
	}
}

// fork simulates a recovery from a loss of quorum at the current time.
func (l *logged) fork() *logged { return l.forkAt(time.Now()) }

func (l *logged) forkAt(now time.Time) *logged {
	l.replace(l.ForkAt(now).(snapshot).view)
	return l
}

func TestRecoveredClusterID(t *testing.T) {
	l, now := begunCluster(t, 1), time.Unix(2e9, 0)
	first := l.View().Cluster()
	for _, step := range []struct {
		clock time.Time
		want  uint32
	}{{now, 2e9 + 1}, {now.Add(time.Hour), 2e9 + 3601}, {now, 2e9 + 3602}} {
		id := l.forkAt(step.clock).run(&Restore{NewGeneration: true, RecordLineage: true}).View().Cluster()
		if at := binary.BigEndian.Uint32(id[4:]); at != step.want || !bytes.Equal(id[8:], first[8:]) {
			t.Errorf("got %x, want the time %x and the end of %x", id, step.want, first)
		}
	}
	one, other := begunCluster(t, 1).forkAt(now), begunCluster(t, 1).forkAt(now)
	if one.View().Cluster() == other.View().Cluster() {
		t.Error("two recoveries of the same data have the same ID")
	}
}

func TestNewerLogIsRefused(t *testing.T) {
	for _, version := range []int{ProtocolVersion, ProtocolVersion + 1} {
		entry, err := Encode(&RecordProtocol{Version: version}, 1, mvcc.Origin{})
		v := begunCluster(t, 1).View()
		tx := v.begin(newRowEncoder(), v.Index, v.At)
		tx.recordProtocol(version)
		var saved bytes.Buffer
		if err := errors.Join(err, WriteSnapshot(&saved, tx.commit())); err != nil {
			t.Fatal(err)
		}
		for _, err := range []error{new(Machine).CheckEntry(entry), NewMachine().Restore(io.NopCloser(&saved))} {
			if strings.Contains(fmt.Sprint(err), "needs a newer Muster") != (version > ProtocolVersion) {
				t.Errorf("version %d: got %v", version, err)
			}
		}
	}
}

func TestForkRecordsItsLineage(t *testing.T) {
	l := begunCluster(t, 1)
	for range 2 {
		before := l.run(webOn("a", "1", "passing")).View()
		l.fork().fork().run(&Restore{NewGeneration: true, RecordLineage: true}) // the first attempt was interrupted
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
	v := old().fork().run(&Restore{NewGeneration: true, RecordLineage: true}, &health.DeleteDrain{Target: ended}, saved).View()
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
