package operator

import (
	"fmt"
	"strings"

	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/kv/mvcc"
)

// mayRemove says why a server must not be taken out of Raft now: the voters that
// would be left could elect nobody, since too many of them do not answer. Those
// that are dead can always be taken out, which makes it better.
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

// votersWithout counts the voters that would be left without a server, and returns
// those of them that count in no majority now, as the leader self knows it. There are
// none if the server has no vote to lose.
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
		// Who leads since a moment ago was not answered yet.
		answers := known.LastContact < 0 && lives(p.ID) || known.LastContact >= 0 && known.LastContact < SilentFor
		// One without its memory answers, and counts in no majority.
		if !answers || known.Fresh {
			silent = append(silent, p.ID)
		}
	}
	return left, silent
}

// quorum is how many of some voters elect a leader.
func quorum(voters int) int { return voters/2 + 1 }

// name is the name and the ID of a server.
func (s *Server) name(id string) string {
	if m, ok := s.Members.Server(id); ok {
		return fmt.Sprintf("%q (id %s)", m.Name, id)
	}
	return "with ID " + id
}
