package membership

import (
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/gossip"
)

func TestAwaitedVoter(t *testing.T) {
	// Each key lists the members of a cluster, of which the first is leaving. The value names the
	// servers whose promotion that server must wait for.
	for servers, want := range map[string]string{
		"voter":                       "",
		"voter voter client":          "",
		"voter nonvoter":              "b",
		"voter voter nonvoter":        "c",
		"voter voter joined":          "c",
		"voter voter voter nonvoter":  "",
		"voter voter failed nonvoter": "d",
		"voter left stopping":         "",
		"nonvoter voter nonvoter":     "",
	} {
		var peers []consensus.Peer
		var members []gossip.Member
		for i, state := range strings.Fields(servers) {
			id := string(rune('a' + i))
			m := gossip.Member{Name: id, ID: id, Status: gossip.Alive, Stopping: state == "stopping", Tags: map[string]string{"role": gossip.RoleServer}}
			switch state {
			case "voter", "nonvoter":
				peers = append(peers, consensus.Peer{ID: id, Voter: state == "voter"})
			case "failed":
				peers, m.Status = append(peers, consensus.Peer{ID: id, Voter: true}), gossip.Failed
			case "left":
				m.Status = gossip.Left
			case "client":
				m.Tags = nil
			}
			members = append(members, m)
		}
		got := ""
		if _, successors := awaitedVoters("a", peers, members); len(successors) > 0 {
			got = successors[0].Name
		}
		if got != want {
			t.Errorf("%s: got %q, want %q", servers, got, want)
		}
	}
}
