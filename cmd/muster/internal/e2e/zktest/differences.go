package zktest

import (
	"hash/crc32"
	"slices"
	"strings"
)

// This file keeps comparisons away from the requests for which Muster differs from ZooKeeper 3.8.0 on purpose.

// watchStyle is the type of a watch: persistent, persistent recursive, or one-shot. The first two
// values equal the modes of addWatch.
type watchStyle int32

const (
	persistentWatch watchStyle = iota
	recursiveWatch
	oneShotWatch
)

// anyWatcher is the mode of checkWatches and removeWatches that matches every watch.
const anyWatcher = 3

// styleOf returns the one watch style that a session may use for a path. Styles must not be mixed,
// because the systems differ: in ZooKeeper 3.8.0 a watch of another style changes the existing
// watch, while Muster keeps both.
//
// Debian's ZooKeeper also drops the one-shot events of unreadable nodes, which Muster delivers. A
// run therefore has either unreadable nodes or one-shot watches, but not both.
func (g *generator) styleOf(session int, path string) watchStyle {
	hash := crc32.ChecksumIEEE([]byte(path)) + uint32(session)
	if g.unreadable {
		return watchStyle(hash % 2)
	}
	return min(watchStyle(hash%5), oneShotWatch)
}

// avoidDifferences rewrites r into one or two similar requests that avoid the known differences
// between Muster and ZooKeeper.
func (g *generator) avoidDifferences(session int, r Request) []Request {
	style := g.styleOf(session, r.Path)
	r.Watch = r.Watch && style == oneShotWatch
	switch r.Op {
	case AddWatch:
		r.Mode = int32(style)
		if style == oneShotWatch {
			r.Op, r.Watch = Exists, true
		}
	case CheckWatches, RemoveWatches:
		// ZooKeeper 3.8.0 treats a persistent watch as a data watch and a child watch.
		if style != oneShotWatch {
			r.Mode = anyWatcher
		}
		if r.Op == CheckWatches {
			return []Request{r, {Op: RemoveWatches, Path: r.Path, Mode: r.Mode}} // see correctReference
		}
	case SetWatches, SetWatches2:
		styles := []watchStyle{oneShotWatch, oneShotWatch, oneShotWatch, persistentWatch, recursiveWatch}
		for i, paths := range r.Watches {
			r.Watches[i] = slices.DeleteFunc(paths, func(path string) bool { return g.styleOf(session, path) != styles[i] })
		}
	case Sync:
		// ZooKeeper's reply repeats the path, and turns a character above U+FFFF into invalid
		// UTF-8. No valid path contains such a character.
		r.Path = strings.ReplaceAll(r.Path, "😀", "")
	case Multi:
		// Remove operations with an invalid mode. ZooKeeper 3.8.0 fails to decode the whole multi,
		// while Muster reports which operation failed.
		r.Ops = slices.DeleteFunc(r.Ops, func(op Request) bool {
			return op.Op != CreateTTL && (op.Mode < Persistent || op.Mode > Container)
		})
		for i := range r.Ops {
			if r.Ops[i].Op == Create2 {
				r.Ops[i].Op = Create // ZooKeeper 3.8.0 omits the Stat
			}
		}
	}
	return []Request{r}
}

// correctReference fixes the reference server's checkWatches replies, by copying the result of the
// removeWatches that follows each. The original result is unreliable, because checkWatches in
// ZooKeeper 3.8.0 also finds the watches of other sessions.
func correctReference(replies []Reply) {
	for i, r := range replies {
		if r.Op == CheckWatches {
			replies[i].Code = replies[i+1].Code
		}
	}
}
