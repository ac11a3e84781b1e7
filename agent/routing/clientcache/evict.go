package clientcache

import "time"

// resize records the size of an entry, and evicts entries until the cache is within its limits.
func (t *table) resize(e *entry, size int) {
	entries, bytes := t.capacity()
	if int64(size) > bytes/2 {
		t.remove(e, errEvicted)
		return
	}
	t.addBytes(int64(size) - e.size)
	e.size = int64(size)
	for len(t.entries) > entries || t.bytes.Load() > bytes {
		victim := t.victim()
		if victim == nil {
			return
		}
		t.remove(victim, errEvicted)
	}
}

// victim returns the entry to evict, choosing in this order:
//
//   - An empty result.
//   - The least recently used entry of a group that exceeds its share of the cache. The groups are
//     DNS, all idle tokens together, and the token with the largest usage.
//   - The least recently used entry outside DNS.
//
// DNS has its own share, because a share per token would not protect it: HTTP clients often use the
// same token as DNS, and can also fill the cache through other tokens. The share of idle tokens
// preserves the results of jobs that run rarely. The largest token must exceed a threshold, because
// the cache may be full of results of finished jobs, each with its own token. A long-running client
// with a few results would then have the largest usage, and would lose results that it still needs.
//
// victim returns nil if the cache is over its limit only because of entries that have no result
// yet.
func (t *table) victim() *entry {
	entries, bytes := t.capacity()
	limit, weigh := int64(entries), func(*entry) int64 { return 1 }
	if t.bytes.Load() > bytes {
		limit, weigh = bytes, func(e *entry) int64 { return e.size }
	}
	var dns, idle, heaviest, all group
	recently := time.Now().Add(-followFor)
	var total int64
	for _, o := range t.owners {
		var own group
		active := false
		for e := range o.entries {
			if e.value == nil {
				continue
			}
			active = active || (!e.isNeededGrants() && e.used.After(recently))
			switch total += weigh(e); {
			case !e.served().isWorthKeeping():
				return e
			case e.isNeededGrants():
			case e.inDNS:
				dns.add(e, weigh(e))
			default:
				own.add(e, weigh(e))
			}
		}
		if own.oldest == nil {
			continue
		}
		if all.add(own.oldest, own.weight); !active {
			idle.add(own.oldest, own.weight)
		}
		if own.outweighs(heaviest) {
			heaviest = own
		}
	}
	switch {
	case total <= limit:
		return nil
	case dns.weight > limit*dnsPercent/100, heaviest.oldest == nil:
		return dns.oldest
	case idle.weight > limit/idleShare:
		return idle.oldest
	case heaviest.weight > limit/tokenShare:
		return heaviest.oldest
	}
	return all.oldest
}

// group summarizes a set of entries, such as those of one token: their total weight, in entries or
// bytes, and the least recently used one.
type group struct {
	weight int64
	oldest *entry
}

func (g *group) add(e *entry, weight int64) {
	g.weight += weight
	if g.oldest == nil || e.used.Before(g.oldest.used) {
		g.oldest = e
	}
}

// outweighs reports whether entries should be evicted from g rather than from the other group. That
// is the case if g has the larger weight, or if the weights are equal and g has the least recently
// used entry.
func (g group) outweighs(other group) bool {
	return g.weight > other.weight || (g.weight == other.weight && g.weight > 0 && g.oldest.used.Before(other.oldest.used))
}
