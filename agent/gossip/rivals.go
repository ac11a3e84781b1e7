package gossip

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

const (
	// PredecessorTag is the tag in which a server names the cluster from whose data its own was recovered.
	PredecessorTag = "recovered_from"
	// RivalsTag is the tag with the result of [Pool.Rivals].
	RivalsTag = "rivals"
)

// shortID abbreviates a cluster ID, because tags have little space.
func shortID(cluster string) string { return fmt.Sprintf("%.8s", cluster) }

// rivalsOf returns the abbreviated IDs of the clusters that lack writes of a server's own, although they share its past.
func rivalsOf(tags map[string]string) []string {
	return strings.Fields(tags[RivalsTag] + " " + shortID(tags[PredecessorTag]))
}

// Excludes reports whether a cluster is a rival of this server's, and may not take its place yet.
func (m *Member) Excludes(cluster string) bool {
	return (m.Status == Alive || time.Since(m.Since) < rivalGrace) && slices.Contains(rivalsOf(m.Tags), shortID(cluster))
}

// rivalry holds the abbreviated IDs of rivals. A client agent without a cluster rejects their members until a time.
type rivalry struct {
	clusters []string
	until    time.Time
}

func (i *identity) rivals() []string {
	if r := i.rivalry.Load(); r != nil {
		return r.clusters
	}
	return nil
}

func (i *identity) setRivals(clusters []string) {
	i.rivalry.Store(&rivalry{clusters, time.Now().Add(rivalGrace)})
}

// avoids reports whether this client agent still waits for its own servers instead of following a cluster.
func (i *identity) avoids(cluster string) bool {
	r := i.rivalry.Load()
	return r != nil && !i.server && slices.Contains(r.clusters, shortID(cluster)) && time.Now().Before(r.until)
}

// currentRivals returns the rivals of this agent's cluster. A client agent has them from its servers. The table's mutex is held.
func (c *common) currentRivals() (clusters []string) {
	own := c.self.cluster()
	if c.self.server || own == "" {
		return c.self.rivals()
	}
	for _, r := range c.table.servers {
		if r.meta.tags[ClusterTag] == own {
			clusters = append(clusters, rivalsOf(r.meta.tags)...)
		}
	}
	slices.Sort(clusters)
	return slices.DeleteFunc(slices.Compact(clusters), func(id string) bool { return id == shortID(own) })
}

// AddRivals records that the clusters of some relatives have run while this server's had a leader.
func (p *Pool) AddRivals(relatives []Relative) {
	p.table.mu.Lock()
	defer p.table.mu.Unlock()
	var clusters []string
	for _, r := range relatives {
		clusters = append(clusters, shortID(r.Cluster))
	}
	slices.Sort(clusters) // the tag stays the same while there are more than it holds
	clusters = slices.Compact(clusters)
	for _, id := range clusters[:min(len(clusters), maxRivals)] {
		if known := p.self.rivals(); !slices.Contains(known, id) {
			p.self.setRivals(append([]string{id}, known[:min(len(known), maxRivals-1)]...))
			p.table.unsaved = true
		}
	}
}

// Rivals returns the value of a server's [RivalsTag]: the latest clusters given to [Pool.AddRivals], also before a restart.
func (p *Pool) Rivals() string {
	if !p.self.server {
		return ""
	}
	return strings.Join(p.self.rivals(), " ")
}
