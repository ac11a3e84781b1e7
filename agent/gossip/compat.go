package gossip

// RivalsTag is a tag of release 0.8.
//
// Deprecated: Servers neither set nor read it.
const RivalsTag = "rivals"

// Excludes reports whether this server's cluster was recovered from the data of another.
//
// Deprecated: Use [Member.Succeeds].
func (m *Member) Excludes(cluster string) bool {
	return cluster != "" && m.Tags[PredecessorTag] == cluster
}

// AddRivals does nothing.
//
// Deprecated: Agents order histories by their cluster IDs.
func (p *Pool) AddRivals([]Relative) {}

// Rivals returns "".
//
// Deprecated: Agents order histories by their cluster IDs.
func (p *Pool) Rivals() string { return "" }
