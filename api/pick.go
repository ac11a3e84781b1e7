package api

import (
	"math/rand/v2"
	"slices"
	"strconv"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/prepared"
)

// pick parses the pick parameter: the number of instances to select at random by weight. It returns
// zero if the parameter is absent, which means all instances.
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

// draw randomly selects up to n distinct instances from those that currently get traffic. An
// instance's chance depends on its weight.
func draw(d *health.Distribution, n int) []*health.Entry {
	from := health.Candidates(d.First())
	health.ShuffleByWeight(from, rand.ExpFloat64)
	picked := make([]*health.Entry, min(n, len(from)))
	for i := range picked {
		picked[i] = from[i].Entry
	}
	return picked
}

// pickService randomly selects up to n entries, according to their shares of the caller's traffic.
func pickService(entries []health.Entry, n int, caller health.Caller) []health.Entry {
	picked := draw(health.Distribute(entries, caller), n)
	out := make([]health.Entry, len(picked))
	for i, e := range picked {
		out[i] = *e
	}
	return out
}

// pickFound randomly selects up to n of the instances that a prepared query found. If the query
// sorts by distance, the selected instances keep that order, and a positive limit restricts the
// selection to that many of the nearest instances. Otherwise a positive limit only caps n.
func pickFound(found *prepared.Found, caller health.Caller, entries []*health.Entry, n, limit int) []*health.Entry {
	if limit > 0 && limit < len(entries) {
		if found.Distances == nil {
			n = min(n, limit)
		} else {
			entries = entries[:limit]
			nearest := setOf(entries)
			caller.Reaches = func(e *health.Entry) bool { return nearest[e] }
		}
	}
	picked := draw(health.Distribute(found.Entries, caller), n)
	if found.Distances == nil {
		return picked
	}
	chosen := setOf(picked)
	return slices.DeleteFunc(entries, func(e *health.Entry) bool { return !chosen[e] })
}

func setOf(entries []*health.Entry) map[*health.Entry]bool {
	set := make(map[*health.Entry]bool, len(entries))
	for _, e := range entries {
		set[e] = true
	}
	return set
}
