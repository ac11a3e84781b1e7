package api

import (
	"math/rand/v2"
	"slices"
	"strconv"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/prepared"
	"github.com/muster-sd/muster/kv/mvcc"
)

// pick is how many instances the request wants, drawn by weight, or zero for all.
func (c *call) pick() (int, error) {
	if !c.has("pick") {
		return 0, nil
	}
	text := c.value("pick")
	n, err := strconv.Atoi(text)
	switch {
	case err != nil || n < 1:
		return 0, badRequest("Invalid value %q for ?pick: it must be a positive integer", text)
	case c.value("index") != "":
		return 0, badRequest("Cannot specify ?pick with ?index: a random selection does not support blocking queries")
	}
	return n, nil
}

// draw hands over candidates by weight, and without replacement, until n were taken. Those
// of weight zero are handed over only if no other was taken.
func draw(from []health.Candidate, n int, take func(*health.Entry) bool) {
	health.ShuffleByWeight(from, rand.ExpFloat64)
	weighted := false
	for _, p := range from {
		if n == 0 || weighted && p.Weight == 0 {
			return
		}
		if take(p.Entry) {
			n--
			weighted = p.Weight > 0
		}
	}
}

// pickService draws n of the entries that pass the filter.
func (c *call) pickService(entries []health.Entry, n int, passing bool, keep func(*serviceEntry) bool) []health.Entry {
	from := make([]health.Candidate, 0, len(entries))
	for i := range entries {
		if weight, ok := entries[i].Weight(passing); ok {
			from = append(from, health.Candidate{Entry: &entries[i], Weight: weight})
		}
	}
	passes := func(e *health.Entry) bool { return keep(newServiceEntry(e, c.shownDatacenter())) }
	if len(from) > 0 && from[0].Entry.MaxOverloadPercent > 0 && !mvcc.IsRemote(c.datacenter(), c.h.Config.Datacenter) {
		if c.has("filter") { // the shares of the zones depend on it
			from = slices.DeleteFunc(from, func(x health.Candidate) bool { return !passes(x.Entry) })
		}
		from = health.PreferZone(from, c.h.Config.Zone).Preferred
	}
	out := make([]health.Entry, 0, min(n, len(from)))
	draw(from, n, func(e *health.Entry) bool {
		if !passes(e) {
			return false
		}
		out = append(out, *e)
		return true
	})
	return out
}

// pickFound draws n of the instances that a prepared query found. Of those that it puts in
// order by distance, only the limit nearest take part, and they stay in that order.
func pickFound(found *prepared.Found, entries []*health.Entry, n, limit int) []*health.Entry {
	if limit > 0 && limit < len(entries) {
		if found.Distances == nil {
			n = min(n, limit)
		} else {
			entries = entries[:limit]
		}
	}
	from := make([]health.Candidate, len(entries))
	for i, e := range entries {
		from[i] = prepared.Candidate(e)
	}
	picked := make([]*health.Entry, 0, min(n, len(from)))
	draw(from, n, func(e *health.Entry) bool {
		picked = append(picked, e)
		return true
	})
	if found.Distances == nil {
		return picked
	}
	chosen := make(map[*health.Entry]bool, len(picked))
	for _, e := range picked {
		chosen[e] = true
	}
	return slices.DeleteFunc(entries, func(e *health.Entry) bool { return !chosen[e] })
}
