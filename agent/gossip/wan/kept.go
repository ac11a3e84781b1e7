package wan

import (
	"encoding/json"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/internal/sys/atomicfile"
)

// keptPath returns the path of kept-clusters.json, or "" without a data directory. The file lists
// the clusters that have kept their datacenter name although a cluster that was recovered later,
// such as a recovery rehearsal, also appeared. Without the file, a restarted server would mistake
// the rehearsal for a real recovery, and route to it.
func (p *Pool) keptPath() string {
	if p.config.DataDir == "" {
		return ""
	}
	return filepath.Join(p.config.DataDir, "serf", "kept-clusters.json")
}

// loadKept reads kept-clusters.json, and assigns each listed cluster its datacenter name again.
// After a restart, all servers count as failed until they respond, so each such cluster keeps its
// name for holderGrace even without a live server.
func (p *Pool) loadKept() map[string]claim {
	text, err := os.ReadFile(p.keptPath())
	if err == nil {
		err = json.Unmarshal(text, &p.kept)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		p.logger.Warn("cannot read which clusters hold the names of other datacenters", "path", p.keptPath(), "error", err)
	}
	claims := map[string]claim{}
	for dc, id := range p.kept {
		claims[dc] = claim{Datacenter: dc, Cluster: id, Term: 1, awaited: time.Now().Add(holderGrace)}
	}
	return claims
}

// saveKept updates kept-clusters.json; see keptPath. A cluster stays in the file for as long as it
// holds its datacenter name.
func (p *Pool) saveKept(v *view) {
	kept := map[string]string{}
	for _, s := range v.members {
		dc, id := s.Datacenter, cluster(s.wire)
		later := func(m gossip.Member) bool { return datacenter(m) == dc && m.Succeeds(s.wire) }
		if dc != p.config.Datacenter && id != "" && (p.kept[dc] == id || slices.ContainsFunc(v.superseded, later)) {
			kept[dc] = id
		}
	}
	if p.keptPath() == "" || maps.Equal(kept, p.kept) {
		return
	}
	text, err := json.Marshal(kept)
	if err == nil {
		err = os.MkdirAll(filepath.Dir(p.keptPath()), 0o700)
	}
	if err == nil {
		err = atomicfile.Replace(p.keptPath(), ".*.tmp", text, 0o600)
	}
	if err != nil {
		p.logger.Warn("cannot record which clusters hold the names of other datacenters", "error", err)
		return // the next change of the pool, or the shutdown, tries again
	}
	p.kept = kept
}
