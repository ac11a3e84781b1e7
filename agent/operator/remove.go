package operator

import (
	"fmt"
	"strings"

	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/kv/mvcc"
)

// mayRemove returns an error if removing a server from Raft would leave too few reachable voters to
// elect a leader. While the cluster has quorum, a failed server can always be removed, because that
// only improves availability.
func (s *Server) mayRemove(id string) error {
	left, silent := votersWithout(id, s.Replica.ID, s.Replica.Node.Peers(), s.Replica.Node.FollowerProgress(), func(id string) bool {
		m, _ := s.Members.Server(id)
		return m.Status == gossip.Alive
	})
	if left == 0 || left-len(silent) >= quorum(left) {
		return nil
	}
	for i, id := range silent {
		silent[i] = s.name(id)
	}
	return &mvcc.Error{Code: mvcc.Invalid, Text: fmt.Sprintf(
		"cannot remove server %s: %d voters would remain with %d reachable, but quorum requires %d. Start or remove the unreachable servers first: %s",
		s.name(id), left, left-len(silent), quorum(left), strings.Join(silent, ", "))}
}

// votersWithout returns the number of voters that would remain without server id, and the IDs of
// those that currently cannot count toward quorum, as seen by the leader self. It returns 0 and nil
// if the server is a non-voter.
func votersWithout(id, self string, peers []consensus.Peer, progress map[string]consensus.Progress, lives func(id string) bool) (left int, silent []string) {
	for _, p := range peers {
		switch {
		case p.ID == id && !p.Voter:
			return 0, nil
		case p.ID == id || !p.Voter:
			continue
		}
		left++
		known, ok := progress[p.ID]
		if p.ID == self || !ok {
			continue
		}
		// A newly elected leader has had no responses yet, so it relies on gossip.
		answers := (known.LastContact < 0 && lives(p.ID)) || (known.LastContact >= 0 && known.LastContact < SilentFor)
		// A server without Raft state responds, but does not count toward quorum.
		if !answers || known.Fresh {
			silent = append(silent, p.ID)
		}
	}
	return left, silent
}

// quorum returns the number of votes needed to elect a leader.
func quorum(voters int) int { return voters/2 + 1 }

// name formats a server's name and ID for use in messages.
func (s *Server) name(id string) string {
	if m, ok := s.Members.Server(id); ok {
		return fmt.Sprintf("%q (id %s)", m.Name, id)
	}
	return "with ID " + id
}
