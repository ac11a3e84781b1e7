package zktest

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"
)

// normalizer replaces the values that legitimately differ between servers. Zxids and session IDs are
// numbered by first appearance. Times are checked and then removed.
type normalizer struct {
	began    time.Time
	zxids    map[int64]int64
	sessions map[int64]int64
	times    map[int64]int64 // the timestamp seen for each zxid
}

func newNormalizer() *normalizer {
	return &normalizer{time.Now(), map[int64]int64{0: 0}, map[int64]int64{0: 0}, map[int64]int64{}}
}

func number(seen map[int64]int64, value int64) int64 {
	n, ok := seen[value]
	if !ok {
		n = int64(len(seen))
		seen[value] = n
	}
	return n
}

// reply replaces the values in r that legitimately differ between servers. zxid is the transaction
// ID in the reply's header.
func (n *normalizer) reply(r *Reply, zxid int64) error {
	r.Zxid = 0
	// The scheme "auth" expands to the client's identities in no particular order.
	slices.SortFunc(r.ACL, func(a, b Grant) int {
		return cmp.Or(cmp.Compare(a.ID, b.ID), cmp.Compare(a.Permissions, b.Permissions))
	})
	for i := range r.Results {
		if err := n.reply(&r.Results[i], zxid); err != nil {
			return err
		}
	}
	s := &r.Stat
	if *s == (Stat{}) {
		return nil
	}
	if max(s.Czxid, s.Mzxid, s.Pzxid) > zxid {
		return fmt.Errorf("%+v is newer than its reply's zxid %d", *s, zxid)
	}
	if !n.plausible(s.Czxid, s.Ctime) || !n.plausible(s.Mzxid, s.Mtime) {
		return fmt.Errorf("%+v has a wrong time", *s)
	}
	s.Czxid, s.Mzxid, s.Pzxid = number(n.zxids, s.Czxid), number(n.zxids, s.Mzxid), number(n.zxids, s.Pzxid)
	s.Ctime, s.Mtime, s.Owner = 0, 0, number(n.sessions, s.Owner)
	return nil
}

// plausible reports whether a znode's timestamp is valid. It must be within a minute of the test
// run, and equal to any timestamp that was seen earlier for the same zxid.
func (n *normalizer) plausible(zxid, millis int64) bool {
	if known, ok := n.times[zxid]; ok {
		return millis == known
	}
	n.times[zxid] = millis
	at := time.UnixMilli(millis)
	return n.began.Sub(at) < time.Minute && time.Until(at) < time.Minute
}

// order returns the normalized numbers of all zxids seen, sorted by the original zxid.
func (n *normalizer) order() []int64 {
	order := slices.Sorted(maps.Keys(n.zxids))
	for i, zxid := range order {
		order[i] = n.zxids[zxid]
	}
	return order
}
