package recovery

import (
	"slices"
	"time"
)

// Outage is a period without a leader, in wall-clock time. From is zero if the server has never had
// a leader.
type Outage struct{ From, To time.Time }

// Outages is a list of periods without a leader, the oldest first.
type Outages []Outage

func (list Outages) contains(t time.Time) bool {
	return slices.ContainsFunc(list, func(o Outage) bool { return t.After(o.From) && t.Before(o.To) })
}

// mayContain reports whether a recovery may have begun during one of the periods, given the rounded
// time in the recovered cluster's ID.
func (list Outages) mayContain(rounded time.Time) bool {
	return list.contains(rounded) || list.contains(rounded.Add(-rounding))
}

// intersect returns the periods that both lists cover, limited to the latest maxOutages.
func (list Outages) intersect(other Outages) (both Outages) {
	for _, a := range list {
		for _, b := range other {
			if o := (Outage{latest(a.From, b.From), earliest(a.To, b.To)}); o.From.Before(o.To) {
				both = append(both, o)
			}
		}
	}
	return both.newest()
}

func (list Outages) newest() Outages { return list[max(len(list)-maxOutages, 0):] }

// commonOutages returns the periods in which neither this server nor any of the other servers had a
// leader. The parameter own lists this server's outages, self is its node ID, and others has the
// other servers' statuses.
//
// The result proven is true if every possible quorum of voters includes a server that has reported
// those periods. A leader needs a quorum, so the cluster then certainly had no leader during them.
func commonOutages(own Outages, self string, voters []string, others map[string]Status) (outages Outages, proven bool) {
	outages = own
	for _, s := range others {
		outages = outages.intersect(s.Account.Outages)
	}
	silent := 0
	for _, id := range voters {
		if _, responded := others[id]; id != self && !responded {
			silent++
		}
	}
	// Drop a period whose From is zero, which means that none of the servers had ever had a leader.
	// The time before a cluster's first leader is not an outage.
	outages = slices.DeleteFunc(slices.Clone(outages), func(o Outage) bool { return o.From.IsZero() })
	return outages, len(voters) > 0 && silent < quorum(voters)
}

func quorum(voters []string) int { return len(voters)/2 + 1 }

func latest(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

func earliest(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}
