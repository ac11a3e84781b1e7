package gossip

import (
	"math/rand/v2"
	"net/netip"
	"slices"
	"time"
)

// absentee is a member with which this agent has no contact, but which may be alive. The [searcher]
// pings absentees to find them again.
type absentee struct {
	name       string // empty if any agent at the address is acceptable
	at         netip.AddrPort
	server     bool
	datacenter string
	seen       time.Time // when the member was last considered alive
}

// absentees returns the servers and the client agents with which this agent has lost contact, and
// which it should search for. These are failed members, failed servers whose records have expired,
// members that only the snapshot file lists, and the servers of related clusters (see [ForeignServer]).
// Both lists begin with the most recently seen member.
//
// Members that have left are not searched for. That includes a server that Autopilot removed during
// a partition. Such a server still reconnects, because it lists the other servers as failed, and
// searches for them.
func (s *searcher) absentees() (servers, clients []absentee) {
	add := func(name string, at netip.AddrPort, m meta, seen time.Time) {
		a := absentee{name, at, m.tags["role"] == RoleServer, m.tags["dc"], seen}
		switch {
		case at == s.self.at:
		case a.server:
			servers = append(servers, a)
		default:
			clients = append(clients, a)
		}
	}
	s.table.mu.Lock()
	for _, r := range s.table.records {
		if r.status == Failed && !r.listedAlive && !r.renamed {
			add(r.name, r.addrPort(), r.meta, r.since)
		}
	}
	for _, m := range slices.Concat(s.snapshot.known, s.table.reaped) {
		if s.table.lacks(m) {
			add(m.Name, m.Address, m.meta, m.seen)
		}
	}
	s.joiner.foreign.expireRelatives()
	for _, r := range s.joiner.foreign.relatives { // contacting them refreshes their entries
		if !r.Unrelated {
			servers = append(servers, absentee{r.Name, r.Address, true, s.self.datacenter, r.Seen})
		}
	}
	s.table.mu.Unlock()
	for _, list := range [][]absentee{servers, clients} {
		shuffle(list) // breaks ties: a snapshot's live members all have the same time
		slices.SortFunc(list, func(a, b absentee) int { return b.seen.Compare(a.seen) })
	}
	return servers, clients
}

// sample returns up to n entries: half from the start of the list, and half at random. It reorders the list.
func sample(list []absentee, n int) []absentee {
	if len(list) <= n {
		return list
	}
	shuffle(list[n/2:])
	return list[:n]
}

func shuffle(list []absentee) {
	rand.Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
}

// remembered is a member that is no longer, or not yet, in the member table, but whose address is
// still worth pinging. It is either a failed server whose record has expired, or a member that the
// agent saved in its snapshot file before a restart.
type remembered struct {
	snapshotMember
	meta meta
	seen time.Time // when the member was last considered alive
}

// lacks reports whether the member table has no record with the name of m, and none with its node
// ID.
func (t *table) lacks(m remembered) bool {
	return t.records[m.Name] == nil && len(t.byID[m.meta.tags["id"]]) == 0
}

// keepReaped remembers a failed server that is no longer in the member table, so that the search
// for absent members still pings it. It ignores client agents, servers that have left, and servers
// that the table still has.
func (t *table) keepReaped(m remembered) {
	if m.meta.tags["role"] != RoleServer || m.Status == Left || !t.lacks(m) {
		return
	}
	m.Status, m.Since = Failed, m.seen
	t.dropReaped(m.Name, m.meta.tags["id"])
	t.reaped = append(t.reaped, m)
	slices.SortFunc(t.reaped, func(a, b remembered) int { return b.seen.Compare(a.seen) })
	t.reaped = t.reaped[:min(len(t.reaped), maxReaped)]
}

// dropReaped stops the search for an expired server (see t.reaped) that has the given name or the
// given node ID.
func (t *table) dropReaped(name, id string) {
	t.reaped = slices.DeleteFunc(t.reaped, func(m remembered) bool { return m.Name == name || m.meta.tags["id"] == id })
}

// MissesDatacenter reports whether this agent has lost contact with all servers of some datacenter.
// That means that it remembers an absent server of the datacenter, however long ago that server
// failed, and knows no live server there. In a LAN pool, this agent does not count as a live
// server.
func (p *Pool) MissesDatacenter() bool {
	live := map[string]bool{}
	for _, m := range p.Servers() {
		// In a WAN pool, this server does count as live. Its own datacenter needs no search there,
		// because the WAN pool learns the local servers from the LAN pool.
		if m.Status == Alive && (m.Name != p.self.name || p.self.wan) {
			live[m.Tags["dc"]] = true
		}
	}
	servers, _ := p.searcher.absentees()
	return slices.ContainsFunc(servers, func(a absentee) bool { return !live[a.datacenter] })
}
