package gossip

import (
	"fmt"
	"net/netip"
	"time"
)

// errExcluded rejects a server that [Pool.Exclude] keeps out of the pool.
var errExcluded = fmt.Errorf("this agent waits for the servers that have its latest data: %w", errForeign)

// Exclude removes the server with a node ID and a gossip address from this agent's pool, and keeps
// it out until [Pool.Readmit]. The agent also rejects joins with any member that lists the server
// as alive. Another server can then take the excluded server's name.
func (p *Pool) Exclude(id string, at netip.AddrPort) {
	p.table.mu.Lock()
	defer p.table.mu.Unlock()
	p.foreign.excluded[at] = id
	for _, r := range p.table.servers {
		if r.id != id || r.addrPort() != at {
			continue
		}
		p.table.forget(r)
		if r.listedAlive {
			p.foreign.lingering[r.name] = r
		}
	}
	p.foreign.blockExcluded()
}

// Readmit undoes [Pool.Exclude]. The server returns to the pool with the next join.
func (p *Pool) Readmit(at netip.AddrPort) {
	p.table.mu.Lock()
	defer p.table.mu.Unlock()
	delete(p.foreign.excluded, at)
	p.foreign.blocked.unblock(at)
}

func (f *foreignClusters) isExcluded(c candidate) bool {
	id, excluded := f.excluded[c.at]
	return excluded && id == c.meta.tags["id"]
}

// blockExcluded blocks the excluded servers that memberlist still considers alive, so that
// memberlist declares them dead, and releases their names.
func (f *foreignClusters) blockExcluded() {
	for _, r := range f.lingering {
		if f.isExcluded(r.candidate()) {
			f.blocked.add(r.addrPort(), time.Now().Add(blockDuration))
		}
	}
}
