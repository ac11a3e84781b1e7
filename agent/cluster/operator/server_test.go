package operator

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/muster-sd/muster/agent/cluster/leader"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/replica"
	"github.com/muster-sd/muster/agent/replica/replicatest"
	"github.com/muster-sd/muster/agent/state"
)

// namedByID is a cluster in which every server is alive, runs this release, and has its ID as its name.
type namedByID struct{}

func (namedByID) Server(id string) (gossip.Member, bool) {
	return gossip.Member{Name: id, ID: id, Status: gossip.Alive}, true
}

func (namedByID) ServerAddress(id string) string { return id + ":8300" }

func (namedByID) Outdated(string) error { return nil }

func (namedByID) Stats(context.Context, string) (leader.ServerStats, error) {
	return leader.ServerStats{}, nil
}

func (namedByID) Links(context.Context, string) (map[string]bool, error) { return nil, nil }

func TestLeaderWithoutAReportListsAllServers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, node, stop := newFollower(t, nil)
		defer stop()
		s := &Server{
			Name: "a", Members: namedByID{}, Inspector: namedByID{}, Autopilot: &leader.Autopilot{},
			Replica: replicatest.New(replica.Config{ID: "a", Datacenter: "dc1", Machine: state.NewMachine(), Node: node, Hold: testHold}),
		}
		got, err := s.autopilotState(t.Context())
		if err != nil || got.Healthy || len(got.Servers) != 2 {
			t.Fatalf("got %+v, %v; want two servers, and no claim that both are healthy", got, err)
		}
		if a, b := got.Servers[0], got.Servers[1]; !a.Leader || !a.Healthy || b.Name != "b" || b.Status != "alive" || b.Healthy || b.Voter {
			t.Errorf("got %+v and %+v", a, b)
		}
	})
}
