package gossip

// RivalsTag is a gossip tag that only release 0.8 used.
//
// Deprecated: Servers neither set nor read it.
const RivalsTag = "rivals"

// Excludes reports whether this server's cluster was recovered from the data of the cluster with
// the given ID.
//
// Deprecated: Use [Member.Succeeds].
func (m *Member) Excludes(cluster string) bool {
	return cluster != "" && m.Tags[PredecessorTag] == cluster
}

// AddRivals does nothing.
//
// Deprecated: Agents now compare cluster IDs to find out which cluster was recovered later.
func (p *Pool) AddRivals([]Relative) {}

// Rivals returns "".
//
// Deprecated: Agents now compare cluster IDs to find out which cluster was recovered later.
func (p *Pool) Rivals() string { return "" }
