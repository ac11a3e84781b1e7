package recovery

import (
	"cmp"
	"fmt"
)

// Rank describes the data of a prepared server.
type Rank struct {
	// Snapshot is set for a snapshot file. Otherwise the data is a Raft log.
	Snapshot bool
	// Term and Index are those of the last entry. Both are zero on a server without data, and Term for a snapshot.
	Term, Index uint64
	// At is the Unix time up to which the data was current.
	At int64

	begun bool // the server has begun its recovery
}

const rankFormat = "%t %t %x %x %x"

// tag returns the value of [gossip.RecoveringTag].
func (r Rank) tag() string {
	return fmt.Sprintf(rankFormat, r.begun, r.Snapshot, r.Term, r.Index, r.At)
}

// parseRank reverses [Rank.tag]. An unreadable rank counts as a recovery under way, which others wait for.
func parseRank(tag string) (r Rank) {
	if _, err := fmt.Sscanf(tag, rankFormat, &r.begun, &r.Snapshot, &r.Term, &r.Index, &r.At); err != nil {
		return Rank{begun: true}
	}
	return r
}

// newest returns the node ID of the server with the newest data, or "" if none has data. Logs are compared as in an election,
// and snapshots by index. Only time can decide between the best of each.
func newest(ranks map[string]Rank) string {
	best := map[bool]string{} // by Snapshot
	for id, r := range ranks {
		other := ranks[best[r.Snapshot]]
		if r.Index > 0 && cmp.Or(cmp.Compare(r.Term, other.Term), cmp.Compare(r.Index, other.Index), cmp.Compare(id, best[r.Snapshot])) > 0 {
			best[r.Snapshot] = id
		}
	}
	log, snapshot := best[false], best[true]
	if log == "" || (snapshot != "" && ranks[snapshot].At > ranks[log].At) {
		return snapshot
	}
	return log
}
