package recovery

import (
	"cmp"
	"fmt"
)

// Rank says how recent the data is from which a server is prepared to recover. Prepared servers
// compare their ranks to choose the one that recovers.
type Rank struct {
	// Snapshot is true if the data is a snapshot file, and false if it is a Raft log.
	Snapshot bool
	// Term and Index identify the data's last entry. Both are zero on a server without data. Term
	// is also zero for a snapshot file.
	Term, Index uint64
	// At is the time up to which the data was current, in Unix seconds.
	At int64

	begun bool // the server has begun its recovery
}

const rankFormat = "%t %t %x %x %x"

// tag encodes r as the value of the gossip tag [gossip.RecoveringTag].
func (r Rank) tag() string {
	return fmt.Sprintf(rankFormat, r.begun, r.Snapshot, r.Term, r.Index, r.At)
}

// parseRank decodes the result of [Rank.tag]. It treats an unreadable tag as a recovery that has
// begun, so that this server waits instead of starting a second recovery.
func parseRank(tag string) (r Rank) {
	if _, err := fmt.Sscanf(tag, rankFormat, &r.begun, &r.Snapshot, &r.Term, &r.Index, &r.At); err != nil {
		return Rank{begun: true}
	}
	return r
}

// newest returns the node ID of the server with the newest data, or "" if none has data. Logs are
// compared by term and index, as in an election, and snapshots by index. The best log and the best
// snapshot can only be compared by their times.
func newest(ranks map[string]Rank) string {
	best := map[bool]string{} // the best ID for each value of Rank.Snapshot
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
