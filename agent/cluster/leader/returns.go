package leader

import (
	"context"
	"slices"
	"sync"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/catalog"
)

// isReturning reports whether a member's return must be confirmed: gossip reports it as alive, but
// the catalog has its node as failed. Gossip alone is not enough, because an agent whose advertised
// address is unreachable still announces itself as alive in each state exchange.
func (d *Deps) isReturning(m *gossip.Member) bool {
	return m.Status == gossip.Alive && !d.isPassing(m.Name) && d.hasLiveness(m.Name) && !catalog.SameName(m.Name, d.Self.Load().Name)
}

// awaitsSync reports whether a member's node must stay failed because the member has
// [gossip.UnsyncedTag]. The catalog may then hold outdated results of the node's checks. The rule
// also applies to the leader's own node.
func (d *Deps) awaitsSync(m *gossip.Member) bool {
	return m.Tags[gossip.UnsyncedTag] != "" && d.hasLiveness(m.Name) && !d.isPassing(m.Name)
}

// readmit confirms that returning members respond at their advertised addresses. It marks the nodes
// of those members as healthy, and returns their updates.
func (d *Deps) readmit(ctx context.Context, returning []gossip.Member) (back []memberUpdate) {
	var mu sync.Mutex
	for chunk := range slices.Chunk(returning, maxSuspects) {
		names := make([]string, len(chunk))
		for i, m := range chunk {
			names[i] = m.Name
		}
		reached := d.Inspector.Reach(ctx, names)
		var members sync.WaitGroup
		for _, m := range chunk {
			members.Go(func() {
				// An accepted connection is enough where pings are blocked or slow.
				responds := reached[m.Name] || d.Pool.Listens(m.Name)
				// Make sure that m describes the running process. A server that has just started
				// can learn the tags of a process that has since crashed and restarted. Those tags
				// lack gossip.UnsyncedTag, so the node would return with outdated check results.
				if responds && d.Pool.Verify(&m) {
					err := d.reconcileMember(ctx, &m)
					mu.Lock()
					defer mu.Unlock()
					back = append(back, memberUpdate{member: m, known: true, err: err})
				}
			})
		}
		members.Wait()
	}
	return back
}
