package membership

import (
	"errors"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/cluster/leader"
)

func TestBelongs(t *testing.T) {
	ours := []string{"a", "b"}
	logged := leader.ServerStats{LastIndex: 9}
	for _, c := range []struct {
		name, own string
		servers   []string
		says      ServerStats
		why       string // part of the error; empty if there is none
	}{
		{"one that is fresh", "1", ours, ServerStats{}, ""},
		{"one of the same cluster", "1", ours, ServerStats{Cluster: "1", Peers: 1, ServerStats: logged, Voters: []string{"x"}}, ""},
		{"one of another", "1", ours, ServerStats{Cluster: "2", Peers: 1, ServerStats: logged, Voters: []string{"x"}}, "cluster 2, this agent to cluster 1"},
		{"one of another that had to do with ours", "1", ours, ServerStats{Cluster: "2", Peers: 2, ServerStats: logged, Voters: []string{"a", "x"}}, "cluster 2"},
		{"one of another that says no more than that", "1", ours, ServerStats{Cluster: "2"}, "cluster 2"},
		{"one that came back, and was removed meanwhile", "1", ours, ServerStats{Peers: 2, ServerStats: logged, Voters: []string{"a", "x"}}, ""},
		{"one that has just begun alone", "1", ours, ServerStats{Peers: 1, LastIndex: 1, Voters: []string{"x"}}, "another cluster, which has no leader (servers: x)"},
		{"one that has begun, by the name of ours", "1", []string{"x"}, ServerStats{Peers: 1, ServerStats: logged, Voters: []string{"x"}}, "another cluster, which has no leader (servers: x)"},
		{"one with a log and no servers", "1", ours, ServerStats{ServerStats: logged}, "it has a Raft log"},
		{"both have just begun, together", "", ours, ServerStats{Peers: 2, ServerStats: logged, Voters: ours}, ""},
		{"both have just begun, apart", "", ours, ServerStats{Peers: 1, ServerStats: logged, Voters: []string{"x"}}, "another cluster, which has no leader (servers: x)"},
		{"it has heard first that they began", "", ours, ServerStats{Cluster: "1", Peers: 2, ServerStats: logged, Voters: ours}, ""},
		{"this one has just begun, another long ago", "", ours, ServerStats{Cluster: "2", Peers: 1, ServerStats: logged, Voters: []string{"x"}}, "cluster 2, but this agent belongs to a cluster without a leader (servers: a, b)"},
	} {
		err := checkBelongs(c.own, c.servers, "x", &c.says)
		switch {
		case c.why == "" && err != nil:
			t.Errorf("%s: %v", c.name, err)
		case c.why != "" && (!errors.Is(err, errOtherCluster) || !strings.Contains(err.Error(), c.why)):
			t.Errorf("%s: got %v, want one that says %q", c.name, err, c.why)
		}
	}
}
