package leader

import (
	"context"
	"slices"
	"sync"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/catalog"
)

// isReturning reports whether a member that the catalog has as failed is alive only by its own claim. An agent
// whose advertised address is dead makes that claim at each state exchange.
func (d *Deps) isReturning(m *gossip.Member) bool {
	return m.Status == gossip.Alive && d.Reach != nil && !d.isPassing(m.Name) && d.hasLiveness(m.Name) && !catalog.SameName(m.Name, d.Self().Name)
}

// awaitsSync reports whether a member's node stays failed, because the catalog still has outdated results.
// Agents up to 0.11 never announce that, and those of 0.12 only after a start.
func (d *Deps) awaitsSync(m *gossip.Member) bool {
	return m.Tags[gossip.UnsyncedTag] != "" && d.hasLiveness(m.Name) && !d.isPassing(m.Name)
}

// readmit reconciles the returning members that respond at their address, and returns their updates.
func (d *Deps) readmit(ctx context.Context, returning []gossip.Member) (back []memberUpdate) {
	var mu sync.Mutex
	for chunk := range slices.Chunk(returning, maxSuspects) {
		names := make([]string, len(chunk))
		for i, m := range chunk {
			names[i] = m.Name
		}
		reached := d.Reach(ctx, names)
		var members sync.WaitGroup
		for _, m := range chunk {
			members.Go(func() {
				responds := reached[m.Name] || (d.Listens != nil && d.Listens(m.Name))
				if responds && d.Verify != nil {
					responds = d.Verify(&m) // the response may be from a later process that has not synced
				}
				if responds {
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
